// Package api declares the backup operations, their messages, and the [Manifest] of a backup file. The
// server and its clients share it.
package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/record"
)

// Take downloads a backup. List and Save work on a node's backup directory.
var (
	Take = operation.Stream[TakeRequest, Chunk]{
		Name: "backup.take", Method: 0x0d00, Noted: "backup", Route: "GET /v1/system/backup", InMaintenance: true,
		Summary: "Download an online backup",
		Text: "The response is a single file with the whole state at one store revision, and the JetStream streams as they were immediately afterwards. " +
			"`nekoq backup verify` checks the file and detects truncation.",
		Needs: operation.OnSystem[TakeRequest](auth.Admin, "backup"),
	}
	List = operation.Call[ListRequest, Backups]{
		Name: "backup.list", Method: 0x0d01, Route: "GET /v1/system/backups", InMaintenance: true,
		Summary: "List a node's backups and the result of the last one", Needs: operation.OnSystem[ListRequest](auth.Read, "backup"),
	}
	Save = operation.Call[SaveRequest, File]{
		Name: "backup.save", Method: 0x0d02, Noted: "backup", Effect: operation.Repeat, Long: true, Route: "POST /v1/system/backups", Status: 201,
		Summary: "Write a backup to a node's backup directory", Needs: operation.OnSystem[SaveRequest](auth.Admin, "backup"), InMaintenance: true,
	}
)

// TakeRequest holds the options of a backup download.
type TakeRequest struct {
	operation.OnNode
	Stale     bool `json:"stale,omitempty" doc:"Back up this node's local state, which works without a quorum. The latest writes may be missing."`
	NoStreams bool `json:"no_streams,omitempty" doc:"Exclude the JetStream streams: event logs and streams created by NATS clients."`

	AllowIncomplete bool `json:"allow_incomplete,omitempty" doc:"Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected."`
}

// Chunk holds the next bytes of a backup file.
type Chunk struct {
	// Done and Total report the progress in uncompressed bytes. Total is an estimate and may grow.
	Done  int64  `json:"done"`
	Total int64  `json:"total"`
	Bytes []byte `json:"bytes"`
}

// Append appends the encoded chunk to b.
func (c *Chunk) Append(b []byte) []byte {
	return append(record.AppendUints(b, uint64(c.Done), uint64(c.Total)), c.Bytes...)
}

// Decode parses the output of Append. The chunk retains b.
func (c *Chunk) Decode(b []byte) error {
	r := record.NewReader(b)
	c.Done, c.Total = int64(r.Uint()), int64(r.Uint())
	c.Bytes = r.Rest()
	return r.Err("a backup chunk")
}

// Manifest describes a backup. It is stored at the start of the file.
type Manifest struct {
	ClusterID      string    `json:"cluster_id" doc:"ID of the cluster that was backed up; localswitch for a LocalSwitch."`
	NodeID         string    `json:"node_id" doc:"Node that created the backup."`
	Software       string    `json:"software" doc:"NekoQ version that created the backup."`
	ClusterVersion uint32    `json:"cluster_version" doc:"Cluster version that a binary must support to restore the backup."`
	Revision       uint64    `json:"revision" doc:"Store revision of the backup, excluding the streams."`
	Taken          time.Time `json:"taken" doc:"When the backup was taken."`
	StateBytes     int64     `json:"state_bytes" doc:"Size of the state in bytes."`
	Streams        []Stream  `json:"streams" doc:"JetStream streams, as of the start of the backup."`
	LeftOut        []string  `json:"left_out,omitempty" doc:"JetStream streams that are missing because none of their nodes responded."`
	ClusterKeys    []string  `json:"cluster_keys,omitempty" doc:"IDs of the cluster keys that encrypt the secrets in the backup."`

	Packages        []PackageFile `json:"packages,omitempty" doc:"Packages of the current and previous releases of apps."`
	LeftOutPackages []string      `json:"left_out_packages,omitempty" doc:"Hashes of the packages that are missing because no intact copy could be reached."`
	LeftOutOther    []string      `json:"left_out_other,omitempty" doc:"Descriptions of other missing data, such as that of a service that is disabled on the node."`

	Continuous bool     `json:"continuous,omitempty" doc:"Whether the log is uploaded beside this backup."`
	Settings   []string `json:"settings,omitempty" doc:"Settings that a restored copy takes over, as KEY=VALUE: those of the automatic compaction of keys."`
}

// Bytes returns the uncompressed size of the backup, as estimated when it started.
func (m *Manifest) Bytes() int64 {
	sum := m.StateBytes
	for _, s := range m.Streams {
		sum += s.Bytes
	}
	for _, p := range m.Packages {
		sum += p.Size
	}
	return sum
}

// PackageFile identifies an app package in a backup.
type PackageFile struct {
	Hash string `json:"hash" doc:"SHA-256 of the file, in lowercase hexadecimal."`
	Size int64  `json:"size" doc:"Size in bytes."`
}

// Stream summarizes a JetStream stream in a backup.
type Stream struct {
	Name     string `json:"name"`
	Messages uint64 `json:"messages"`
	Bytes    int64  `json:"bytes"`
}

// ListRequest selects the node whose backups are listed.
type ListRequest struct{ operation.OnNode }

// SaveRequest asks a node to write a backup to its backup directory.
type SaveRequest struct {
	operation.OnNode
	AllowIncomplete bool `json:"allow_incomplete,omitempty" doc:"Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected."`
}

