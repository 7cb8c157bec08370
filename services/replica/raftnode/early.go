package raftnode

import (
	"sync"

	"github.com/hashicorp/raft"
)

// earlySends lets the leader write an entry to its disk in parallel with the followers (Ongaro's
// dissertation, section 10.2.1). hashicorp/raft replicates only after its own write. So the log store
// sends the request that raft is about to make, and the transport later returns that request's response
// to raft.
//
// raft still counts its own copy, and asks for the response, only after its sync, so the condition for a
// commit is unchanged. If the leader's write fails, followers may have the entry and the outcome is
// unknown, as for any write that fails partway.
type earlySends struct {
	// send and run must be set before start is called. run starts a goroutine.
	send func(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error
	run  func(func())

	mu        sync.Mutex
	followers map[raft.ServerID]*follower
}

func newEarlySends() *earlySends { return &earlySends{followers: map[raft.ServerID]*follower{}} }

// follower describes a follower that accepted raft's last request and has no other request from raft in flight.
type follower struct {
	raft.Server
	header raft.RPCHeader
	last   entryID    // the last entry that it accepted
	early  *earlySend // nil if nothing was sent early
}

// earlySend is a request that was sent ahead of raft. resp and err are valid once done is closed.
type earlySend struct {
	req  raft.AppendEntriesRequest
	resp raft.AppendEntriesResponse
	err  error
	done chan struct{}
}

// start sends a new entry to each idle follower that accepted the previous entry from this node in the
// same term. The caller must have checked that the previous entry is committed.
func (e *earlySends) start(entry *raft.Log) {
	e.mu.Lock()
	defer e.mu.Unlock()

	prev := entryID{entry.Index - 1, entry.Term}
	for _, f := range e.followers {
		if f.last != prev || f.early != nil {
			continue
		}

		s := &earlySend{done: make(chan struct{}), req: raft.AppendEntriesRequest{
			RPCHeader: f.header, Term: entry.Term, Entries: []*raft.Log{entry},
			PrevLogEntry: prev.index, PrevLogTerm: prev.term, LeaderCommitIndex: prev.index,
		}}
		f.early = s
		e.run(func() {
			defer close(s.done)
			s.err = e.send(f.ID, f.Address, &s.req, &s.resp)
		})
	}
}

// takeResponse waits for an early send that matches the first entry of req, and reports whether the
// follower accepted it. If so, it fills in resp and truncates req to that entry; raft sends the rest in
// its next request.
func (e *earlySends) takeResponse(id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	e.mu.Lock()
	f := e.followers[id]
	delete(e.followers, id) // noteAccepted adds it again
	e.mu.Unlock()
	if f == nil || f.early == nil {
		return false
	}

	s := f.early
	if len(req.Entries) == 0 || req.Term != s.req.Term || req.PrevLogEntry != s.req.PrevLogEntry ||
		req.LeaderCommitIndex != s.req.LeaderCommitIndex {
		return false
	}
	if <-s.done; s.err != nil || !s.resp.Success {
		return false
	}

	req.Entries, *resp = req.Entries[:1], s.resp
	return true
}

// noteAccepted records that a follower accepted req, which makes it eligible for the next early send.
func (e *earlySends) noteAccepted(to raft.Server, req *raft.AppendEntriesRequest) {
	last := entryID{req.PrevLogEntry, req.PrevLogTerm}
	if n := len(req.Entries); n > 0 {
		last = entryID{req.Entries[n-1].Index, req.Entries[n-1].Term}
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	e.followers[to.ID] = &follower{Server: to, header: req.RPCHeader, last: last}
}
