package config

import (
	"time"

	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
)

// Config is the [config] section.
type Config struct {
	MaxItems          int           `koanf:"max_items" live:"true" doc:"Maximum number of configuration items. A top-level area with few items can still add some beyond it."`
	MaxContentBytes   int64         `koanf:"max_content_bytes" doc:"Maximum size of an item's content, in bytes. Cannot exceed 10 MiB."`
	MaxImportBytes    int64         `koanf:"max_import_bytes" doc:"Maximum unpacked size of one import or clone, in bytes. Each is a single log entry."`
	MaxListeners      int           `koanf:"max_listeners" live:"true" doc:"Maximum clients listening for configuration changes on this node. Further clients are rejected with 429, except those of a user who has few."`
	HistoryAge        time.Duration `koanf:"history_age" live:"true" doc:"Retention period of superseded releases."`
	HistoryCount      int           `koanf:"history_count" live:"true" doc:"Maximum releases retained per item, regardless of age."`
	RetentionInterval time.Duration `koanf:"retention_interval" doc:"Interval at which the leader removes releases that are past their retention."`
	ReportInterval    time.Duration `koanf:"report_interval" doc:"Interval at which a node reports changes in its listening clients to the cluster. Each report is one small write."`
	MaxReported       int           `koanf:"max_reported" doc:"Maximum listening clients in a node's report to the cluster. The node itself always lists all of its clients."`
	ListenerLinger    time.Duration `koanf:"listener_linger" doc:"Time for which a long-polling client stays listed as listening between two polls."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		MaxItems:          100_000,
		MaxContentBytes:   api.MaxContent,
		MaxImportBytes:    maxCommandContentBytes,
		MaxListeners:      100_000,
		HistoryAge:        30 * 24 * time.Hour,
		HistoryCount:      1000,
		RetentionInterval: time.Hour,
		ReportInterval:    10 * time.Second,
		MaxReported:       1000,
		ListenerLinger:    time.Minute,
	}
}

// maxCommandContentBytes is how much content fits into one command, leaving space for its metadata.
const maxCommandContentBytes = 14 << 20

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Number("max_items", int64(c.MaxItems), 1, 10_000_000, "")
	bad.Number("max_content_bytes", c.MaxContentBytes, 1, api.MaxContent, "bytes")
	bad.Number("max_import_bytes", c.MaxImportBytes, 1, maxCommandContentBytes, "bytes")
	bad.Number("max_listeners", int64(c.MaxListeners), 1, 10_000_000, "")
	bad.Time("history_age", c.HistoryAge, time.Minute, 100*365*24*time.Hour)
	bad.Number("history_count", int64(c.HistoryCount), 1, 1_000_000, "releases")
	bad.Time("retention_interval", c.RetentionInterval, 10*time.Millisecond, 24*time.Hour)
	bad.Time("report_interval", c.ReportInterval, 10*time.Millisecond, time.Hour)
	bad.Number("max_reported", int64(c.MaxReported), 0, 10_000, "")
	bad.Time("listener_linger", c.ListenerLinger, 0, time.Hour)
	return bad
}
