package backup

import (
	"time"

	"nekoq/services/errs"
)

// Config holds the settings of the [backup] section.
type Config struct {
	Dir            string        `koanf:"dir" doc:"Directory for scheduled backups. Empty disables them. In a cluster only one node writes backups; set the same path on every node."`
	Every          time.Duration `koanf:"every" live:"true" doc:"Interval between backups, counted from midnight UTC: 6h means 00:00, 06:00, 12:00 and 18:00."`
	Offset         time.Duration `koanf:"offset" live:"true" doc:"Offset added to the backup schedule: every = 24h with offset = 3h30m means 03:30 UTC."`
	Keep           int           `koanf:"keep" live:"true" doc:"Number of backups to keep in the directory. Older backups of the same cluster are removed after a new one is written, except the newest complete one."`
	Node           string        `koanf:"node" live:"true" doc:"ID of the node that writes scheduled backups. Empty means the leader."`
	BytesPerSecond int64         `koanf:"bytes_per_second" live:"true" doc:"Maximum rate at which a backup reads the state, in bytes per second, to limit its effect on requests. 0 means no limit."`

	AllowIncomplete bool `koanf:"allow_incomplete" live:"true" doc:"Count a scheduled backup that lacks streams or packages as a success. By default it is reported as failed, and retried."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{Every: 24 * time.Hour, Keep: 7, BytesPerSecond: 32 << 20}
}

// Validate returns an error for each invalid field, named relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	problems.Time("every", c.Every, time.Minute, 31*24*time.Hour)
	problems.Want(c.Offset >= 0 && (c.Offset < c.Every || c.Every < time.Minute),
		"offset", c.Offset, "at least 0s and less than every = "+c.Every.String())
	problems.Number("keep", int64(c.Keep), 1, 100_000, "backups")
	problems.Want(c.BytesPerSecond == 0 || c.BytesPerSecond >= 1<<20, "bytes_per_second", c.BytesPerSecond, "0, or at least 1048576 bytes")
	return problems
}
