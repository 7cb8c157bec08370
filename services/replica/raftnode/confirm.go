package raftnode

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// confirmation records a round in which a majority confirmed that term is current.
type confirmation struct {
	term  uint64
	began time.Time // taken before any request was sent
}

// confirmLeadership runs one read round on the leader and returns the index that its reads must wait for.
// The index is taken after the batch of reads was closed and before the other voters are asked.
//
// It is the commit index, not the applied index: a follower may already have applied and served an entry
// that the leader has committed but not yet applied (Ongaro's dissertation, section 6.4).
func (n *Node) confirmLeadership() (uint64, error) {
	index, term, err := n.readIndex()
	if err != nil {
		return 0, err
	}

	start := time.Now()
	n.m.rounds.Inc()

	set := n.voterSet(term)
	need := len(set.ids)/2 + 1
	if set.self {
		need--
	}
	if need > 0 {
		if err := n.confirmWithQuorum(term, set.ids, need); err != nil {
			return 0, err
		}
	}

	if !n.leads(term) {
		return 0, errNotAccepted
	}
	n.confirmed.Store(&confirmation{term: term, began: start})
	n.m.roundTime.Observe(time.Since(start).Seconds())
	return index, nil
}

// confirmAsSoleVoter is the fast path of confirmLeadership for the only voter. No other leader can be
// elected without its vote, so no round is needed. ok is false on any other node.
func (n *Node) confirmAsSoleVoter() (index uint64, ok bool) {
	index, term, err := n.readIndex()
	if err != nil {
		return 0, false
	}
	return index, n.voterSet(term).sole() && n.leads(term)
}

// confirmWithCaller is the fast path of confirmLeadership for the reads of a follower that makes a
// majority together with this node. The follower took callerTerm after it closed its batch of reads, so
// its request is already the confirmation that a round would ask it for.
func (n *Node) confirmWithCaller(caller string, callerTerm uint64) (index uint64, ok bool) {
	index, term, err := n.readIndex()
	if err != nil || term != callerTerm {
		return 0, false
	}

	set := n.voterSet(term)
	isMajority := len(set.ids) <= 3 && set.self && caller != n.id && slices.Contains(set.ids, caller)
	return index, isMajority && n.leads(term)
}

// leads reports whether this node is currently the leader of term.
func (n *Node) leads(term uint64) bool {
	r := n.raft.Load()
	return r.State() == raft.Leader && r.CurrentTerm() == term
}

// voterSet is a cached list of the voters.
type voterSet struct {
	term, configChanges uint64 // the term and change count for which it is valid
	ids                 []string
	self                bool // this node is a voter
}

func (v *voterSet) sole() bool { return v.self && len(v.ids) == 1 }

// configChanges counts the membership changes requested on this node.
type configChanges struct {
	begun, ended atomic.Uint64

	mu      sync.Mutex
	stopped bool // no further change may begin
}

// begin counts a change and calls start, or returns false if the node is stopping. start runs under the
// lock, so that Shutdown cannot miss the goroutine that it starts.
func (c *configChanges) begin(start func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return false
	}

	c.begun.Add(1)
	start()
	return true
}

func (c *configChanges) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
}

// settled returns the number of finished changes, and whether none is in progress.
func (c *configChanges) settled() (uint64, bool) {
	n := c.ended.Load()
	return n, c.begun.Load() == n
}

// voterSet returns the voters of the latest configuration while this node is the leader of term. The
// result is cached, because asking raft costs more than the rest of a read. A leader's configuration
// changes only through changeConfiguration, which invalidates the cache.
func (n *Node) voterSet(term uint64) *voterSet {
	count, settled := n.configChanges.settled()
	if v := n.voterCache.Load(); settled && v != nil && v.term == term && v.configChanges == count {
		return v
	}

	v := &voterSet{term: term, configChanges: count}
	v.ids, v.self = n.voters()

	// Cache the result only if no change overlapped with reading it.
	if countAfter, settledAfter := n.configChanges.settled(); settled && settledAfter && countAfter == count && n.leads(term) {
		n.voterCache.Store(v)
	}
	return v
}

