package raftnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// Current implements replica.Viewer.
func (n *Node) Current(index string) any { return n.machine.Current(index) }

// Written implements replica.Viewer.
func (n *Node) Written(tables ...state.TableID) (at, revision uint64) {
	return n.machine.Written(tables...)
}

// View implements replica.Viewer.
//
// A linearizable read on the leader waits until a majority has confirmed the leader's term, in response
// to calls sent after the read began. Concurrent reads share one round of calls. A follower asks the
// leader for an index confirmed in this way, and waits until its own state has reached it.
//
// raft's VerifyLeader is not used. It accepts responses to messages sent before it was called, so a
// leader that was frozen while its successor was elected could pass it.
func (n *Node) View(ctx context.Context, c replica.Consistency) (*state.View, replica.Lag, error) {
	if err := ctx.Err(); err != nil {
		return nil, replica.Lag{}, errs.From(err)
	}
	if d := replica.DraftOf(ctx); d != nil {
		return d.View(), replica.Lag{Known: true}, nil
	}
	if err := n.machine.Trusted(); err != nil {
		return nil, replica.Lag{}, err
	}

	if c == replica.Stale {
		known := n.lag.marks.load()
		v := n.machine.View()
		if v == nil {
			return nil, replica.Lag{}, errClosed()
		}
		return v, n.lag.measure(known, v.Index()), nil
	}

	timeout := n.initialReadTimeout(ctx)
	defer func() { timeout.stop() }()
	retry := leaderBackoff
	for {
		err := n.waitUntilCurrent(timeout.ctx, c)
		if err == nil {
			v, err := n.confirmedView()
			return v, replica.Lag{Known: err == nil}, err
		}

		n.startDeferredTimeout(ctx, &timeout)
		if !shouldRetryRead(err) || timeout.ctx.Err() != nil {
			return nil, replica.Lag{}, n.readError(ctx, err)
		}
		if err := n.waitToRetry(timeout.ctx, retry.Next()); err != nil {
			return nil, replica.Lag{}, n.readError(ctx, err)
		}
	}
}

// confirmedView returns the view for a read that the leader has confirmed.
func (n *Node) confirmedView() (*state.View, error) {
	v := n.machine.View()
	if v == nil {
		return nil, errClosed()
	}
	if n.machine.Err() != nil {
		v.Release()
		return nil, errClosed()
	}

	// Only a leader of an older release confirms reads below the floor.
	if version := v.ClusterVersion(); version < clusterversion.Floor {
		v.Release()
		return nil, state.ErrBelowFloor(version)
	}
	return v, nil
}

// errClosed returns the error for a read after the state machine was closed.
func errClosed() error { return errs.New(errs.ShuttingDown, "the node has stopped") }

// initialReadTimeout returns the timeout for a read's first attempt. If a leader is known, every step has
// its own time limit, so the timeout is deferred, which saves a timer per read.
func (n *Node) initialReadTimeout(ctx context.Context) leaderTimeout {
	if n.leader.current() != "" {
		return leaderTimeout{ctx, noStop, true}
	}
	return n.newLeaderTimeout(ctx)
}

// waitUntilCurrent blocks until this node's state is fresh enough for a read with consistency c.
func (n *Node) waitUntilCurrent(ctx context.Context, c replica.Consistency) error {
	if err := n.checkRunning(); err != nil {
		return err
	}

	var (
		index uint64
		err   error
	)
	switch leads := n.leader.current() == n.id; {
	case leads:
		index, err = n.leaderIndex(ctx, c)
	case c == replica.Recent:
		index, err = n.recentReadsAsFollower.waitForRound(ctx)
	default:
		index, err = n.readsAsFollower.waitForRound(ctx)
	}
	if err != nil {
		return err
	}

	return n.waitForState(ctx, index)
}

// leaderIndex returns the index that a read must wait for. It is called on the leader.
func (n *Node) leaderIndex(ctx context.Context, c replica.Consistency) (uint64, error) {
	if index, ok := n.confirmAsSoleVoter(); ok {
		return index, nil
	}

	if c == replica.Recent {
		if index, ok := n.recentIndex(); ok {
			return index, nil
		}
	}

	return n.readsAsLeader.waitForRound(ctx)
}

// recentIndex returns the index for a Recent read without a new round, if a successful round began within
// RecentBound. Anything that another leader has committed is newer than that round. At half the bound it
// starts the next round in the background.
//
// The applied index is enough, because no write is acknowledged before the leader has applied it.
func (n *Node) recentIndex() (uint64, bool) {
	last := n.confirmed.Load()
	if last == nil {
		return 0, false
	}

	age := time.Since(last.began)
	term, serving := n.leader.serving()
	index, _ := n.machine.Applied()
	if !serving || age > replica.RecentBound || term != last.term || !n.leads(term) {
		return 0, false
	}

	if age > replica.RecentBound/2 {
		n.readsAsLeader.joinNextRound()
	}
	return index, true
}

