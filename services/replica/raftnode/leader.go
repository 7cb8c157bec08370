package raftnode

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/clock"
)

// leaderView tracks the leader as known to this node, and whether this node is ready to serve as the leader.
type leaderView struct {
	mu          sync.Mutex
	lastKnownID string
	term        uint64
	changed     chan struct{} // closed and replaced on every change
	ctx         context.Context
	cancel      context.CancelFunc // cancels calls to a superseded leader
	nodeCtx     context.Context
	currentID   atomic.Pointer[string]
	servingTerm atomic.Uint64 // term in which this node serves as leader, or 0
	barrier     atomic.Uint64 // index of that term's barrier; all earlier entries are applied
}

func newLeaderView(nodeCtx context.Context) *leaderView {
	v := &leaderView{changed: make(chan struct{}), nodeCtx: nodeCtx}
	v.ctx, v.cancel = context.WithCancel(nodeCtx)
	v.currentID.Store(new(string))
	return v
}

// supersededGrace lets a leader that has handed over respond to the writes in flight. Canceling them at
// once would make their outcome unknown.
const supersededGrace = 200 * time.Millisecond

// setLeader records the leader of term; id is empty if none is known. Calls to the previous leader are
// canceled only once a new one is known, because losing contact does not prove that it was replaced.
func (v *leaderView) setLeader(id string, term uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if *v.currentID.Load() == id && v.term == term {
		return
	}

	if id != "" && (id != v.lastKnownID || term != v.term) {
		time.AfterFunc(supersededGrace, v.cancel)
		v.ctx, v.cancel = context.WithCancel(v.nodeCtx)
		v.lastKnownID, v.term = id, term
	}

	v.currentID.Store(&id)
	v.notifyWatchers()
}

func (v *leaderView) notifyWatchers() {
	close(v.changed)
	v.changed = make(chan struct{})
}

// current returns the leader's ID, or "" if none is known.
func (v *leaderView) current() string { return *v.currentID.Load() }

// epoch returns the leader's ID and a context that is canceled soon after that leader is superseded.
func (v *leaderView) epoch() (string, context.Context) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return *v.currentID.Load(), v.ctx
}

// watch returns a channel that is closed at the next change.
func (v *leaderView) watch() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.changed
}

// serving reports whether this node is the leader with an up-to-date state, and in which term.
func (v *leaderView) serving() (uint64, bool) {
	t := v.servingTerm.Load()
	return t, t != 0
}

func (v *leaderView) setServing(term uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.servingTerm.Store(term)
	v.notifyWatchers()
}

// leaderPoll is how often raft is polled for the leader. Its observations are not enough, because raft
// drops those that it cannot deliver immediately.
const leaderPoll = 200 * time.Millisecond

// runLeaderObserver keeps n.leader up to date, and notices when the node falls behind.
func (n *Node) runLeaderObserver(r *raft.Raft, observations <-chan raft.Observation) {
	t := clock.System().NewTicker(leaderPoll)
	defer t.Stop()
	for {
		_, id := r.LeaderWithID()
		n.leader.setLeader(string(id), r.CurrentTerm())
		n.lag.check()

		select {
		case <-observations:
		case <-t.C():
		case <-n.ctx.Done():
			n.leader.setLeader("", r.CurrentTerm())
			return
		}
	}
}

// runLeadership starts and cancels lead as this node gains and loses leadership. It never blocks raft's
// notifications.
func (n *Node) runLeadership(r *raft.Raft, notify <-chan bool) {
	var (
		stop func()
		wg   sync.WaitGroup
	)
	end := func() {
		if stop != nil {
			stop()
			stop = nil
		}
	}

	defer wg.Wait()
	defer end()
	var leadMu clock.Mutex // serializes calls of lead

	for {
		select {
		case isLeader := <-notify:
			n.m.transitions.Inc()
			n.leader.setServing(0)
			n.queue.EndHolds()
			end()
			n.loops.Cancel()
			if !isLeader {
				continue
			}

			ctx, cancel := context.WithCancel(n.ctx)
			stop = cancel
			wg.Go(func() {
				leadMu.Lock()
				defer leadMu.Unlock()
				n.lead(ctx, r)
			})
		case <-n.ctx.Done():
			return
		}
	}
}

// lead commits a barrier to bring the state up to date, raises an old cluster version, marks the node as
// serving, and runs the leader loops until ctx ends.
func (n *Node) lead(ctx context.Context, r *raft.Raft) {
	term := r.CurrentTerm()
	for ctx.Err() == nil {
		began := time.Now()
		f := r.Barrier(n.cfg.ElectionTimeout)
		err := n.await(f)
		if err == nil {
			n.leader.barrier.Store(f.(raft.IndexFuture).Index())
			applied, _ := n.machine.Applied()
			n.lag.noteLeadership(confirmation{term: term, began: began}, applied)
			break
		}

		if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) || errors.Is(err, raft.ErrRaftShutdown) {
			return
		}
		n.log.Warn("the new leader could not commit its first entry yet", "error", err)
		sleep.On(ctx, n.clock, 20*time.Millisecond)
	}

	if n.clockKnown != nil {
		wake.Wait(ctx, n.clockKnown)
	}
	n.raiseToFloor(ctx, r)
	if ctx.Err() != nil || r.State() != raft.Leader || r.CurrentTerm() != term {
		return
	}

	n.log.Info("leading", "term", term)
	n.leader.setServing(term)
	if ctx.Err() != nil {
		// Leadership was lost meanwhile, and setServing above may have overwritten the reset by runLeadership.
		n.leader.servingTerm.CompareAndSwap(term, 0)
		return
	}

	n.loops.Begin(term)
	<-ctx.Done()
	n.loops.Cancel()

	// The node must not lead again until these loops have returned, however long that takes.
	_ = n.loops.End(context.Background(), n.log)
}
