package naming

import (
	"time"

	"nekoq/services/errs"
)

// Config is the [naming] section.
type Config struct {
	HeartbeatInterval time.Duration `koanf:"heartbeat_interval" live:"true" doc:"Heartbeat interval that the server tells clients to use."`
	UnhealthyAfter    time.Duration `koanf:"unhealthy_after" live:"true" doc:"Default time without a heartbeat after which a client's instances become critical."`
	RemoveAfter       time.Duration `koanf:"remove_after" live:"true" doc:"Default time without a heartbeat after which a client's instances are removed."`
	LostAfter         time.Duration `koanf:"lost_after" doc:"Time after which the instances of an unreachable node are hidden. They return when the node does, or when their clients connect to another node."`
	EndsKept          time.Duration `koanf:"ends_kept" doc:"How long the removal of an instance is remembered, so that a partitioned node cannot bring it back."`
	ReadyAfter        time.Duration `koanf:"ready_after" doc:"Time after which a starting node serves queries if no other node can give it a copy of the registry."`
	ProtectFor        time.Duration `koanf:"protect_for" live:"true" doc:"How long callers get the last good list of a service that is below its protection threshold."`
	EditsKept         time.Duration `koanf:"edits_kept" live:"true" doc:"How long an operator override that matches no instance is kept."`

	NotifyInterval time.Duration `koanf:"notify_interval" live:"true" doc:"Minimum interval between notifications to the watchers of a service. It grows to one second while changes continue."`
	MaxInstances   int           `koanf:"max_instances" live:"true" doc:"Maximum number of ephemeral and persistent instances. Beyond it, a new instance gets 507, unless its top area has less than a sixteenth of the limit."`
	MaxMetadata    int           `koanf:"max_metadata_bytes" live:"true" doc:"Maximum total size of an instance's metadata keys and values, in bytes."`
	MaxWatchers    int           `koanf:"max_watchers" live:"true" doc:"Maximum number of open discovery streams and long polls on this node. Beyond it, the response is 429, unless the user has less than a sixteenth of the limit."`
	AnswerBytes    int64         `koanf:"answer_cache_bytes" live:"true" doc:"Size of the cache of encoded discovery responses, in bytes. Rarely used responses are evicted first."`
	ChangesKept    int           `koanf:"changes_kept" doc:"Number of registry changes kept for other nodes. A node that is further behind copies the whole registry."`
	History        int           `koanf:"history" doc:"Number of instance status changes that this node keeps in its history, across all services."`

	CheckWorkers int  `koanf:"check_workers" doc:"Maximum number of concurrent health checks on this node. A top area with less than a sixteenth of them may exceed it. 0 disables this node's share of the checks; other nodes do not take it over."`
	SelfRegister bool `koanf:"register_nodes" doc:"Register each node of a cluster as an instance of the service nekoq, with a named port for each listener."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		HeartbeatInterval: 5 * time.Second, UnhealthyAfter: 15 * time.Second, RemoveAfter: 30 * time.Second,
		LostAfter: 80 * time.Second, EndsKept: time.Hour, ReadyAfter: 15 * time.Second,
		ProtectFor: 5 * time.Minute, EditsKept: 7 * 24 * time.Hour,
		NotifyInterval: 100 * time.Millisecond, MaxInstances: 2_000_000, MaxMetadata: 16 << 10, MaxWatchers: 100_000, AnswerBytes: 64 << 20,
		ChangesKept: 1 << 18, History: 16_384, CheckWorkers: 64, SelfRegister: true,
	}
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	problems.Time("heartbeat_interval", c.HeartbeatInterval, 100*time.Millisecond, c.UnhealthyAfter)
	problems.Time("unhealthy_after", c.UnhealthyAfter, time.Second, c.RemoveAfter)
	problems.Time("remove_after", c.RemoveAfter, time.Second, 24*time.Hour)
	problems.Time("lost_after", c.LostAfter, time.Second, c.EndsKept)
	problems.Time("ends_kept", c.EndsKept, time.Minute, 7*24*time.Hour)
	problems.Time("ready_after", c.ReadyAfter, 0, 10*time.Minute)
	problems.Time("protect_for", c.ProtectFor, 0, time.Hour)
	problems.Time("edits_kept", c.EditsKept, time.Minute, 365*24*time.Hour)
	problems.Time("notify_interval", c.NotifyInterval, time.Millisecond, time.Second)
	problems.Number("max_instances", int64(c.MaxInstances), 1, 100_000_000, "instances")
	problems.Number("max_metadata_bytes", int64(c.MaxMetadata), 0, 1<<20, "bytes")
	problems.Number("max_watchers", int64(c.MaxWatchers), 1, 10_000_000, "")
	problems.Number("answer_cache_bytes", c.AnswerBytes, 0, 1<<40, "bytes")
	problems.Number("changes_kept", int64(c.ChangesKept), 1024, 1<<24, "changes")
	problems.Number("history", int64(c.History), 0, 1<<24, "changes")
	problems.Number("check_workers", int64(c.CheckWorkers), 0, 10_000, "")
	return problems
}
