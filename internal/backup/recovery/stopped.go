package recovery

import "time"

// Survivor describes a stopped node whose cluster may have lost its quorum.
type Survivor struct {
	DataDir   string    `json:"data_dir"`
	NodeID    string    `json:"node_id"`
	ClusterID string    `json:"cluster_id"`
	Members   []string  `json:"members"`
	Index     uint64    `json:"index"`    // the index of the node's last log entry
	Revision  uint64    `json:"revision"` // the revision of the state file; the log may be ahead of it
	Written   time.Time `json:"written"`  // when the state file last changed
	// Refusal says why the node cannot be recovered, and Warnings what the operator must know if it can.
	Refusal  string   `json:"refusal,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// LogEntry describes an entry of a stopped node's Raft log.
type LogEntry struct {
	NodeID  string `json:"node_id"`
	Index   uint64 `json:"index"`
	Term    uint64 `json:"term"`
	Bytes   int    `json:"bytes"`
	SHA256  string `json:"sha256"`
	File    string `json:"file"` // where the entry is saved when it is skipped
	Skipped bool   `json:"skipped"`
	// Commands has a line for each command: its kind, size, actor and time.
	Commands []string `json:"commands"`
}
