package backup

import (
	"strings"
	"time"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/errs"
)

// Config holds the settings of the [backup] section.
type Config struct {
	Dir            string        `koanf:"dir" doc:"Directory for scheduled backups. Empty disables them. In a cluster only one node writes backups; set the same path on every node."`
	Every          time.Duration `koanf:"every" live:"true" doc:"Interval between full backups, counted from midnight UTC: 6h means 00:00, 06:00, 12:00 and 18:00."`
	Offset         time.Duration `koanf:"offset" live:"true" doc:"Offset added to the backup schedule: every = 24h with offset = 3h30m means 03:30 UTC."`
	Keep           int           `koanf:"keep" live:"true" doc:"Number of backups to keep in the directory. Older backups of the same cluster are removed after a new one is written, except the newest complete one, and any with the newest copy of a stream."`
	Node           string        `koanf:"node" live:"true" doc:"ID of the node that writes scheduled backups to the directory. Empty means the leader."`
	BytesPerSecond int64         `koanf:"bytes_per_second" live:"true" doc:"Maximum rate at which a backup reads the state, in bytes per second, to limit its effect on requests. 0 means no limit."`

	AllowIncomplete bool `koanf:"allow_incomplete" live:"true" doc:"Count a scheduled backup that lacks streams or packages as a success. By default it is reported as failed, and retried."`

	URL        string        `koanf:"url" doc:"Store for encrypted backups: s3://BUCKET/PREFIX?endpoint=URL, or file:///PATH for a directory that all nodes share. The leader uploads a full backup on the schedule; set the same URL on every node. Empty disables it."`
	Continuous bool          `koanf:"continuous" doc:"Also upload the log to the URL each second, so that any moment can be restored. LocalSwitch has no log, and uploads only full backups."`
	KeepFor    time.Duration `koanf:"keep_for" live:"true" doc:"How far back the backups at the URL can restore. The newest complete full backup always stays, and so does the newest copy of each stream."`
	External   bool          `koanf:"external" live:"true" doc:"Backups are taken by other means, or not wanted, so a cluster without dir and url needs no attention."`

	RetiredClusters string `koanf:"retired_clusters" live:"true" doc:"IDs of replaced clusters whose nodes are gone for good, separated by commas. The leader no longer checks their store for the marker that stops them."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{Every: 24 * time.Hour, Keep: 7, BytesPerSecond: 32 << 20, Continuous: true, KeepFor: 7 * 24 * time.Hour}
}

func (c Config) isRetired(cluster string) bool {
	for id := range strings.SplitSeq(c.RetiredClusters, ",") {
		if strings.TrimSpace(id) == cluster {
			return true
		}
	}
	return false
}

// maxRetiredBytes has room for the IDs of all predecessors that a cluster remembers.
const maxRetiredBytes = 4096

// Validate returns an error for each invalid field, named relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	problems.Time("every", c.Every, time.Minute, 31*24*time.Hour)
	problems.Want(c.Offset >= 0 && (c.Offset < c.Every || c.Every < time.Minute),
		"offset", c.Offset, "at least 0s and less than every = "+c.Every.String())
	problems.Number("keep", int64(c.Keep), 1, 100_000, "backups")
	problems.Want(c.BytesPerSecond == 0 || c.BytesPerSecond >= 1<<20, "bytes_per_second", c.BytesPerSecond, "0, or at least 1048576 bytes")
	if c.URL != "" {
		want := objectstore.Check(c.URL)
		problems.Want(want == "", "url", objectstore.Redact(c.URL), want)
	}
	if c.URL != "" || c.KeepFor != 0 {
		problems.Time("keep_for", c.KeepFor, time.Minute, 366*24*time.Hour)
	}
	problems.Want(len(c.RetiredClusters) <= maxRetiredBytes, "retired_clusters", c.RetiredClusters, "at most 4096 bytes")
	return problems
}
