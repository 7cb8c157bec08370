package raftnode

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/wake"
)

// pipelines replicates ahead of hashicorp/raft, which sends an entry only after the leader's sync and
// after the follower's previous response. Here an entry leaves when the leader begins to write it
// (Ongaro's dissertation, sections 10.2.1 and 10.2.2). When raft later makes its own request, the
// transport responds with what the follower has acknowledged.
//
// raft still counts its own copy, and asks for the followers', only after its sync, so the condition for
// a commit is unchanged. If the leader's write fails, followers may have the entry and the outcome is
// unknown, as for any write that fails partway.
//
// raft also sends the commit index only with its next request, which in an idle cluster comes one commit
// timeout later. A pipeline sends a hint instead: a request without entries. raft repeats its request for as
// long as the cluster is idle. Once the follower knows the commit index, the heartbeats stand in for it.
type pipelines struct {
	node    *Node // if nil, no pipeline is opened
	connect func(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error)
	writing atomic.Pointer[[]*raft.Log] // the latest write to the log, which may be unfinished

	mu         sync.Mutex
	open       map[raft.ServerID]*pipeline
	commit     uint64
	commitTime time.Time
	streaming  bool        // the latest write began within hintHold of a commit
	writeTime  time.Time   // when the latest write began
	hintTimer  *time.Timer // sends the hints that were held
}

// A hint costs half as much as an entry. While entries follow each other closely, it is held for hintHold
// in case the next entry makes it unnecessary, unless the follower is waiting for it.
const hintHold = 2 * time.Millisecond

func newPipelines(t *raft.NetworkTransport) *pipelines {
	s := &pipelines{connect: t.AppendEntriesPipeline, open: map[raft.ServerID]*pipeline{}}
	s.hintTimer = time.AfterFunc(hintHold, s.sendHeldHints)
	s.hintTimer.Stop()
	return s
}

// get returns the pipeline to a follower, or nil.
func (s *pipelines) get(id raft.ServerID) *pipeline {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[id]
}

// start opens a pipeline to a follower that has accepted req, once its log has reached the current term.
func (s *pipelines) start(to raft.Server, req *raft.AppendEntriesRequest) {
	last := lastEntry(req)
	if s.node == nil || s.node.ctx.Err() != nil || s.node.raft.Load() == nil || last.term != req.Term {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.open[to.ID]; p != nil && p.ctx.Err() == nil {
		p.noteAccepted(req)
		return
	}

	p := &pipeline{
		set: s, to: to, header: req.RPCHeader, term: req.Term,
		sendable: make(chan struct{}, 1), progress: make(chan struct{}, 1), contact: make(chan struct{}, 1),
		sent: last.index, sentCommit: min(req.LeaderCommitIndex, last.index), hintUpTo: s.commit,
	}
	p.ctx, p.close = context.WithCancel(s.node.ctx)
	p.stored.Store(last.index)
	p.window.Store(minWindow)
	p.noteAccepted(req)
	s.open[to.ID] = p
	s.node.helpers.Go(p.run)
}

// stop closes the pipeline to a follower, if there is one.
func (s *pipelines) stop(id raft.ServerID) {
	if p := s.get(id); p != nil {
		p.close()
	}
}

func (s *pipelines) remove(p *pipeline) {
	p.close()

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[p.to.ID] == p {
		delete(s.open, p.to.ID)
	}
}

// respond waits until the pipeline has delivered the first entry of req. It then fills in resp and
// truncates req to the delivered entries. If it returns false, the caller must send req itself.
func (s *pipelines) respond(to raft.Server, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	p := s.get(to.ID)
	if p == nil {
		return false
	}
	if p.to != to || p.term != req.Term {
		p.close()
	}
	if len(req.Entries) == 0 {
		ok := p.standInFor(req)
		if ok {
			*resp = raft.AppendEntriesResponse{Term: req.Term, LastLog: req.PrevLogEntry, Success: true}
		}
		return ok
	}

	stored, ok := p.awaitStored(req.Entries[0].Index)
	if ok {
		req.Entries = req.Entries[:min(uint64(len(req.Entries)), stored-req.PrevLogEntry)]
		*resp = raft.AppendEntriesResponse{Term: req.Term, LastLog: stored, Success: true}
	}
	return ok
}

// expectCommit has commits sent to a follower at once, until done is called. It must learn of one before it can
// respond to the command that it has forwarded.
func (s *pipelines) expectCommit(id raft.ServerID) (done func()) {
	p := s.get(id)
	if p == nil {
		return func() {}
	}
	p.forwarded.Add(1)
	return func() { p.forwarded.Add(-1) }
}

// noteContact records that a follower has accepted a heartbeat of term.
func (s *pipelines) noteContact(id raft.ServerID, term uint64) {
	if p := s.get(id); p != nil && p.term == term {
		wake.Notify(p.contact)
	}
}

// noteRoundTrip adapts a follower's window to the duration of a heartbeat. A heartbeat also waits for the
// follower's sync, and a slow disk needs fewer requests, not more. So the shortest one counts while it is busy.
func (s *pipelines) noteRoundTrip(id raft.ServerID, d time.Duration) {
	p := s.get(id)
	if p == nil {
		return
	}

	window := min(minWindow+int64(d/roundTripPerSlot), maxWindow)
	if !p.measured.Swap(true) || p.inflight.Load() == 0 || window < p.window.Load() {
		p.window.Store(window)
	}
}

// noteWrite sends entries that this node is about to write to its log.
func (s *pipelines) noteWrite(logs []*raft.Log) {
	s.writing.Store(&logs)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeTime = time.Now()
	s.streaming = s.writeTime.Sub(s.commitTime) < hintHold
	for _, p := range s.open {
		wake.Notify(p.sendable)
	}
}

// isIdle reports whether this node has not written to its log for idleAfter.
func (s *pipelines) isIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.writeTime) >= idleAfter
}

// lastIndex returns the index at which the log ends after the latest write. A leader has always written.
func (s *pipelines) lastIndex() uint64 {
	writing := *s.writing.Load()
	return writing[len(writing)-1].Index
}

// entriesAfter returns as many of the entries after index as fit into one request.
func (s *pipelines) entriesAfter(index uint64) ([]*raft.Log, error) {
	writing := *s.writing.Load()
	last := min(writing[len(writing)-1].Index, index+uint64(s.node.cfg.MaxAppendEntries))

	var entries []*raft.Log
	var bytes int64
	for i := index + 1; i <= last; i++ {
		entry := new(raft.Log)
		if first := writing[0].Index; i >= first {
			*entry = *writing[i-first]
		} else if err := s.node.logs.GetLog(i, entry); err != nil {
			return nil, err
		}

		if bytes += int64(len(entry.Data)); bytes > s.node.cfg.MaxAppendBytes && len(entries) > 0 {
			break
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

// noteCommit sends or holds the hints for a committed index.
func (s *pipelines) noteCommit(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.commit, s.commitTime = index, time.Now()

	held := false
	for _, p := range s.open {
		if s.streaming && p.forwarded.Load() == 0 {
			held = true
		} else {
			p.hint(index)
		}
	}
	if held {
		s.hintTimer.Reset(hintHold)
	}
}

func (s *pipelines) sendHeldHints() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.open {
		p.hint(s.commit)
	}
}
