package raftnode

import (
	"context"
	"net"

	"github.com/hashicorp/raft"

	"nekoq/services/auth"
	"nekoq/services/wire"
)

// Peers is the part of the cluster port (services/peer) that a Node uses.
type Peers interface {
	// RaftListener accepts the connections that other nodes opened with DialRaft.
	// The node closes it when it stops.
	RaftListener() net.Listener
	// DialRaft opens a Raft connection to the node that serves addr.
	DialRaft(ctx context.Context, addr string) (net.Conn, error)
	// Call makes one RPC to a node. Errors are as for wire.Conn.Call: unavailable if the request was
	// certainly not sent, and outcome_unknown if it may have been. An *errs.Error from the remote handler
	// is returned unchanged.
	Call(ctx context.Context, nodeID string, m wire.Method, req []byte) ([]byte, error)
}

// callingNode returns the node whose call is being served. The cluster port makes it the principal.
func callingNode(ctx context.Context) raft.ServerID { return raft.ServerID(auth.FromContext(ctx).Name) }

// The RPC methods of this package, which owns the range 0x0f00-0x0f1f.
const (
	MethodForward          wire.Method = 0x0f00 // forwards commands to the leader
	MethodReadIndex        wire.Method = 0x0f01 // returns the index that a linearizable read must wait for
	MethodConfirmTerm      wire.Method = 0x0f02 // returns the node's current term and applied index
	MethodProgress         wire.Method = 0x0f03 // returns the node's Progress
	MethodForwardRest      wire.Method = 0x0f04 // fetches a chunk of a large response to forwarded commands
	MethodForwardEssential wire.Method = 0x0f05 // like MethodForward, but may use the disk reserve
	MethodDiskAlarm        wire.Method = 0x0f06 // tells the leader that a follower's disk is nearly full
	MethodPiggyback        wire.Method = 0x0f07 // forwards a command that waits for an entry of others
	MethodEndWait          wire.Method = 0x0f08 // ends that wait
)

// Server is one member of the Raft configuration.
type Server struct {
	ID    string
	Addr  string // advertised address of its cluster port
	Voter bool
}

// Progress is a node's own report of its replication progress.
type Progress struct {
	Term     uint64
	LastLog  uint64 // last index in its log
	Applied  uint64 // last index visible to reads
	Durable  uint64 // last index in its state file
	Chain    uint64 // running hash of all changes up to index HashedAt
	HashedAt uint64
}

// Status is the node's own view of the group.
type Status struct {
	NodeID        string
	State         string // follower, candidate, leader or stopped
	Term          uint64
	LeaderID      string // empty if no leader is known
	LeaderAddr    string
	CommitIndex   uint64
	LastLog       uint64
	FirstLog      uint64
	Applied       uint64
	Durable       uint64
	SnapshotIndex uint64
	LogBytes      int64 // written since the last snapshot
	LastContact   int64 // nanoseconds since the last contact with a leader; -1 if never
	DiskFull      bool
	Ready         bool // the node is the leader and its state is up to date
	Servers       []Server
}
