package api

import (
	"encoding/binary"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// Operations on client sessions, the node and the cluster.
var (
	OpenSession = operation.Call[operation.Empty, Session]{
		Name: "system.session_open", Method: wire.MethodSessionOpen, Effect: operation.Repeat, InMaintenance: true,
		Route: "POST /v1/system/sessions", Status: 201, Summary: "Open a client session",
		Text: "A write whose request_number names the session takes effect once, however often it is retried. " +
			"The session expires when it has been idle for native.session_ttl.",
		Needs: operation.OnSystem[operation.Empty](auth.Write, "session"),
	}
	CloseSession = operation.Call[Session, operation.Empty]{
		Name: "system.session_close", Method: wire.MethodSessionClose, Effect: operation.Repeat, InMaintenance: true,
		Route: "DELETE /v1/system/sessions/{id}", Summary: "Close a client session",
		Needs: operation.OnSystem[Session](auth.Write, "session"),
	}
	Ping = operation.Call[Payload, Payload]{
		Name: "system.ping", Method: wire.MethodPing, NativeOnly: "the HTTP equivalent is /healthz", InMaintenance: true,
		Summary: "Echo the request", Needs: operation.Public[Payload],
	}
	Hello = operation.Call[operation.Empty, wire.ServerInfo]{
		Name: "system.hello", Method: wire.MethodHello, InMaintenance: true,
		NativeOnly: "it is for clients that follow the leader; the HTTP equivalent is GET /v1/system/cluster",
		Summary:    "Identify the responding node and the leader", Needs: operation.LoggedIn[operation.Empty],
	}

	GetNode = operation.Call[NodeRequest, Self]{
		Name: "system.node", Method: wire.MethodNode, Route: "GET /v1/system/node", InMaintenance: true,
		Summary: "Get a node's status", Needs: operation.OnSystem[NodeRequest](auth.Read, "node"),
	}
	GetServices = operation.Call[NodeRequest, Services]{
		Name: "system.services", Method: wire.MethodServices, Route: "GET /v1/system/services", InMaintenance: true,
		Summary: "List a node's components with their dependencies and states", Needs: operation.OnSystem[NodeRequest](auth.Read, "services"),
	}
	GetCluster = operation.Call[operation.Empty, Cluster]{
		Name: "system.cluster", Method: wire.MethodClusterStatus, Route: "GET /v1/system/cluster", InMaintenance: true,
		Summary: "Get the cluster's nodes, leader, quorum and lag as this node sees them",
		Needs:   operation.OnSystem[operation.Empty](auth.Read, "cluster"),
	}

	// Membership changes are idempotent and have no request ID. That would need a session, which a leader
	// without disk space cannot open, and that leader may be the node to remove.

	RemoveMember = operation.Call[RemoveRequest, Done]{
		Name: "system.member_remove", Method: wire.MethodMemberRemove, Effect: operation.Repeat, Route: "DELETE /v1/system/cluster/members/{id}",
		Summary: "Remove a node permanently", Needs: func(r *RemoveRequest) []auth.Demand { return needsMemberAdmin(r.ID) }, InMaintenance: true,
	}
	PromoteMember = operation.Call[PromoteRequest, Done]{
		Name: "system.member_promote", Method: wire.MethodMemberPromote, InMaintenance: true,
		Effect: operation.Repeat, Route: "POST /v1/system/cluster/members/{id}/promote",
		Summary: "Promote a read replica or a joining node to voter",
		Needs:   func(r *PromoteRequest) []auth.Demand { return needsMemberAdmin(r.ID) },
	}
	TransferLeadership = operation.Call[TransferRequest, Done]{
		Name: "system.leader_transfer", Method: wire.MethodLeaderTransfer, InMaintenance: true,
		Effect: operation.Repeat, Noted: "transfer", Route: "POST /v1/system/cluster/leader",
		Summary: "Transfer leadership to a given node or the most up-to-date one", Needs: operation.OnSystem[TransferRequest](auth.Admin, "leader"),
	}
	FinalizeUpgrade = operation.Call[operation.Empty, Finalized]{
		Name: "system.finalize", Method: wire.MethodFinalize, InMaintenance: true,
		Effect: operation.Repeat, Route: "POST /v1/system/cluster/finalize",
		Summary: "Finalize an upgrade by raising the cluster version", Needs: operation.OnSystem[operation.Empty](auth.Admin, "version"),
		Text: "Needed only with cluster.auto_upgrade = false. All nodes must run the new binary, and the previous one cannot return afterwards.",
	}
	CompareHashes = operation.Call[HashRequest, HashReport]{
		Name: "system.compare_hashes", Long: true, Method: wire.MethodCompareHashes, InMaintenance: true,
		Effect: operation.Repeat, Route: "POST /v1/system/cluster/hashes",
		Summary: "Compare the state hashes of all nodes", Needs: operation.OnSystem[HashRequest](auth.Admin, "hashes"),
	}
)

func needsMemberAdmin(id string) []auth.Demand {
	return []auth.Demand{{Action: auth.Admin, Resource: auth.Resource{Service: "system", Kind: "member", Name: id}}}
}

// NodeRequest selects the node that an operation reports on.
type NodeRequest struct{ operation.OnNode }

// On returns a request for the node with the given ID.
func On(node string) *NodeRequest { return &NodeRequest{operation.OnNode{Node: node}} }

// Session identifies a client session. The ID is never 0, and is encoded as 8 bytes, big endian.
type Session struct {
	ID uint64 `json:"id,string" doc:"ID of the session. Whoever knows it can use or close the session."`
}

// Append appends the encoded ID to b.
func (s *Session) Append(b []byte) []byte { return binary.BigEndian.AppendUint64(b, s.ID) }

// Decode parses the output of Append.
func (s *Session) Decode(b []byte) error {
	if len(b) != 8 {
		return errs.Invalid("session", len(b), "an 8-byte ID")
	}
	s.ID = binary.BigEndian.Uint64(b)
	return nil
}

// Payload holds the bytes that [Ping] echoes.
type Payload struct {
	Bytes []byte `json:"bytes" maxBytes:"67108864" setting:"native.max_frame_bytes"`
}

// Append appends the payload to b unchanged.
func (p *Payload) Append(b []byte) []byte { return append(b, p.Bytes...) }

// Decode sets the payload to b without copying it.
func (p *Payload) Decode(b []byte) error {
	p.Bytes = b
	return nil
}

// Self is a node's own status, as returned by [GetNode].
type Self struct {
	ID           string `json:"id" doc:"Configured ID of the responding node."`
	Mode         string `json:"mode" doc:"Server mode: localswitch or cluster."`
	Version      string `json:"version" doc:"NekoQ version."`
	Go           string `json:"go" doc:"Go version that built the binary."`
	Insecure     bool   `json:"insecure" doc:"Whether the node runs without authentication and TLS."`
	Uptime       string `json:"uptime" doc:"Time since the node started, as a Go duration."`
	LeaderID     string `json:"leader_id" doc:"ID of the leader as known to this node; empty if there is none."`
	Term         uint64 `json:"term" doc:"Raft term."`
	AppliedIndex uint64 `json:"applied_index" doc:"Index of the last log entry that is visible to reads on this node."`
	DurableIndex uint64 `json:"durable_index" doc:"Index of the last log entry stored in the state file; later entries are in the Raft log."`
	Revision     uint64 `json:"revision" doc:"Store revision."`
	Cluster      uint32 `json:"cluster_version" doc:"Replicated cluster version."`
	Storage      string `json:"storage,omitempty" doc:"Problem with the state file's disk; absent if there is none."`
}

// Services lists a node's components with their dependencies and states.
type Services struct {
	Ready    bool               `json:"ready" doc:"Whether every enabled component is serving."`
	Reason   string             `json:"reason,omitempty" doc:"Why the node is not ready; absent if it is."`
	Services []lifecycle.Status `json:"services" doc:"All components in start order, with disabled ones last."`
}
