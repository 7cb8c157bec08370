package raftnode

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/wake"
)

// A follower syncs once for each request, so the number of unanswered requests with entries is limited,
// and further entries share the next one. The window grows with the round trip to the follower.
const (
	minWindow        = 2
	maxWindow        = 64
	roundTripPerSlot = 2 * time.Millisecond
)

const (
	// A follower forgets the commit index when it restarts. A failed heartbeat usually shows that, and
	// closes the pipeline. Otherwise the follower learns the index again after maxKnownCommitAge.
	maxKnownCommitAge = 3 * time.Second
	// maxContactWait is longer than the usual time between two heartbeats.
	maxContactWait = turnInterval * 5 / 4
)

// pipeline streams the entries and commits of one term to one follower, in order and on one connection.
// It handles only success: after any failure it closes, and raft's own requests repair the follower's log.
type pipeline struct {
	set    *pipelines
	to     raft.Server
	header raft.RPCHeader
	term   uint64

	ctx      context.Context // ends when the pipeline closes
	close    context.CancelFunc
	sendable chan struct{} // wakes the sender
	progress chan struct{} // wakes awaitStored
	contact  chan struct{} // wakes awaitContact

	stored    atomic.Uint64 // the last index that the follower has acknowledged
	inflight  atomic.Int64  // unanswered requests with entries
	window    atomic.Int64
	measured  atomic.Bool  // a heartbeat has set window
	forwarded atomic.Int64 // batches from the follower that wait for their commit

	mu         sync.Mutex
	sent       uint64 // the last index sent
	sentCommit uint64
	hintUpTo   uint64 // commits up to this index are sent even without entries

	knownCommit uint64    // the commit index that the follower has acknowledged
	knownSince  time.Time // when it last did
	idleSince   time.Time // when it last accepted entries, or else when the pipeline opened
}

// run sends requests until the pipeline closes.
func (p *pipeline) run() {
	defer p.set.remove(p)
	conn, err := p.set.connect(p.to.ID, p.to.Address)
	if err != nil {
		return
	}
	p.set.node.helpers.Go(func() { p.receive(conn) })

	for p.ctx.Err() == nil {
		req, ok := p.nextRequest()
		if !ok {
			return
		}

		if req == nil {
			wake.Wait(p.ctx, p.sendable)
		} else if _, err := conn.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
			return
		}
	}
}

// nextRequest returns the request that is due, or nil. ok is false if the pipeline must close.
func (p *pipeline) nextRequest() (req *raft.AppendEntriesRequest, ok bool) {
	var entries []*raft.Log
	if p.inflight.Load() < p.window.Load() {
		var err error
		if entries, err = p.set.entriesAfter(p.sent); err != nil { // only this goroutine changes sent
			return nil, false
		}
	}

	// The term is checked last, which proves that the entries and the commit index belong to it.
	last := p.sent + uint64(len(entries))
	commit := min(p.set.node.raft.Load().CommitIndex(), last)
	if !p.set.node.isFollower(p.to.ID, p.term) {
		return nil, false
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if len(entries) > 0 {
		p.inflight.Add(1)
	} else if min(p.hintUpTo, commit) <= p.sentCommit {
		return nil, true
	}

	req = &raft.AppendEntriesRequest{
		RPCHeader: p.header, Term: p.term, PrevLogEntry: p.sent, PrevLogTerm: p.term, Entries: entries, LeaderCommitIndex: commit,
	}
	p.sent, p.sentCommit = last, commit
	return req, true
}

// receive reads responses until the pipeline closes. It then closes conn, which releases a blocked sender.
func (p *pipeline) receive(conn raft.AppendPipeline) {
	defer conn.Close()
	defer p.close()
	for {
		var f raft.AppendFuture
		select {
		case f = <-conn.Consumer():
		case <-p.ctx.Done():
			return
		}
		if f.Error() != nil || !f.Response().Success || f.Response().Term != p.term {
			return
		}
		p.noteAccepted(f.Request())
		if len(f.Request().Entries) == 0 {
			continue
		}

		stored := lastEntry(f.Request()).index
		p.stored.Store(stored)
		p.inflight.Add(-1)
		if stored < p.set.lastIndex() {
			wake.Notify(p.sendable)
		}
		wake.Notify(p.progress)
		wake.Notify(p.contact)
	}
}

// noteAccepted records that the follower has accepted req, and so knows its commit index.
func (p *pipeline) noteAccepted(req *raft.AppendEntriesRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.knownCommit = max(p.knownCommit, req.LeaderCommitIndex)
	p.knownSince = time.Now()
	if len(req.Entries) > 0 || p.idleSince.IsZero() {
		p.idleSince = p.knownSince
	}
}

// isRedundant reports whether a request without entries would tell an idle follower nothing new. Soon after
// entries, a transfer of the leadership may be waiting for its response.
func (p *pipeline) isRedundant(req *raft.AppendEntriesRequest) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	isIdle := req.PrevLogEntry == p.stored.Load() && time.Since(p.idleSince) >= idleAfter
	return isIdle && req.LeaderCommitIndex <= p.knownCommit && time.Since(p.knownSince) < maxKnownCommitAge
}

// standInFor reports whether a request without entries need not be sent. It holds the request while it is
// redundant, or raft would repeat it. It returns true only at a response of the follower to a heartbeat or to
// entries, because raft takes that for contact and extends its lease. Only raft's goroutine for this follower calls it.
func (p *pipeline) standInFor(req *raft.AppendEntriesRequest) bool {
	select {
	case <-p.contact: // an earlier response
	default:
	}
	if !p.isRedundant(req) {
		return false
	}

	for p.awaitContact() {
		if !p.isRedundant(req) || !p.set.node.isFollower(p.to.ID, p.term) {
			return true
		}
	}
	return false
}

func (p *pipeline) awaitContact() bool {
	timeout := time.NewTimer(maxContactWait)
	defer timeout.Stop()
	select {
	case <-p.contact:
		return true
	case <-timeout.C:
		return false
	case <-p.ctx.Done():
		return false
	}
}

// hint tells the follower that index is committed, unless a request has already done so.
func (p *pipeline) hint(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hintUpTo = max(p.hintUpTo, index)
	if index > p.sentCommit {
		wake.Notify(p.sendable)
	}
}

// awaitStored waits until the follower has stored index, and returns the last index that it has stored.
// ok is false if the pipeline closed first. Only raft's goroutine for this follower calls it.
func (p *pipeline) awaitStored(index uint64) (stored uint64, ok bool) {
	for p.ctx.Err() == nil {
		if stored := p.stored.Load(); stored >= index {
			return stored, true
		}
		wake.Wait(p.ctx, p.progress)
	}
	return 0, false
}

// lastEntry returns the entry up to which a follower that accepts req has the leader's log.
func lastEntry(req *raft.AppendEntriesRequest) entryID {
	if n := len(req.Entries); n > 0 {
		return entryID{req.Entries[n-1].Index, req.Entries[n-1].Term}
	}
	return entryID{req.PrevLogEntry, req.PrevLogTerm}
}
