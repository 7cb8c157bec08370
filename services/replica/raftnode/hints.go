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

// hints tell followers at once that an entry has been committed, when no further entry
// would tell them: raft tells them with its next message, which
// on a quiet cluster is one commit timeout later, and until then watches on
// followers are silent and linearizable reads wait.
//
// A hint is a message of Raft without entries: it names the committed entry as the
// one before, so a follower that does not have it refuses, and one that has it also
// has everything before. The leader of that term could have sent it at that time,
// so nothing new has to be proved.
//
// A hint costs nearly as much as an entry. So while entries follow each other closely, it is held
// back for hintHold in case the next one makes it needless, unless a follower waits for it.
type hints struct {
	send    func(to raft.Server, h hint) (taken bool)
	servers func() []raft.Server
	leads   func(term uint64) bool // whether this node does
	self    raft.ServerID
	life    context.Context
	run     func(func())

	mu     sync.Mutex
	latest hint
	busy   map[raft.ServerID]bool

	committed time.Time   // when announceCommit was last called
	streaming bool        // the newest entry was proposed within hintHold of that
	held      hint        // zero for none
	timer     *time.Timer // releases held
	awaited   uint64      // the highest index that a follower has waited for
}

// hint is a committed entry.
type hint struct{ index, term uint64 }

// A follower outside the majority may get the entry a moment later, so it is told
// again, after pauses that double. One that lags keeps the long pause over newer
// hints: each that it refuses is work and a line in its log, and raft repeats what it
// needs to know anyway.
const (
	hintPause    = 500 * time.Microsecond
	maxHintPause = time.Second
)

const hintHold = 2 * time.Millisecond

func newHints(life context.Context, run func(func()), self string) *hints {
	h := &hints{life: life, run: run, self: raft.ServerID(self), busy: map[raft.ServerID]bool{}}
	h.timer = time.AfterFunc(hintHold, func() { h.release(0) })
	h.timer.Stop()
	return h
}

// noteProposal drops the hint that is held: the new entry carries the commit index.
func (h *hints) noteProposal() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.streaming = time.Since(h.committed) < hintHold
	h.held = hint{}
	h.timer.Stop()
}

// stop is called after life has ended. No goroutine is started once it has returned.
func (h *hints) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.timer.Stop()
}

// release sends the hint that is held, and keeps hints from being held until one covers the index
// that a follower waits for.
func (h *hints) release(awaited uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.awaited = max(h.awaited, awaited)
	if h.held != (hint{}) {
		h.timer.Stop()
		h.sendToAll(h.held)
	}
}

// announceCommit tells all followers of an entry that this node has committed as leader. It
// does not wait for them.
func (h *hints) announceCommit(index, term uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.committed = time.Now()
	if h.streaming && h.awaited <= h.latest.index {
		h.held = hint{index, term}
		h.timer.Reset(hintHold)
		return
	}
	h.sendToAll(hint{index, term})
}

// sendToAll is called with the lock held.
func (h *hints) sendToAll(next hint) {
	h.latest, h.held = next, hint{}
	if h.life.Err() != nil {
		return
	}

	for _, s := range h.servers() {
		if s.ID == h.self || h.busy[s.ID] {
			continue
		}
		h.busy[s.ID] = true
		h.run(func() { h.sendUntilTaken(s) })
	}
}

// sendUntilTaken sends the newest hint until there is no newer one. It ends with the
// leadership: a follower that heard of a former leader again would refuse its vote to
// others. It also ends when the follower leaves the configuration.
func (h *hints) sendUntilTaken(to raft.Server) {
	var last hint
	retry := backoff.Backoff{Min: hintPause, Max: maxHintPause}
	for {
		h.mu.Lock()
		next := h.latest
		if next == last || h.life.Err() != nil || !h.leads(next.term) || !h.isServer(to) {
			delete(h.busy, to.ID)
			h.mu.Unlock()
			return
		}
		h.mu.Unlock()

		if h.send(to, next) {
			last = next
			retry.Reset()
			continue
		}

		sleep.For(h.life, retry.Next())
	}
}

func (h *hints) isServer(s raft.Server) bool {
	return slices.ContainsFunc(h.servers(), func(o raft.Server) bool { return o.ID == s.ID && o.Address == s.Address })
}

// sender is how the leader of a term presents itself, taken from raft's own messages.
type sender struct {
	term   uint64
	header raft.RPCHeader
}

// rememberHeader notes the sender of a message of raft.
func (t *transport) rememberHeader(req *raft.AppendEntriesRequest) {
	if s := t.sender.Load(); s == nil || s.term != req.Term {
		t.sender.Store(&sender{term: req.Term, header: req.RPCHeader})
	}
}

// sendHint sends h to one follower. It tells whether that is done: the follower has taken it,
// or is away, or another term has begun.
func (t *transport) sendHint(to raft.Server, h hint) bool {
	s := t.sender.Load()
	if s == nil || s.term != h.term {
		return true // another term has begun: nothing more to say
	}

	req := raft.AppendEntriesRequest{
		RPCHeader: s.header, Term: h.term,
		PrevLogEntry: h.index, PrevLogTerm: h.term, LeaderCommitIndex: h.index,
	}

	var resp raft.AppendEntriesResponse
	if err := t.NetworkTransport.AppendEntries(to.ID, to.Address, &req, &resp); err != nil {
		return true // it is away; raft looks after it
	}
	return resp.Success || resp.Term > h.term
}
