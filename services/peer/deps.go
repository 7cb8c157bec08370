package peer

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/clock"
	"nekoq/services/doors"
	"nekoq/services/peer/trust"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// SupportedVersion is the newest cluster version that this binary supports.
const SupportedVersion = state.MaxClusterVersion

// Deps holds the dependencies of a Service. Clock, Logger, Metrics, Listener, Dial, Trust and FirstStart
// are optional.
type Deps struct {
	NodeID  string
	DataDir string
	// HTTP and Native are the advertised addresses of the HTTP listener and the client port.
	HTTP, Native string
	// Software is the version of the binary, for display.
	Software string
	Clock    clock.Clock
	Logger   *slog.Logger
	Metrics  prometheus.Registerer
	// Door holds this listener's share of the node's connection and memory limits. Nil means unlimited.
	Door *doors.Door
	// Listener, if set, is used instead of listening on Config.Listen. Dial, if set, replaces TCP dialling.
	Listener net.Listener
	Dial     func(ctx context.Context, addr string) (net.Conn, error)
	// Trust holds this node's certificates. Nil means an insecure cluster that cannot be secured.
	Trust *trust.Keeper
	// FirstStart stores the root user of a new cluster in the state. It must be idempotent.
	FirstStart func(ctx context.Context, f *trust.FirstStart) error
	// OnRemoved, if set, is called whenever this node learns of its removal, which may still be under way. It must not block.
	OnRemoved func()
	// HandOver, if set, follows OnRemoved. It returns once another node has what this one confirmed without the log.
	HandOver func(ctx context.Context) error
	// JoinSettings are KEY=VALUE pairs for the nodes that this one admits. Every release must know their keys.
	JoinSettings []string
	// Version overrides SupportedVersion in tests.
	Version uint32
}

// Server is one entry of the Raft configuration. Addr holds the node ID, which is resolved to a network
// address at every dial.
type Server struct {
	ID    string
	Addr  string
	Voter bool
}

// Starter bootstraps and starts the Raft node.
type Starter interface {
	// HasState reports whether the data directory holds Raft state, that is, has ever been part of a cluster.
	HasState() bool
	// Bootstrap writes the initial configuration. Call it before Start.
	Bootstrap(servers []Server) error
	Start() error
}

// Group reads and changes the configuration of the running Raft group. Changes work only on the leader,
// and return once they are committed.
type Group interface {
	Servers() []Server
	Changer
}

// Raft is the Raft node as a Service uses it.
type Raft interface {
	Starter
	Group
}

// Adapt turns a Raft node with a server type of its own into a Raft:
//
//	peer.Adapt[raftnode.Server](node)
func Adapt[S ~struct {
	ID    string
	Addr  string
	Voter bool
}](n RaftOf[S]) Raft {
	return raftAdapter[S]{n}
}

// RaftOf is Raft with another server type.
type RaftOf[S any] interface {
	HasState() bool
	Bootstrap(servers []S) error
	Start() error
	Servers() []S
	Changer
}

// Changer is the part of Group that changes the configuration.
type Changer interface {
	AddNonvoter(ctx context.Context, id, addr string) error
	Promote(ctx context.Context, id string) error
	Remove(ctx context.Context, id string) error
	TransferLeadership(ctx context.Context, id string) error
}

type raftAdapter[S ~struct {
	ID    string
	Addr  string
	Voter bool
}] struct{ RaftOf[S] }

func (a raftAdapter[S]) Bootstrap(servers []Server) error {
	out := make([]S, len(servers))
	for i, s := range servers {
		out[i] = S(s)
	}
	return a.RaftOf.Bootstrap(out)
}

func (a raftAdapter[S]) Servers() []Server {
	in := a.RaftOf.Servers()
	out := make([]Server, len(in))
	for i, s := range in {
		out[i] = Server(s)
	}
	return out
}

// Store is the part of the local state machine that a Service uses.
type Store interface {
	View() *state.View
	Written(tables ...state.TableID) (at, revision uint64)
	Applied() (index, term uint64)
	WaitApplied(ctx context.Context, index uint64) error
	// Flush commits all applied entries to the state file.
	Flush(ctx context.Context) error
	// CheckedContent returns the hash requested by the state.CheckContent command at index.
	CheckedContent(ctx context.Context, index uint64) (state.ContentHash, error)
	// Distrust makes the services' reads fail with the given error. Nil allows reads again.
	Distrust(why error)
	// CheckFloor returns an error while the data is too old to serve.
	CheckFloor() error
	Sizes() (file, inUse int64)
	// ChainAt returns the running hash of all changes up to index. ok is false if the index is too old or
	// not applied yet.
	ChainAt(index uint64) (chain uint64, ok bool)
}

// Attached holds the dependencies that are created after the Service, because they use it as their transport.
type Attached struct {
	Store   Store
	Replica replica.Replica
	Raft    Raft
	// Disk returns the free and the reserved bytes on the data directory's disk, and an error if the node
	// would reject writes for lack of space. It may be nil.
	Disk func() (free, reserve int64, full error)
	// SyncTimes returns the lower and the upper quartile of the time that recent writes to the log took, and
	// false if there were none. It may be nil.
	SyncTimes func() (low, high time.Duration, ok bool)
	// InMaintenance and IsStopping report why this node should not lead. They may be nil.
	InMaintenance, IsStopping func() bool
	// Meter measures the node's lag. If it is nil, the node is never behind.
	Meter LagMeter
}
