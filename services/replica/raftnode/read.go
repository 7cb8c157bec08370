package raftnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// Current is replica.Viewer.
func (n *Node) Current(index string) any { return n.machine.Current(index) }

// Written is replica.Viewer.
func (n *Node) Written(tables ...state.TableID) (at, revision uint64) {
	return n.machine.Written(tables...)
}

// View is replica.Viewer.
//
// A linearizable read on the leader waits until a majority has confirmed, in
// answer to calls that were sent after the read began, that the leader's term is
// still theirs. All reads that wait share one round. (raft's VerifyLeader accepts
// answers to messages sent before it was called, so a leader that was frozen
// while a successor was elected could pass it.) A follower asks the leader for
// an index found in this way and waits until its own state has reached it.
func (n *Node) View(ctx context.Context, c replica.Consistency) (*state.View, replica.Lag, error) {
	if err := ctx.Err(); err != nil {
		return nil, replica.Lag{}, errs.From(err)
	}
	if err := n.machine.Trusted(); err != nil {
		return nil, replica.Lag{}, err
	}

	if c == replica.Stale {
		v := n.machine.View()
		if v == nil {
			return nil, replica.Lag{}, errClosed()
		}
		return v, n.lag(v.Index()), nil
	}

	patience := n.patienceOfFirstRead(ctx)
	defer func() { patience.stop() }()
	retry := leaderBackoff
	for {
		err := n.waitUntilCurrent(patience.ctx, c)
		if err == nil {
			v := n.machine.View()
			if v == nil {
				return nil, replica.Lag{}, errClosed()
			}
			if n.machine.Err() != nil {
				v.Release()
				return nil, replica.Lag{}, errClosed()
			}
			return v, replica.Lag{Known: true}, nil
		}

		n.startPatience(ctx, &patience)
		if !retryRead(err) || patience.ctx.Err() != nil {
			return nil, replica.Lag{}, n.readError(ctx, err)
		}
		if err := n.pause(patience.ctx, retry.Next()); err != nil {
			return nil, replica.Lag{}, n.readError(ctx, err)
		}
	}
}

// errClosed is the answer of a node whose state is closed already.
func errClosed() error { return errs.New(errs.ShuttingDown, "the node has stopped") }

// patienceOfFirstRead bounds the first attempt of a read. While a leader is known, every
// step of it has a limit of its own, which spares a timer for each read.
func (n *Node) patienceOfFirstRead(ctx context.Context) patience {
	if n.leader.current() != "" {
		return patience{ctx, noStop, true}
	}
	return n.patience(ctx)
}

// waitUntilCurrent returns when this node's view is linearizable, or recent.
func (n *Node) waitUntilCurrent(ctx context.Context, c replica.Consistency) error {
	if err := n.usable(); err != nil {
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
		index, err = n.recentReads.waitForRound(ctx)
	default:
		index, err = n.leaderReads.waitForRound(ctx)
	}
	if err != nil {
		return err
	}

	return n.waitForState(ctx, index)
}

// leaderIndex gives the index that a read on the leader waits for.
func (n *Node) leaderIndex(ctx context.Context, c replica.Consistency) (uint64, error) {
	if index, ok := n.confirmAlone(); ok {
		return index, nil
	}

	if c == replica.Recent {
		if index, ok := n.recentIndex(); ok {
			return index, nil
		}
	}

	return n.ownReads.waitForRound(ctx)
}

// recentIndex spares the round when one that began less than RecentBound ago was
// confirmed: whatever another leader has committed since is younger than that. The
// next round begins before the last one is too old, and nobody waits for it.
func (n *Node) recentIndex() (uint64, bool) {
	last := n.confirmed.Load()
	if last == nil {
		return 0, false
	}

	age := time.Since(last.began)
	index, term, err := n.readIndex()
	if err != nil || age > replica.RecentBound || term != last.term || !n.leads(term) {
		return 0, false
	}

	if age > replica.RecentBound/2 {
		n.ownReads.joinNextRound()
	}
	return index, true
}

