// Package api declares the system operations and their types: node and cluster status, membership,
// certificates, clients, logs and settings. Nodes, the REST API and the CLI share the types, and any
// package may import them.
//
// In JSON, durations are Go duration strings, 64-bit hashes are hex strings, and times are RFC 3339.
package api

import (
	"time"

	"nekoq/services/operation"
)

// Cluster is the status of a cluster, as returned by [GetCluster].
type Cluster struct {
	ClusterID string `json:"cluster_id"`
	// SeenFrom is the ID of the responding node. Each node's Alive and LastSeen are from its point of view.
	SeenFrom string `json:"seen_from"`
	LeaderID string `json:"leader_id"`
	Term     uint64 `json:"term"`
	Version  uint32 `json:"cluster_version"`
	Quorum   Quorum `json:"quorum"`
	Nodes    []Node `json:"nodes"`
	// Hashes is the leader's last comparison of state hashes, nil before the first.
	Hashes *HashReport `json:"hashes,omitempty"`
	// Streams is nil if there are no JetStream streams.
	Streams *Streams `json:"streams,omitempty"`
	Site    string   `json:"site,omitempty" enum:"active,held,handing_over,handed_over,replaced" doc:"Mode of the cluster. held: a restored copy that does not act on other systems. The last three reject clients."`

	PendingVersion uint32 `json:"pending_version,omitempty" doc:"Cluster version that finalizing the upgrade would enable; absent if no upgrade waits for that."`
}

// Quorum reports whether writes are possible, and how many more nodes may fail.
type Quorum struct {
	Voters int `json:"voters"`
	Needed int `json:"needed"`
	Alive  int `json:"alive"`
	// State is "healthy", "degraded" (a voter is down, behind or stopping) or "lost".
	State string `json:"state"`
	// MayFail is how many more voters may fail before writes stop. A voter that is behind or stopping counts as failed.
	MayFail int `json:"may_fail"`
}

// Values of Node.Role and Member.Role.
const (
	RoleVoter   = "voter"
	RoleReplica = "replica"
	RoleJoining = "joining"
	RoleLeaving = "leaving"
)

// Node is the status of one member.
type Node struct {
	ID            string `json:"id"`
	Incarnation   string `json:"incarnation,omitempty"`
	Address       string `json:"address"`
	HTTPAddress   string `json:"http_address,omitempty"`
	NativeAddress string `json:"native_address,omitempty"`
	// Role is "voter", "replica", "joining" or "leaving".
	Role   string `json:"role"`
	Leader bool   `json:"leader"`
	Alive  bool   `json:"alive"`
	// LastSeen is when the responding node last heard from this node, or nil if it never has.
	LastSeen     *time.Time `json:"last_seen,omitempty"`
	AppliedIndex uint64     `json:"applied_index"`
	// Lag is the number of log entries by which the node trails the most up-to-date node.
	Lag    uint64             `json:"lag"`
	LagAge operation.Duration `json:"lag_age,omitzero" doc:"Time since the node last was known to have applied all committed entries. On a follower that keeps up, it reaches cluster.peer_ping_interval."`
	Behind bool               `json:"behind,omitempty" doc:"The node has not caught up since it started, or lags by more than cluster.dead_after."`
	// State is the result of the last state hash comparison: "equal", "diverged" or "unknown".
	State    string `json:"state_hash"`
	Version  uint32 `json:"supported_version"`
	Software string `json:"software,omitempty"`
	Ready    bool   `json:"ready"`
	// Reason explains why the node is not alive, is not ready, or would reject writes.
	Reason string `json:"reason,omitempty"`
	// Maintenance is set while the node is in maintenance and accepts no new work.
	Maintenance *Maintenance `json:"maintenance,omitempty"`
	// Disk is the node's disk space, or nil if unknown.
	Disk *Disk `json:"disk,omitempty"`
	// ClockAhead is how far the node's clock is ahead of the cluster's time, accurate to one round trip.
	ClockAhead operation.Duration `json:"clock_ahead,omitzero"`
}

