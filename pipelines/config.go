package pipelines

import (
	"path/filepath"
	"strings"
	"time"

	"nekoq/pipelines/api"
	"nekoq/services/errs"
)

// The values of Config.Runtime.
const (
	RuntimeAuto = "auto"
	RuntimeOn   = "on"
	RuntimeOff  = "off"
)

// Config is the section [pipelines].
type Config struct {
	HeartbeatInterval time.Duration `koanf:"heartbeat_interval" doc:"Longest time between the heartbeats of a runtime."`
	Lease             time.Duration `koanf:"lease" doc:"Time without a heartbeat after which a runtime's tasks move. At least three times heartbeat_interval."`
	RuntimeWait       time.Duration `koanf:"runtime_wait" doc:"How long check, verify, try and delete wait for a suitable runtime to connect."`
	PendingAlertAfter time.Duration `koanf:"pending_alert_after" doc:"A pipeline that has work needs attention after it has been pending for this long."`
	RecoveredAfter    time.Duration `koanf:"recovered_after" doc:"How long a failed pipeline must run again before its alert is resolved."`
	RetainedAlert     int64         `koanf:"retained_alert_bytes" doc:"A pipeline needs attention when it holds back more than this many bytes of a database's log."`

	Runtime        string   `koanf:"runtime" doc:"Whether this node runs tasks itself: on, off or auto (on in LocalSwitch, off in a cluster). Tasks compete with the node for CPU and memory, so clusters should use nekoq connect."`
	RuntimeDir     string   `koanf:"runtime_dir" doc:"Directory that the file connectors of the built-in runtime may read and write. Empty allows none."`
	RuntimeLabels  []string `koanf:"runtime_labels" doc:"Labels of the built-in runtime, as NAME=VALUE."`
	RuntimePlugins []string `koanf:"runtime_plugins" doc:"Plug-ins of the built-in runtime, as NAME=PATH with an absolute path."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		HeartbeatInterval: 5 * time.Second,
		Lease:             15 * time.Second,
		RuntimeWait:       20 * time.Second,
		PendingAlertAfter: 5 * time.Minute,
		RecoveredAfter:    time.Minute,
		RetainedAlert:     1 << 30,

		Runtime:        RuntimeAuto,
		RuntimeLabels:  []string{},
		RuntimePlugins: []string{},
	}
}

// Validate returns all invalid settings.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Time("heartbeat_interval", c.HeartbeatInterval, 20*time.Millisecond, 30*time.Second)
	bad.Time("lease", c.Lease, 3*c.HeartbeatInterval, time.Hour)
	bad.Time("runtime_wait", c.RuntimeWait, 0, 10*time.Minute)
	bad.Time("pending_alert_after", c.PendingAlertAfter, 0, 30*24*time.Hour)
	bad.Time("recovered_after", c.RecoveredAfter, 0, 24*time.Hour)
	bad.Number("retained_alert_bytes", c.RetainedAlert, 1, 1<<50, "bytes")

	bad.Want(c.Runtime == RuntimeAuto || c.Runtime == RuntimeOn || c.Runtime == RuntimeOff, "runtime", c.Runtime, "auto, on or off")
	if _, err := parseLabels("runtime_labels", c.RuntimeLabels); err != nil {
		bad = append(bad, err)
	}
	for _, plugin := range c.RuntimePlugins {
		name, path, _ := strings.Cut(plugin, "=")
		bad.Want(name != "" && filepath.IsAbs(path), "runtime_plugins", plugin, "NAME=PATH with an absolute path")
	}
	return bad
}

// Labels returns the labels of the built-in runtime.
func (c Config) Labels() map[string]string { return parsePairs(c.RuntimeLabels) }

// Plugins returns the paths of the built-in runtime's plug-ins, by name.
func (c Config) Plugins() map[string]string { return parsePairs(c.RuntimePlugins) }

func parsePairs(pairs []string) map[string]string {
	values := map[string]string{}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		values[name] = value
	}
	return values
}

func parseLabels(field string, pairs []string) (map[string]string, error) {
	labels := parsePairs(pairs)
	for _, pair := range pairs {
		if name, value, ok := strings.Cut(pair, "="); !ok || labels[name] != value {
			return nil, errs.Invalid(field, pair, "NAME=VALUE, with one value for each name")
		}
	}
	return labels, api.CheckLabels(field, labels)
}