// voters returns the voters of the latest configuration, and whether this node is among them.
func (n *Node) voters() (ids []string, self bool) {
	for _, s := range n.Servers() {
		if s.Voter {
			ids = append(ids, s.ID)
			self = self || s.ID == n.id
		}
	}
	return ids, self
}

// confirmWithQuorum asks the other voters for their terms, and returns nil once need of them have confirmed term.
func (n *Node) confirmWithQuorum(term uint64, voters []string, need int) error {
	n.confirmers.mu.Lock()
	n.confirmers.round++
	round := n.confirmers.round

	votes := make(chan bool, len(voters))
	outstanding := 0
	for _, id := range voters {
		if id == n.id {
			continue
		}
		outstanding++

		c := n.confirmers.peers[id]
		if c == nil {
			c = &confirmer{wake: make(chan struct{}, 1)}
			n.confirmers.peers[id] = c
			n.helpers.Go(func() { n.runConfirmer(id, c) })
		}

		c.pending = &confirmRequest{round: round, term: term, votes: votes}
		wake.Notify(c.wake)
	}

	n.confirmers.mu.Unlock()
	timeout := time.NewTimer(n.cfg.ReadConfirmTimeout)
	defer timeout.Stop()

	for need > 0 {
		if outstanding < need {
			return errs.New(errs.NoLeader, "a majority did not confirm that node %s is the leader", n.id)
		}

		select {
		case confirmed := <-votes:
			outstanding--
			if confirmed {
				need--
			}
		case <-timeout.C:
			return errs.New(errs.NoLeader, "a majority did not confirm within %s that node %s is the leader", n.cfg.ReadConfirmTimeout, n.id)
		case <-n.stopping:
			return errStopping()
		}
	}
	return nil
}

// confirmers holds one confirmer for each peer. A peer has at most one call in flight, so calls do not
// pile up on a node that hangs. A slow peer skips to the newest round when its call returns.
type confirmers struct {
	mu    sync.Mutex
	round uint64
	peers map[string]*confirmer
}

// confirmer is the mailbox of the goroutine that calls one peer. The goroutine runs until the node stops.
type confirmer struct {
	wake    chan struct{}   // capacity 1
	pending *confirmRequest // nil if there is none; guarded by confirmers.mu
}

type confirmRequest struct {
	round, term uint64
	votes       chan<- bool
}

func (n *Node) runConfirmer(id string, c *confirmer) {
	for wake.Wait(n.ctx, c.wake) {
		n.confirmers.mu.Lock()
		req := c.pending
		c.pending = nil
		n.confirmers.mu.Unlock()

		if req != nil {
			req.votes <- n.confirmWithPeer(id, req.term) // buffered
		}
	}
}

func (n *Node) confirmWithPeer(id string, term uint64) bool {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.ReadConfirmTimeout)
	defer cancel()

	resp, err := n.peers.Call(ctx, id, MethodConfirmTerm, nil)
	if err != nil || len(resp) != 16 {
		return false
	}

	n.progress.Store(id, binary.BigEndian.Uint64(resp[8:]))
	return binary.BigEndian.Uint64(resp) == term
}

// serveConfirmTerm handles MethodConfirmTerm. It returns this node's persisted term and its applied index.
func (n *Node) serveConfirmTerm(_ context.Context, _, dst []byte) ([]byte, error) {
	r := n.raft.Load()
	if r == nil {
		return nil, errs.New(errs.Unavailable, "the node has not been started")
	}

	applied, _ := n.machine.Applied()
	dst = binary.BigEndian.AppendUint64(dst, r.CurrentTerm())
	return binary.BigEndian.AppendUint64(dst, applied), nil
}