// Maintenance records when, by whom and why a node was put into maintenance.
type Maintenance struct {
	Since  time.Time `json:"since"`
	Actor  string    `json:"actor"`
	Reason string    `json:"reason,omitempty"`
}

// Member is a node's entry in the replicated member table.
type Member struct {
	ID string `json:"id"`
	// Address is the node-to-node address. It is empty in LocalSwitch mode.
	Address string `json:"address"`
	// Role is "voter", "replica", "joining" or "leaving".
	Role string `json:"role"`
	// Joined is the store revision at which the node joined. It changes if the node is removed and rejoins.
	Joined uint64 `json:"joined"`
	// Replaces is true if a node with the same ID was removed earlier.
	Replaces bool `json:"replaces,omitempty"`
}

// Disk describes the space on the disk of a node's data directory.
type Disk struct {
	FreeBytes int64 `json:"free_bytes"`
	// ReserveBytes is the free space below which the node rejects writes as leader. Zero means no reserve.
	ReserveBytes int64 `json:"reserve_bytes"`
	// Full is true if the node would reject writes. Reason explains why.
	Full   bool   `json:"full"`
	Reason string `json:"reason,omitempty"`
}

// Report is a node's own status, which it sends in response to another node's ping.
type Report struct {
	ID            string      `json:"id"`
	Incarnation   string      `json:"incarnation"`
	ClusterID     string      `json:"cluster_id"`
	Address       string      `json:"address"`
	HTTPAddress   string      `json:"http_address"`
	NativeAddress string      `json:"native_address"`
	Version       uint32      `json:"supported_version"`
	Software      string      `json:"software"`
	AppliedIndex  uint64      `json:"applied_index"`
	Term          uint64      `json:"term"`
	LeaderID      string      `json:"leader_id"`
	Ready         bool        `json:"ready"`
	Reason        string      `json:"reason,omitempty"`
	Hashes        *HashReport `json:"hashes,omitempty"`
	Disk          *Disk       `json:"disk,omitempty"`
	Now           time.Time   `json:"now"` // of the node's machine
	ClusterTime   time.Time   `json:"cluster_time,omitzero"`
	KnowsTime     bool        `json:"knows_time,omitempty"` // ClusterTime rests on a comparison with the voters
	// Silence maps node IDs to the milliseconds since this node last heard from them.
	Silence map[string]int64 `json:"silence,omitempty"`
	// Trust is the node's certificate and key status, or nil in an insecure cluster.
	Trust *Standing `json:"trust,omitempty"`
	// ManualUpgrade is true if the node has cluster.auto_upgrade = false.
	ManualUpgrade bool `json:"manual_upgrade,omitempty"`
	// Lag is the lag of AppliedIndex.
	Lag *Lag `json:"lag,omitempty"`
	// Syncs is nil before the node's first write to its log.
	Syncs         *Syncs `json:"syncs,omitempty"`
	InMaintenance bool   `json:"in_maintenance,omitempty"`
	Stopping      bool   `json:"stopping,omitempty"`
}

// Syncs describes how long a node's recent writes to its log took.
type Syncs struct {
	// Low and High are the lower and the upper quartile.
	Low  operation.Duration `json:"low"`
	High operation.Duration `json:"high"`
	// SlowAsLeader is true for a while after the node gave up the leadership because of its slow disk.
	SlowAsLeader bool `json:"slow_as_leader,omitempty"`
}

// Lag is a node's own measurement of its lag. The fields are those of replica.Lag.
type Lag struct {
	Age    operation.Duration `json:"age"`
	Known  bool               `json:"known"`
	Behind bool               `json:"behind"`
}