// File describes a file in a node's backup directory.
type File struct {
	Name     string   `json:"name" doc:"File name."`
	Bytes    int64    `json:"bytes" doc:"File size in bytes."`
	Manifest Manifest `json:"manifest" doc:"Manifest of the backup."`
	Error    string   `json:"error,omitempty" doc:"Why the file cannot be read."`
}

// Backups describes a node's backup directory and schedule.
type Backups struct {
	Node  string     `json:"node" doc:"ID of the responding node."`
	Dir   string     `json:"dir" doc:"The node's backup directory (backup.dir); empty if none is configured."`
	Files []File     `json:"files" doc:"Backups in the directory, newest first."`
	Next  *time.Time `json:"next,omitempty" doc:"Time of this node's next backup; absent if another node writes backups or none is scheduled."`
	Error string     `json:"error,omitempty" doc:"Why the last backup failed or is incomplete; absent if it succeeded."`

	Writer string `json:"writer,omitempty" doc:"ID of the node that writes the scheduled backups: backup.node, or else the leader. Only its list shows their result. Absent while no leader is known."`
}

// Checked is the result of `nekoq backup verify` for an intact file.
type Checked struct {
	Manifest Manifest  `json:"manifest"`
	Services []Service `json:"services"` // in the order of their first tables
	Streams  []Stream  `json:"streams"`
	// Incomplete lists what the backup lacks; see [Manifest.Omissions].
	Incomplete []string `json:"incomplete,omitempty"`
	// Periods lists what can be restored from a URL.
	Periods []Period `json:"periods,omitempty"`
	// ClusterKeys lists the IDs of the keys with which the secrets and the objects at a URL are encrypted.
	ClusterKeys []string `json:"cluster_keys,omitempty"`
	// EventLogs lists the event logs that a continuous backup restores to the end of the last period, apart from
	// what Incomplete lists. Streams has them only as of the last full backup.
	EventLogs []EventLogRange `json:"event_logs,omitempty"`
	// EventLogGaps lists the parts of the periods in which an event log may lack messages.
	EventLogGaps []EventLogGap `json:"event_log_gaps,omitempty"`
}

// EventLogRange is the positions of an event log in a backup. Last is below First if the log is empty.
type EventLogRange struct {
	Name  string `json:"name"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
}

// Service summarizes one service's data in a backup.
type Service struct {
	Name   string  `json:"name"`
	Rows   uint64  `json:"rows"`
	Bytes  uint64  `json:"bytes"`
	Tables []Table `json:"tables"`
}

// Table summarizes one table of the state. Equal contents have the same hash.
type Table struct {
	Name  string `json:"name"`
	Rows  uint64 `json:"rows"`
	Bytes uint64 `json:"bytes"`
	Hash  string `json:"hash"`
}

// Restored is the result of restoring a backup to the data directory Dir.
type Restored struct {
	Dir      string   `json:"dir"`
	Manifest Manifest `json:"manifest"`
	// Revision is the store revision with which the new state begins.
	Revision uint64   `json:"revision"`
	Streams  []Stream `json:"streams"`
	// Incomplete lists what the backup lacks; see [Manifest.Omissions].
	Incomplete []string `json:"incomplete,omitempty"`

	// Moment is the time to which all but the streams have returned, and AtRevision the store revision at that time.
	Moment     time.Time `json:"moment"`
	AtRevision uint64    `json:"at_revision"`
	// StreamAges says to which time the streams have returned. It is nil for a backup file.
	StreamAges *StreamAges `json:"stream_ages,omitempty"`
	// EventLogs counts the streams that have returned to Moment instead, apart from what Incomplete lists.
	EventLogs int `json:"event_logs,omitempty"`
	// LostStreams names the streams that the restored state knows and the copy lacks. Only a cluster records its streams.
	LostStreams []string `json:"lost_streams,omitempty"`
	// Held says that the copy waits for `nekoq cluster resume`.
	Held bool `json:"held"`
	// KeptCA says that a cluster created in Dir has the original's CA.
	KeptCA bool `json:"kept_ca"`
	// Counters has the ID generators that count. It is empty after a handover, which changes none of them.
	Counters []ResumedCounter `json:"counters,omitempty"`
	// Withdrawn lists the access that was withdrawn after Moment, as far as later backups tell, and stays so in the copy.
	Withdrawn []Withdrawal `json:"withdrawn,omitempty"`
	// Blocked lists the stored work that does not run because of Withdrawn.
	Blocked []BlockedWork `json:"blocked,omitempty"`
	// Warnings name the counters that could not jump as usual, and what else the operator must attend to.
	Warnings []string `json:"warnings,omitempty"`
}

// Withdrawal is a user or a credential that a restore has not given its access back.
type Withdrawal struct {
	// Subject is a kind and a name, such as "user ann".
	Subject string `json:"subject"`
	// Effect says what has become of it, such as "stays disabled".
	Effect string `json:"effect"`
}

// BlockedWork is a job, pipeline, webhook, alert rule or app that waits until a permitted user applies it again.
type BlockedWork struct {
	// Subject is a kind and a name, such as "job shop/report".
	Subject string `json:"subject"`
	// Cause is the Subject of the Withdrawal that blocks it.
	Cause string `json:"cause"`
}

// ResumedCounter says where the counter of an ID generator continues after a restore.
type ResumedCounter struct {
	Generator string `json:"generator"`
	// Last is the last number that was issued, leased or skipped before the time Known. It is 0 if there is none in
	// the current reset period.
	Last  uint64    `json:"last,string"`
	Known time.Time `json:"known"`
	// Next is the next number, unless the generator waits for `nekoq id set`.
	Next  uint64 `json:"next,omitempty,string"`
	Waits bool   `json:"waits,omitempty"`
}