// retryRead tells whether to read again after err. A read changes nothing, so every error
// that may pass is a reason.
func retryRead(err error) bool {
	switch errs.CodeOf(err) {
	case errs.Unavailable, errs.NoLeader, errs.ShuttingDown, errs.OutcomeUnknown, errs.TooManyRequests, errs.DeadlineExceeded:
		return true
	}
	return errors.Is(err, errNotTaken)
}

func (n *Node) readError(ctx context.Context, err error) error {
	if e := n.usable(); e != nil {
		return e
	}
	if e := ctx.Err(); e != nil && errors.Is(e, context.Canceled) {
		return errs.From(e)
	}

	if !retryRead(err) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled) {
		return err
	}

	if n.leader.current() != "" && ctx.Err() != nil {
		return errs.New(errs.DeadlineExceeded, "the leader did not confirm its leadership in time").Wrap(err)
	}
	return errs.New(errs.NoLeader, "no leader confirmed the read in time").Wrap(err)
}

// lag says how far a stale view at index may be behind.
func (n *Node) lag(index uint64) replica.Lag {
	r := n.raft.Load()
	if r == nil {
		return replica.Lag{}
	}

	var l replica.Lag
	if commit := r.CommitIndex(); commit > index {
		l.Entries = commit - index
		// No-ops and barriers at the end of the log never reach the state.
		if l.Entries <= n.logs.countStatelessTail() && commit >= n.logs.last.Load() {
			l.Entries = 0
		}
	}

	if r.State() == raft.Leader {
		l.Known = true
		return l
	}

	if at := r.LastContact(); !at.IsZero() {
		l.Known, l.Age = true, time.Since(at)
	}
	return l
}

// readIndex gives the commit index of the leader, and the term in which it serves.
func (n *Node) readIndex() (index, term uint64, err error) {
	term, ok := n.leader.serving()
	r := n.raft.Load()
	if !ok || r == nil {
		return 0, 0, errNotTaken
	}

	if index = r.CommitIndex(); index <= n.leader.barrier.Load() {
		// Entries up to the barrier are applied, and the barrier itself, like a
		// no-op, never reaches the state.
		index, _ = n.machine.Applied()
	}
	return index, term, nil
}

// askRecent in the body of MethodReadIndex asks for what a Recent read needs.
var askRecent = []byte{1}

// askLeader is one round on a follower.
func (n *Node) askLeader() (uint64, error) { return n.askIndex(nil) }

func (n *Node) askLeaderRecent() (uint64, error) { return n.askIndex(askRecent) }

func (n *Node) askIndex(req []byte) (uint64, error) {
	_, answer, err := n.callLeader(MethodReadIndex, req)
	if err != nil {
		return 0, err
	}

	if len(answer) != 8 {
		return 0, errs.New(errs.ProtocolViolation, "invalid response of %d bytes to a read index request", len(answer))
	}

	// After Seed all states are at index 0, whatever they hold. Only an applied entry shows that this one is the leader's.
	return max(binary.BigEndian.Uint64(answer), 1), nil
}

// serveReadIndex is MethodReadIndex on the leader.
func (n *Node) serveReadIndex(ctx context.Context, req, dst []byte) ([]byte, error) {
	if err := n.usable(); err != nil {
		return nil, err
	}

	if n.leader.current() != n.id {
		return nil, errs.New(errs.NoLeader, "node %s is not the leader", n.id)
	}

	c := replica.Linearizable
	if bytes.Equal(req, askRecent) {
		c = replica.Recent
	}

	index, err := n.leaderIndex(ctx, c)
	if errors.Is(err, errNotTaken) {
		return nil, errs.New(errs.NoLeader, "node %s is not ready to serve as the leader yet", n.id)
	}
	if err != nil {
		return nil, err
	}

	n.fsm.hints.release(index)
	return binary.BigEndian.AppendUint64(dst, index), nil
}

var _ = []wire.Unary{(*Node)(nil).serveConfirmTerm, (*Node)(nil).serveReadIndex, (*Node)(nil).serveForward}