// shouldRetryRead reports whether to retry a read after err. Reads change nothing, so every temporary
// error qualifies.
func shouldRetryRead(err error) bool {
	switch errs.CodeOf(err) {
	case errs.Unavailable, errs.NoLeader, errs.ShuttingDown, errs.OutcomeUnknown, errs.TooManyRequests, errs.DeadlineExceeded:
		return true
	}
	return errors.Is(err, errNotAccepted)
}

// readError converts the error of a read's last attempt into the error for the caller.
func (n *Node) readError(ctx context.Context, err error) error {
	if e := n.checkRunning(); e != nil {
		return e
	}
	if e := ctx.Err(); e != nil && errors.Is(e, context.Canceled) {
		return errs.From(e)
	}

	if !shouldRetryRead(err) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
		return err
	}

	if n.leader.current() != "" && ctx.Err() != nil {
		return errs.New(errs.DeadlineExceeded, "%s", n.lag.explainTimeout("the leader did not confirm its leadership in time")).Wrap(err)
	}
	return errs.New(errs.NoLeader, "%s", n.lag.explainTimeout("no leader confirmed the read in time")).Wrap(err)
}

// readIndex returns the leader's commit index and term, without confirming the term. It fails unless this
// node is serving as the leader.
func (n *Node) readIndex() (index, term uint64, err error) {
	term, ok := n.leader.serving()
	r := n.raft.Load()
	if !ok || r == nil {
		return 0, 0, errNotAccepted
	}

	if index = r.CommitIndex(); index <= n.leader.barrier.Load() {
		// The barrier, like a no-op, never reaches the state machine, so a read cannot wait for its
		// index. All earlier entries are applied.
		index, _ = n.machine.Applied()
	}
	return index, term, nil
}

// recentIndexRequest is the body of MethodReadIndex for a Recent read.
var recentIndexRequest = []byte{1}

// fetchLinearizableIndex runs one read round on a follower. The request holds this node's term (8 bytes).
func (n *Node) fetchLinearizableIndex() (uint64, error) {
	sent := time.Now()
	index, err := n.fetchReadIndex(binary.BigEndian.AppendUint64(nil, n.raft.Load().CurrentTerm()))
	if err == nil {
		n.lag.note(sent, index)
	}
	return index, err
}

func (n *Node) fetchRecentIndex() (uint64, error) { return n.fetchReadIndex(recentIndexRequest) }

func (n *Node) fetchReadIndex(req []byte) (uint64, error) {
	_, resp, err := n.callLeader(MethodReadIndex, req)
	if err != nil {
		return 0, err
	}

	if len(resp) != 8 {
		return 0, errs.New(errs.ProtocolViolation, "invalid response of %d bytes to a read index request", len(resp))
	}

	// After Seed, every node's state is at index 0 regardless of its content. Only an applied entry
	// proves that this node's state matches the leader's.
	return max(binary.BigEndian.Uint64(resp), 1), nil
}

// serveReadIndex handles MethodReadIndex on the leader.
func (n *Node) serveReadIndex(ctx context.Context, req, dst []byte) ([]byte, error) {
	if err := n.checkRunning(); err != nil {
		return nil, err
	}

	if n.leader.current() != n.id {
		return nil, errs.New(errs.NoLeader, "node %s is not the leader", n.id)
	}

	index, err := n.indexForFollower(ctx, req)
	if errors.Is(err, errNotAccepted) {
		return nil, errs.New(errs.NoLeader, "node %s is not ready to serve as the leader yet", n.id)
	}
	if err != nil {
		return nil, err
	}

	if p := n.pipelines.get(callingNode(ctx)); p != nil {
		p.hint(index)
	}
	return binary.BigEndian.AppendUint64(dst, index), nil
}

// indexForFollower returns the index that the reads behind a MethodReadIndex request must wait for.
func (n *Node) indexForFollower(ctx context.Context, req []byte) (uint64, error) {
	if bytes.Equal(req, recentIndexRequest) {
		return n.leaderIndex(ctx, replica.Recent)
	}

	if len(req) != 8 {
		return 0, errs.New(errs.ProtocolViolation, "invalid read index request of %d bytes", len(req))
	}
	if index, ok := n.confirmWithCaller(string(callingNode(ctx)), binary.BigEndian.Uint64(req)); ok {
		return index, nil
	}
	return n.leaderIndex(ctx, replica.Linearizable)
}

var _ = []wire.Unary{(*Node)(nil).serveConfirmTerm, (*Node)(nil).serveReadIndex, (*Node)(nil).serveForward}
