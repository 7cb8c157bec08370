package audit

import (
	"time"

	"nekoq/services/errs"
)

// Config is the section [audit].
type Config struct {
	Enabled  bool          `koanf:"enabled" live:"true" doc:"Record changes in the audit log. In a cluster, the leader's setting applies to all nodes."`
	MaxAge   time.Duration `koanf:"max_age" live:"true" doc:"How long audit log entries are kept."`
	MaxBytes int64         `koanf:"max_bytes" live:"true" doc:"Maximum size of the audit log in the state file, in bytes; the oldest entries are removed first. An entry takes about 30 to 60 bytes."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{Enabled: true, MaxAge: 90 * 24 * time.Hour, MaxBytes: 256 << 20}
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Time("max_age", c.MaxAge, time.Hour, 100*365*24*time.Hour)
	bad.Number("max_bytes", c.MaxBytes, 64<<10, 1<<40, "bytes")
	return bad
}
