package hosts

import (
	"time"

	"nekoq/services/errs"
)

// Config is the section [hosts].
type Config struct {
	HeartbeatInterval time.Duration `koanf:"heartbeat_interval" doc:"Time between the heartbeats of an agent."`
	OfflineAfter      time.Duration `koanf:"offline_after" doc:"A host is offline after this long without a heartbeat. A new leader waits twice as long. At least three times heartbeat_interval."`
	MetricsInterval   time.Duration `koanf:"metrics_interval" doc:"Time between the metrics samples of an agent."`
	OutputBytes       int64         `koanf:"output_bytes" doc:"Maximum size of the command output that this node stores. The oldest is deleted first."`

	MaxPackageTotalBytes int64         `koanf:"max_package_total_bytes" doc:"Maximum size of all packages together. Every node stores all of them. A top area with less than a sixteenth of it may exceed it by an eighth."`
	PackageGrace         time.Duration `koanf:"package_grace" doc:"How long an unfinished upload, and a package that no release uses, is kept after it was last uploaded."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		HeartbeatInterval: 3 * time.Second,
		OfflineAfter:      15 * time.Second,
		MetricsInterval:   time.Minute,
		OutputBytes:       1 << 30,

		MaxPackageTotalBytes: 20 << 30,
		PackageGrace:         time.Hour,
	}
}

// Validate returns all invalid settings.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Time("heartbeat_interval", c.HeartbeatInterval, 50*time.Millisecond, 10*time.Minute)
	bad.Time("offline_after", c.OfflineAfter, 3*c.HeartbeatInterval, time.Hour)
	bad.Time("metrics_interval", c.MetricsInterval, c.HeartbeatInterval, time.Hour)
	bad.Number("output_bytes", c.OutputBytes, 4<<20, 1<<40, "")
	bad.Number("max_package_total_bytes", c.MaxPackageTotalBytes, 1<<20, 1<<50, "")
	bad.Time("package_grace", c.PackageGrace, time.Second, 30*24*time.Hour)
	return bad
}
