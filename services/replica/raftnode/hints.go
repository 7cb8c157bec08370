package raftnode

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
)

// hints notifies followers of a commit when no further entry will do so. hashicorp/raft sends the commit
// index only with its next replication message, which in an idle cluster comes one commit timeout later.
// Until then, watches and linearizable reads on followers would wait.
//
// A hint is an AppendEntries request without entries that names the committed entry as the previous one.
// A follower that lacks the entry rejects it, and a follower that has it also has all earlier entries.
// The Raft protocol allows the leader to send such a request, so its safety proof still applies.
//
// A hint costs nearly as much as an entry. While entries follow each other closely, a hint is held for
// hintHold in case the next entry makes it unnecessary, unless a follower is waiting for it.
type hints struct {
	send    func(to raft.Server, h hint) (done bool)
	servers func() []raft.Server
	leads   func(term uint64) bool // reports whether this node is the leader of term
	self    raft.ServerID
	ctx     context.Context
	run     func(func())

	mu      sync.Mutex
	latest  hint
	sending map[raft.ServerID]bool

	lastCommitTime time.Time   // when announceCommit was last called
	streaming      bool        // the newest entry was proposed within hintHold of a commit
	held           hint        // the delayed hint; zero if there is none
	timer          *time.Timer // releases held
	awaited        uint64      // the highest index that a follower has waited for
}

// hint identifies a committed entry.
type hint struct{ index, term uint64 }

// A follower outside the majority may receive the entry a moment later, so a rejected hint is retried
// with exponential backoff. Newer hints do not reset the backoff of a lagging follower: each rejection
// costs it work and a log line, and raft sends it the commit index anyway.
const (
	minHintBackoff = 500 * time.Microsecond
	maxHintBackoff = time.Second
)

const hintHold = 2 * time.Millisecond

func newHints(ctx context.Context, run func(func()), self string) *hints {
	h := &hints{ctx: ctx, run: run, self: raft.ServerID(self), sending: map[raft.ServerID]bool{}}
	h.timer = time.AfterFunc(hintHold, func() { h.release(0) })
	h.timer.Stop()
	return h
}

// noteProposal drops the held hint, because the new entry carries the commit index.
func (h *hints) noteProposal() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.streaming = time.Since(h.lastCommitTime) < hintHold
	h.held = hint{}
	h.timer.Stop()
}

// stop stops the timer. It must be called after h.ctx is canceled, which guarantees that no goroutine
// is started once stop has returned.
func (h *hints) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.timer.Stop()
}

// release sends the held hint, if any. awaited is an index that a follower is waiting for, or 0. No hint
// is held again until that index has been announced.
func (h *hints) release(awaited uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.awaited = max(h.awaited, awaited)
	if h.held != (hint{}) {
		h.timer.Stop()
		h.broadcastLocked(h.held)
	}
}

// announceCommit notifies all followers of an entry that this node has committed as leader. It does not
// wait for them.
func (h *hints) announceCommit(index, term uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.lastCommitTime = time.Now()
	if h.streaming && h.awaited <= h.latest.index {
		h.held = hint{index, term}
		h.timer.Reset(hintHold)
		return
	}
	h.broadcastLocked(hint{index, term})
}

// broadcastLocked makes next the latest hint and starts a sending goroutine for each follower that has
// none. The caller holds h.mu.
func (h *hints) broadcastLocked(next hint) {
	h.latest, h.held = next, hint{}
	if h.ctx.Err() != nil {
		return
	}

	for _, s := range h.servers() {
		if s.ID == h.self || h.sending[s.ID] {
			continue
		}
		h.sending[s.ID] = true
		h.run(func() { h.sendUntilAccepted(s) })
	}
}

// sendUntilAccepted sends hints to one follower until the latest needs no retry, or the follower leaves
// the configuration. It also stops when leadership is lost, because a follower that kept hearing from a
// former leader would deny its vote to candidates.
func (h *hints) sendUntilAccepted(to raft.Server) {
	var last hint
	retry := backoff.Backoff{Min: minHintBackoff, Max: maxHintBackoff}
	for {
		h.mu.Lock()
		next := h.latest
		if next == last || h.ctx.Err() != nil || !h.leads(next.term) || !h.isServer(to) {
			delete(h.sending, to.ID)
			h.mu.Unlock()
			return
		}
		h.mu.Unlock()

		if h.send(to, next) {
			last = next
			retry.Reset()
			continue
		}

		sleep.For(h.ctx, retry.Next())
	}
}

func (h *hints) isServer(s raft.Server) bool {
	return slices.ContainsFunc(h.servers(), func(o raft.Server) bool { return o.ID == s.ID && o.Address == s.Address })
}

// leaderHeader is the RPC header that raft uses as the leader of a term. Hints reuse it.
type leaderHeader struct {
	term   uint64
	header raft.RPCHeader
}

// rememberHeader saves the header of one of raft's requests in each term.
func (t *transport) rememberHeader(req *raft.AppendEntriesRequest) {
	if s := t.leaderHeader.Load(); s == nil || s.term != req.Term {
		t.leaderHeader.Store(&leaderHeader{term: req.Term, header: req.RPCHeader})
	}
}

// sendHint sends h to one follower. It returns true if no retry is needed: the follower accepted the hint
// or is unreachable, or a new term has begun.
func (t *transport) sendHint(to raft.Server, h hint) bool {
	s := t.leaderHeader.Load()
	if s == nil || s.term != h.term {
		return true // a new term has begun
	}

	req := raft.AppendEntriesRequest{
		RPCHeader: s.header, Term: h.term,
		PrevLogEntry: h.index, PrevLogTerm: h.term, LeaderCommitIndex: h.index,
	}

	var resp raft.AppendEntriesResponse
	if err := t.NetworkTransport.AppendEntries(to.ID, to.Address, &req, &resp); err != nil {
		return true // unreachable; raft will catch it up
	}
	return resp.Success || resp.Term > h.term
}
