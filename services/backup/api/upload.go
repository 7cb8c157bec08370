package api

import (
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// GetStatus, Upload and Handover concern the backups at backup.url. The leader responds to them.
var (
	GetStatus = operation.Call[ListRequest, Status]{
		Name: "backup.status", Method: 0x0d03, Route: "GET /v1/system/backups/status", InMaintenance: true,
		Summary: "Get the lag of the backups, and the periods that can be restored",
		Text:    "The leader responds, unless the request names a node. It first checks the store, for up to 3 seconds. Without a leader, the request fails.",
		Needs:   operation.OnSystem[ListRequest](auth.Read, "backup"),
	}
	Upload = operation.Call[SaveRequest, File]{
		Name: "backup.upload", Method: 0x0d04, Route: "POST /v1/system/backups/upload", Status: 201, InMaintenance: true,
		Noted: "backup", Effect: operation.Repeat, Long: true,
		Summary: "Upload a full backup to backup.url",
		Text:    "Only the leader uploads, and other nodes forward the request to it.",
		Needs:   operation.OnSystem[SaveRequest](auth.Admin, "backup"),
	}
	Handover = operation.Call[HandoverRequest, Status]{
		Name: "system.handover", Method: 0x0d05, Route: "POST /v1/system/cluster/handover", InMaintenance: true,
		Effect: operation.Repeat, Long: true,
		Summary: "Hand the cluster over to its standby, or undo that",
		Text: "The cluster stops serving, also after a restart, and uploads all that the standby lacks. " +
			"Other nodes forward the request to the leader. After a failure, repeat or undo it.",
		Needs: operation.OnSystem[HandoverRequest](auth.Admin, "cluster"),
	}
)

// HandoverRequest is the request of [Handover].
type HandoverRequest struct {
	operation.OnNode
	Undo  bool `json:"undo,omitempty" doc:"Serve again, unless the standby was promoted."`
	Force bool `json:"force,omitempty" doc:"With undo: serve again although the store cannot be reached. The standby must not be promoted."`
}

// Status describes the backups of a cluster.
type Status struct {
	Node      string `json:"node" doc:"ID of the responding node."`
	ClusterID string `json:"cluster_id" doc:"ID under which the cluster's backups are stored."`
	Site      string `json:"site" enum:"active,held,handing_over,handed_over,replaced" doc:"Mode of the cluster. A held cluster takes no backups."`
	URL       string `json:"url" doc:"The node's backup.url; empty if none is configured."`
	Dir       string `json:"dir" doc:"The node's backup.dir; empty if none is configured."`
	Key       string `json:"key,omitempty" doc:"ID of the cluster key that encrypts new uploads."`

	Continuous    bool               `json:"continuous" doc:"Whether the log is uploaded between full backups."`
	Lag           operation.Duration `json:"lag" doc:"How long the upload of the log has been behind; 0s while it keeps up."`
	UploadedIndex uint64             `json:"uploaded_index" doc:"Index of the last uploaded log entry."`
	Gap           bool               `json:"gap" doc:"Whether the uploaded log lacks entries, so that its end can be restored only after the next full backup."`
	EventLogs     *EventLogStatus    `json:"event_logs,omitempty" doc:"How complete the uploaded event logs are; absent unless the node uploads them."`

	LastFull *time.Time `json:"last_full,omitempty" doc:"Time of the last successful full backup."`
	Periods  []Period   `json:"periods" doc:"Periods that can be restored from the URL, or else the backups in the directory; at most one for each retained full backup, oldest first. Empty while the store cannot be listed."`
	Error    string     `json:"error,omitempty" doc:"Why the last upload or backup failed."`

	EventLogGaps []EventLogGap `json:"event_log_gaps,omitempty" doc:"Parts of the periods in which an event log may be restored without some of its messages; at most 20, oldest first."`

	Streams *StreamAges `json:"streams,omitempty" doc:"How old the JetStream streams are in a restore of the newest moment; absent while no backup is known."`

	CheckedAt *time.Time `json:"checked_at,omitempty" doc:"Every object that the periods need was in the store at this time or later."`
	Failures  []Failure  `json:"failures,omitempty" doc:"Steps of the upload whose last attempt failed."`
	Lost      string     `json:"lost,omitempty" doc:"Which uploaded objects are missing or unusable, and have not expired yet."`
	Fork      string     `json:"fork,omitempty" doc:"Describes the objects that a copy of a server has uploaded under the same cluster ID."`
}

// The steps of the upload that can fail.
const (
	StepListing  = "listing"
	StepLog      = "log"
	StepFull     = "full_backup"
	StepReadBack = "read_back"
	StepPackages = "packages"
	StepPruning  = "pruning"
	StepMarker   = "promotion_marker"
)

// Failure describes a step of the upload that fails.
type Failure struct {
	Step    string    `json:"step" doc:"The step, such as listing, log, full_backup, read_back, packages, pruning or promotion_marker."`
	Message string    `json:"message" doc:"What failed, and why."`
	Since   time.Time `json:"since" doc:"When the step began to fail."`
}

// EventLogStatus describes the upload of the event logs' messages.
type EventLogStatus struct {
	Lag    operation.Duration `json:"lag" doc:"How far the slowest event log is behind; 0s while all keep up."`
	Behind []string           `json:"behind,omitempty" doc:"Topics of the event logs that are behind; at most 5."`
	Error  string             `json:"error,omitempty" doc:"Why an event log cannot be read."`
	Gap    bool               `json:"gap" doc:"Whether an event log had messages or deletions that were not uploaded, and no full backup has followed yet."`
}

// EventLogGap is a span of time in which an event log had messages or deletions that were not uploaded.
type EventLogGap struct {
	Topic string    `json:"topic,omitempty" doc:"Topic of the event log; absent if the gap may be of any log."`
	From  time.Time `json:"from" doc:"First moment."`
	To    time.Time `json:"to" doc:"Last moment."`
}

// Period is a span of time in which every moment can be restored.
type Period struct {
	From        time.Time `json:"from" doc:"First moment."`
	To          time.Time `json:"to" doc:"Last moment. It equals the first for a full backup without a log."`
	FullBackups int       `json:"full_backups" doc:"Number of full backups in the period."`
}
