package scheduling

import (
	"path/filepath"
	"time"

	"nekoq/services/errs"
)

// Config holds the settings of the [scheduling] section.
type Config struct {
	Tick        time.Duration `koanf:"tick" doc:"Interval at which the leader checks for jobs that are due. Runs start at most this late; a shorter interval uses more CPU."`
	Slots       int           `koanf:"slots" doc:"Maximum job requests, messages and commands that this node executes concurrently. At the limit, a top area with less than a sixteenth of them is still served, up to an eighth beyond it."`
	NodeLease   time.Duration `koanf:"node_lease" doc:"Time after which the runs of an unresponsive node are reassigned."`
	WorkerLease time.Duration `koanf:"worker_lease" doc:"Time without a poll after which a worker's runs are lost."`
	KillGrace   time.Duration `koanf:"kill_grace" doc:"Time that a worker has to stop a cancelled run. After it, the run ends without the worker's confirmation."`
	MaxWait     time.Duration `koanf:"max_wait" doc:"Maximum time that a worker's poll may wait."`
	Commands    []string      `koanf:"commands" doc:"Absolute paths of the programs that jobs may run on this node. Empty allows none."`
	MaxAnswer   int64         `koanf:"max_answer_bytes" doc:"Maximum bytes of an HTTP response or a program's output that a run's log keeps."`
	LogBytes    int64         `koanf:"log_bytes" doc:"Maximum total size of the run logs on this node, in bytes. The oldest are deleted first."`
	LogAge      time.Duration `koanf:"log_age" doc:"Retention period of run logs."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		Tick: 50 * time.Millisecond, Slots: 2000, NodeLease: 10 * time.Second,
		WorkerLease: 30 * time.Second, KillGrace: 10 * time.Second, MaxWait: 10 * time.Minute,
		Commands: []string{}, MaxAnswer: 64 << 10, LogBytes: 1 << 30, LogAge: 7 * 24 * time.Hour,
	}
}

// Validate returns an error for each invalid setting, with the field's path relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	problems.Time("tick", c.Tick, 10*time.Millisecond, time.Minute)
	problems.Number("slots", int64(c.Slots), 1, 100_000, "")
	problems.Time("node_lease", c.NodeLease, time.Second, time.Hour)
	problems.Time("worker_lease", c.WorkerLease, time.Second, time.Hour)
	problems.Time("kill_grace", c.KillGrace, 100*time.Millisecond, time.Hour)
	problems.Time("max_wait", c.MaxWait, time.Second, time.Hour)
	for _, program := range c.Commands {
		problems.Want(filepath.IsAbs(program) && filepath.Clean(program) == program, "commands", program,
			"absolute paths of programs, such as /usr/bin/pg_dump")
	}
	problems.Number("max_answer_bytes", c.MaxAnswer, 1<<10, 1<<30, "bytes")
	problems.Number("log_bytes", c.LogBytes, 32<<20, 1<<50, "bytes")
	problems.Time("log_age", c.LogAge, time.Minute, 10*365*24*time.Hour)
	return problems
}