// Standing is a node's progress in applying the cluster's configuration of CAs and keys.
type Standing struct {
	// Revision is the revision of the configuration that the node has applied, or 0 for none.
	Revision uint64 `json:"revision"`
	// Signer is the pin of the CA that signed the node's certificate, or "" without a certificate.
	Signer string `json:"signer"`
	// Until is when the certificate expires. Versions without manual signing do not report it.
	Until time.Time `json:"until,omitzero"`
	// Plain is the number of remaining plaintext connections with other nodes.
	Plain int `json:"plain"`
	// Keys lists the IDs of the node's cluster keys, oldest first.
	Keys []string `json:"keys"`
}

// HashReport is the result of comparing the nodes' state hashes.
type HashReport struct {
	At       time.Time `json:"at"`
	LeaderID string    `json:"leader_id"`
	// Index is the log index at which the hashes were taken.
	Index uint64     `json:"index"`
	Equal bool       `json:"equal"`
	Nodes []NodeHash `json:"nodes"`
	// Content is the range of rows that was compared. If nil, only the running hash of all changes was compared.
	Content *ContentPart `json:"content,omitempty"`
}

// ContentPart is a range of the state's rows, ordered by table and key. From and Next are positions: a
// 2-byte table number followed by a key. An empty From is the start of the state, and an empty Next its
// end.
type ContentPart struct {
	From []byte `json:"from,omitempty"`
	// Bytes is the minimum amount to compare. Zero means everything.
	Bytes int64  `json:"bytes"`
	Next  []byte `json:"next,omitempty"`
}

// Values of NodeHash.Verdict.
const (
	HashEqual    = "equal"
	HashDiverged = "diverged"
	HashUnknown  = "unknown"
)

// NodeHash is one node's result in a [HashReport]. Chain is the running hash of all changes, and Content
// the hash of the compared rows.
type NodeHash struct {
	ID      string `json:"id"`
	Verdict string `json:"verdict"`
	Index   uint64 `json:"index,omitempty"`
	Chain   string `json:"chain,omitempty"`
	Content string `json:"content,omitempty"`
	// Reason says why the verdict is unknown.
	Reason string `json:"reason,omitempty"`
}

// RemoveRequest removes a node. Force removes it even if the remaining voters have no live quorum, or a
// stream loses its quorum or its last current copy.
type RemoveRequest struct {
	ID    string `json:"id" maxBytes:"256"`
	Force bool   `json:"force,omitempty"`
}

// TransferRequest transfers leadership to the voter To or, if To is empty, to the most up-to-date voter.
type TransferRequest struct {
	To string `json:"to,omitempty" maxBytes:"256"`
}

// PromoteRequest makes a joining node or a read replica a voter now.
type PromoteRequest struct {
	ID string `json:"id" maxBytes:"256"`
	// CaughtUp makes the request fail if the node lags by more than cluster.catch_up_entries. It is implied for a read replica.
	CaughtUp bool `json:"caught_up,omitempty"`
}

// HashRequest compares the state hashes now; Content also compares the hash
// over all rows, which reads the whole state on every node.
type HashRequest struct {
	Content bool `json:"content,omitempty"`
}

// Finalized is the response of [FinalizeUpgrade].
type Finalized struct {
	Previous uint32 `json:"previous_version" doc:"Cluster version before the request."`
	Version  uint32 `json:"cluster_version" doc:"Cluster version now."`
}

// Done is the response of an operation that returns only the leader's ID.
type Done struct {
	LeaderID string `json:"leader_id"`
}

// Values of Quorum.State.
const (
	QuorumHealthy  = "healthy"
	QuorumDegraded = "degraded"
	QuorumLost     = "lost"
)

// Judge computes Needed, MayFail and State from Voters and Alive.
func (q *Quorum) Judge() {
	q.Needed = q.Voters/2 + 1
	q.MayFail = max(q.Alive-q.Needed, 0)
	switch {
	case q.Alive < q.Needed:
		q.State = QuorumLost
	case q.Alive < q.Voters:
		q.State = QuorumDegraded
	default:
		q.State = QuorumHealthy
	}
}
