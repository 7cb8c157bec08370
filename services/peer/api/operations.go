package api

import (
	"encoding/binary"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// The operations of the system: sessions of clients, the node, the cluster.
var (
	OpenSession = operation.Call[operation.Empty, Session]{
		Name: "system.session_open", Method: wire.MethodSessionOpen, Effect: operation.Repeat,
		NativeOnly: "a session numbers the writes of one client, and HTTP has no client that lasts",
		Summary:    "Open a client session", Needs: demand[operation.Empty](auth.Write, "session"),
	}
	CloseSession = operation.Call[Session, operation.Empty]{
		Name: "system.session_close", Method: wire.MethodSessionClose, Effect: operation.Repeat,
		NativeOnly: "it ends what system.session_open began",
		Summary:    "End a client session", Needs: demand[Session](auth.Write, "session"),
	}
	Ping = operation.Call[Payload, Payload]{
		Name: "system.ping", Method: wire.MethodPing, NativeOnly: "over HTTP it is /healthz",
		Summary: "Answer the request unchanged", Needs: operation.Public[Payload],
	}
	Hello = operation.Call[operation.Empty, wire.ServerInfo]{
		Name: "system.hello", Method: wire.MethodHello, NativeOnly: "it is for clients that follow the leader; people ask GET /v1/system/cluster",
		Summary: "Who answers, and who leads", Needs: operation.Public[operation.Empty],
	}

	GetNode = operation.Call[NodeRequest, Self]{
		Name: "system.node", Method: wire.MethodNode, Route: "GET /v1/system/node",
		Summary: "What a node says of itself", Needs: demand[NodeRequest](auth.Read, "node"),
	}
	GetServices = operation.Call[NodeRequest, Services]{
		Name: "system.services", Method: wire.MethodServices, Route: "GET /v1/system/services",
		Summary: "The components of a node, what they need and their states", Needs: demand[NodeRequest](auth.Read, "services"),
	}
	GetCluster = operation.Call[operation.Empty, Cluster]{
		Name: "system.cluster", Method: wire.MethodClusterStatus, Route: "GET /v1/system/cluster",
		Summary: "Members, leader, quorum and lag, as this node sees them", Needs: demand[operation.Empty](auth.Read, "cluster"),
	}

	// Changes of the membership have no request id: a session would have to be opened in the
	// log, which a leader without disk space refuses, and that leader may be the one to be
	// rid of. They may be repeated.

	RemoveMember = operation.Call[RemoveRequest, Done]{
		Name: "system.member_remove", Method: wire.MethodMemberRemove, Effect: operation.Repeat, Route: "DELETE /v1/system/cluster/members/{id}",
		Summary: "Remove a member for good", Needs: func(r *RemoveRequest) []auth.Demand { return onMember(r.ID) },
	}
	PromoteMember = operation.Call[PromoteRequest, Done]{
		Name: "system.member_promote", Method: wire.MethodMemberPromote, Effect: operation.Repeat, Route: "POST /v1/system/cluster/members/{id}/promote",
		Summary: "Make a joining member a voter now, without waiting for it to keep up",
		Needs:   func(r *PromoteRequest) []auth.Demand { return onMember(r.ID) },
	}
	TransferLeadership = operation.Call[TransferRequest, Done]{
		Name: "system.leader_transfer", Method: wire.MethodLeaderTransfer, Effect: operation.Repeat, Noted: "transfer", Route: "POST /v1/system/cluster/leader",
		Summary: "Hand leadership to a member, or to the most advanced one", Needs: demand[TransferRequest](auth.Admin, "leader"),
	}
	CompareHashes = operation.Call[HashRequest, HashReport]{
		Name: "system.compare_hashes", Long: true, Method: wire.MethodCompareHashes, Effect: operation.Repeat, Route: "POST /v1/system/cluster/hashes",
		Summary: "Compare the state hashes of all members now", Needs: demand[HashRequest](auth.Admin, "hashes"),
	}
)

func demand[Q any](a auth.Action, kind string) func(*Q) []auth.Demand {
	return func(*Q) []auth.Demand {
		return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "system", Kind: kind}}}
	}
}

func onMember(id string) []auth.Demand {
	return []auth.Demand{{Action: auth.Admin, Resource: auth.Resource{Service: "system", Kind: "member", Name: id}}}
}

// NodeRequest asks one node of itself.
type NodeRequest struct{ operation.OnNode }

// On asks the node of that id.
func On(node string) *NodeRequest { return &NodeRequest{operation.OnNode{Node: node}} }

// Session is the id of a client session, never 0. It travels as 8 bytes, big endian.
type Session struct {
	ID uint64 `json:"id,string"`
}

// Append encodes the id.
func (s *Session) Append(b []byte) []byte { return binary.BigEndian.AppendUint64(b, s.ID) }

// Decode reads what Append wrote.
func (s *Session) Decode(b []byte) error {
	if len(b) != 8 {
		return errs.Invalid("session", len(b), "an id of 8 bytes")
	}
	s.ID = binary.BigEndian.Uint64(b)
	return nil
}

// Payload is any bytes.
type Payload struct {
	Bytes []byte `json:"bytes"`
}

// Append gives the bytes as they are.
func (p *Payload) Append(b []byte) []byte { return append(b, p.Bytes...) }

// Decode keeps b.
func (p *Payload) Decode(b []byte) error {
	p.Bytes = b
	return nil
}

// Self is what one node says of itself.
type Self struct {
	ID           string `json:"id" doc:"Configured id of the node that answers."`
	Mode         string `json:"mode" doc:"localswitch or cluster."`
	Version      string `json:"version" doc:"Version of the program."`
	Go           string `json:"go" doc:"Version of the Go toolchain that built it."`
	Insecure     bool   `json:"insecure" doc:"True when the node runs without identities and TLS."`
	Uptime       string `json:"uptime" doc:"Time since start, as a Go duration."`
	LeaderID     string `json:"leader_id" doc:"The leader as this node knows it; empty for none."`
	Term         uint64 `json:"term" doc:"Raft term."`
	AppliedIndex uint64 `json:"applied_index" doc:"Last log index that readers see here."`
	DurableIndex uint64 `json:"durable_index" doc:"Last log index that the state file holds; the log holds the rest."`
	Revision     uint64 `json:"revision" doc:"Store revision."`
	Cluster      uint32 `json:"cluster_version" doc:"Replicated cluster version."`
	Storage      string `json:"storage,omitempty" doc:"What is wrong with the state file's disk; absent when nothing is."`
}

// Services is the dependency graph with its states.
type Services struct {
	Ready    bool               `json:"ready" doc:"True when every component that is on serves."`
	Reason   string             `json:"reason,omitempty" doc:"Why not, when not."`
	Services []lifecycle.Status `json:"services" doc:"Every component in start order; those that are off stand last."`
}
