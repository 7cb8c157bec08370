package warehouse

import (
	"time"

	"nekoq/services/errs"
	"nekoq/warehouse/internal/table"
)

// Config is the [warehouse] section.
type Config struct {
	MaxKeyBytes       int64         `koanf:"max_key_bytes" live:"true" doc:"Maximum key length, in bytes."`
	MaxValueBytes     int64         `koanf:"max_value_bytes" doc:"Maximum value size, in bytes."`
	DefaultListLimit  int           `koanf:"default_list_limit" live:"true" doc:"Number of keys per list page if the request sets no limit."`
	MaxListLimit      int           `koanf:"max_list_limit" live:"true" doc:"Maximum number of keys per list page."`
	MaxPageBytes      int64         `koanf:"max_page_bytes" live:"true" doc:"Size of keys and values, in bytes, at which a list page ends early."`
	MaxAnswerBytes    int64         `koanf:"max_answer_bytes" live:"true" doc:"Maximum memory for the response to one range read or read-only transaction, in bytes. Larger responses are rejected. All concurrent responses together may use twice this amount."`
	MaxWatchers       int64         `koanf:"max_watchers" live:"true" doc:"Maximum concurrent key watches on this node. Further watches are rejected with 429, except those of a user who has few."`
	WatchBuffer       int           `koanf:"watch_buffer" doc:"Number of events buffered for a slow watcher. A watcher that falls further behind catches up from the history."`
	WatchBatchBytes   int64         `koanf:"watch_batch_bytes" live:"true" doc:"Size of keys and values, in bytes, at which a batch of historical watch events ends. A revision is never split."`
	WatchProgress     time.Duration `koanf:"watch_progress" doc:"Interval at which an idle watch receives a progress notification with the current revision. A watch of the Go client receives one only if that revision has changed."`
	SweepRows         int           `koanf:"sweep_rows" live:"true" doc:"Number of history rows that one compaction step removes."`
	SweepPause        time.Duration `koanf:"sweep_pause" live:"true" doc:"Pause between compaction steps, which leaves room for other writes."`
	SweepPollInterval time.Duration `koanf:"sweep_poll_interval" doc:"Interval at which the leader checks for an unfinished compaction."`
	MaxTxnOps         int           `koanf:"max_txn_ops" live:"true" doc:"Maximum operations, and maximum conditions, per transaction. Those of a nested transaction are added to those of its parents."`
	CompactMode       string        `koanf:"compact_mode" doc:"Automatic compaction: off, periodic (discard history older than compact_retention) or revision (keep the newest compact_revisions)."`
	CompactRetention  time.Duration `koanf:"compact_retention" doc:"Retention period of the history if compact_mode = periodic."`
	CompactRevisions  int64         `koanf:"compact_revisions" doc:"Number of revisions to retain if compact_mode = revision."`
}

// The values of CompactMode.
const (
	CompactOff      = "off"
	CompactPeriodic = "periodic"
	CompactRevision = "revision"
)

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		MaxKeyBytes:       4 << 10,
		MaxValueBytes:     3 << 19, // etcd's largest request, 1.5 MiB
		DefaultListLimit:  100,
		MaxListLimit:      10_000,
		MaxPageBytes:      4 << 20,
		MaxAnswerBytes:    128 << 20,
		MaxWatchers:       100_000,
		WatchBuffer:       1024,
		WatchBatchBytes:   1 << 20,
		WatchProgress:     10 * time.Second,
		SweepRows:         1000,
		SweepPause:        2 * time.Millisecond,
		SweepPollInterval: time.Second,
		MaxTxnOps:         128,
		CompactMode:       CompactOff,
		CompactRetention:  24 * time.Hour,
		CompactRevisions:  100_000,
	}
}

// Validate returns an error for each invalid setting, with the field's path relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	problems.Number("max_key_bytes", c.MaxKeyBytes, 1, table.MaxKey, "bytes")
	problems.Number("max_value_bytes", c.MaxValueBytes, 1, table.MaxValue, "bytes")
	problems.Number("max_list_limit", int64(c.MaxListLimit), 1, 1_000_000, "keys")
	problems.Number("default_list_limit", int64(c.DefaultListLimit), 1, int64(max(c.MaxListLimit, 1)), "(max_list_limit) keys")
	problems.Number("max_page_bytes", c.MaxPageBytes, 1<<10, 64<<20, "bytes")
	problems.Number("max_answer_bytes", c.MaxAnswerBytes, 1<<20, 64<<30, "bytes")

	problems.Number("max_watchers", c.MaxWatchers, 1, 10_000_000, "")
	problems.Number("watch_buffer", int64(c.WatchBuffer), 1, 1<<20, "events")
	problems.Number("watch_batch_bytes", c.WatchBatchBytes, 1<<10, 64<<20, "bytes")
	problems.Time("watch_progress", c.WatchProgress, 10*time.Millisecond, time.Hour)

	problems.Number("sweep_rows", int64(c.SweepRows), 1, table.MaxSweep, "rows")
	problems.Time("sweep_pause", c.SweepPause, 0, time.Minute)
	problems.Time("sweep_poll_interval", c.SweepPollInterval, 10*time.Millisecond, time.Hour)
	problems.Number("max_txn_ops", int64(c.MaxTxnOps), 1, table.MaxTxnOps, "")

	mode := c.CompactMode
	problems.Want(mode == CompactOff || mode == CompactPeriodic || mode == CompactRevision, "compact_mode", mode, "off, periodic or revision")
	problems.Time("compact_retention", c.CompactRetention, time.Second, 10*365*24*time.Hour)
	problems.Number("compact_revisions", c.CompactRevisions, 1, 1<<62, "revisions")
	return problems
}
