// Package replica is the interface through which services use the replicated state: they propose
// commands, read views and run work on the leader.
//
// The implementations are replica/local (LocalSwitch) and replica/raftnode (Cluster), and one conformance
// suite tests both. DESIGN.md describes how they work.
package replica

import (
	"context"
	"time"

	"nekoq/services/command"
	"nekoq/services/state"
)

// Consistency selects how fresh a read must be.
type Consistency int

const (
	// Linearizable sees every write that was acknowledged before the read began, on any node. It is the default.
	Linearizable Consistency = iota
	// Stale is served immediately from this node's own state.
	Stale
	// Recent sees every write that was acknowledged at least RecentBound before the read began, on any
	// node. It saves the leader a round trip to the followers, and is for callers that can compensate for
	// the bounded staleness.
	Recent
)

// RecentBound is the maximum staleness of a Recent read. It is measured by the monotonic clock of a single node.
const RecentBound = 500 * time.Millisecond

// Result is the outcome of an applied command.
type Result struct {
	Index    uint64 // index of the log entry that produced the result
	Revision uint64 // store revision after the command
	Changed  bool
	Data     []byte
}

// Lag describes how far a stale view may be behind the leader. It relies on no other node's clock.
type Lag struct {
	// Entries is the number of committed entries that the view is known to lack.
	Entries uint64
	// Age is the time since the latest moment at which the view is known to have had all committed entries.
	// It is an upper bound, which reaches the interval of the pings on a follower that keeps up.
	Age time.Duration
	// Known is false if the node has not caught up with a leader since it started. Age then counts from its start.
	Known bool
	// Behind is true if Age is unknown, or exceeds cluster.dead_after.
	Behind bool
	// Leaderless is true if the node knows of no leader now.
	Leaderless bool
}

// IsCurrent reports whether the node has a leader and keeps up with it.
func (l Lag) IsCurrent() bool { return !l.Behind && !l.Leaderless }

// LeaderKnown reports whether the node has a leader, and has caught up with one since it started.
func (l Lag) LeaderKnown() bool { return l.Known && !l.Leaderless }

// LagMonitor follows the lag of a node's latest state.
type LagMonitor interface {
	Lag() Lag
	// UntilBehind returns a context that ends when Lag.Behind next becomes true.
	UntilBehind() context.Context
}

// LagOf returns the lag of a stale view, without reading it. A state that cannot be read is behind.
func LagOf(ctx context.Context, r Viewer) Lag {
	view, lag, err := r.View(context.WithoutCancel(ctx), Stale)
	if err != nil {
		return Lag{Behind: true}
	}
	view.Release()
	return lag
}

// Proposer proposes commands. cmd.Time is ignored, because the leader stamps it. Propose returns a result
// or an applier's rejection after this replica has applied the entry, so every later View on this node
// reflects it, even a Stale one.
//
// The error says whether the command may have taken effect:
//   - an *errs.Error from the applier: nothing was written;
//   - no_leader, version_too_old, too_many_requests or deadline_exceeded: nothing was sent;
//   - outcome_unknown: the command may have taken effect, or may still do so.
type Proposer interface {
	Propose(ctx context.Context, cmd command.Command) (Result, error)
}

type essentialKey struct{}

// Essential returns a context whose commands may use the disk reserve, and pass through a follower that has stopped
// for lack of space, as the removal of a member must. For the reserve alone, declare the command's kind with
// state.Registry.Essential instead.
func Essential(ctx context.Context) context.Context {
	return context.WithValue(ctx, essentialKey{}, true)
}

// IsEssential reports whether ctx was marked by Essential.
func IsEssential(ctx context.Context) bool { return ctx.Value(essentialKey{}) != nil }

// Viewer provides read access to the state. The caller must release each view.
type Viewer interface {
	View(ctx context.Context, c Consistency) (*state.View, Lag, error)
	// Current returns this node's immutable copy of an index registered with state.Registry.Current. It
	// is as fresh as a Stale view, and cheaper.
	Current(index string) any
	// Written lets a caller find out, without taking a view, whether the tables have changed. See
	// state.Machine.Written.
	Written(tables ...state.TableID) (at, revision uint64)
}

// WithView calls fn with a view. Byte slices of rows are valid only until fn returns.
func WithView(ctx context.Context, r Viewer, c Consistency, fn func(*state.View) error) error {
	view, _, err := r.View(ctx, c)
	if err != nil {
		return err
	}
	defer view.Release()
	return fn(view)
}

// RetentionTime is state.RetentionTime for a loop without a view. If the state cannot be read, it returns a
// time at which nothing is old.
func RetentionTime(ctx context.Context, r Viewer, now time.Time) time.Time {
	at, _ := Read(ctx, r, Stale, func(v *state.View) int64 { return state.RetentionTime(v, now.UnixNano()) })
	return time.Unix(0, at)
}

// Read returns what get takes from a view, such as an index or the cluster version. It must outlive the view.
func Read[T any](ctx context.Context, r Viewer, c Consistency, get func(*state.View) T) (value T, err error) {
	view, _, err := r.View(ctx, c)
	if err != nil {
		return value, err
	}
	defer view.Release()
	return get(view), nil
}

// Leadership identifies the leader and runs leader-only work.
type Leadership interface {
	// Leader returns the leader's node ID and term as known to this node. id is empty if no leader is known.
	Leader() (id string, term uint64)
	IsLeader() bool
	// OnLeader runs fn in its own goroutine each time this node has become the leader and its state is up
	// to date. ctx is canceled when leadership is lost. The node waits for fn to return before it stops
	// or leads again. OnLeader must be called before Start, or fn may miss the first term.
	OnLeader(name string, fn func(ctx context.Context, term uint64))
}

// Replica is one node's access to the replicated state.
type Replica interface {
	Proposer
	Viewer
	Leadership
	// NodeID returns this node's configured ID.
	NodeID() string
}
