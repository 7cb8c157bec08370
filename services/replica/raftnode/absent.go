package raftnode

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// After each message that fails, raft pauses twice as long, up to ten seconds, and a follower that
// comes back has to wait for the end of the pause. Heartbeats have short pauses. So raft is told of a
// failure only when the follower answers a heartbeat again, and counts one for the whole absence.

const absencePoll = 50 * time.Millisecond

// absences knows which followers answer heartbeats.
type absences struct {
	followers sync.Map // raft.ServerID → *presence
	// isFollower tells whether this node still sends the log of a term to that one.
	isFollower func(id raft.ServerID, term uint64) bool
}

type presence struct {
	heartbeats atomic.Uint64 // that were answered
	// successor: leadership is being handed to it. raft takes no writes until it has heard how that went.
	successor atomic.Bool
}

func (a *absences) of(id raft.ServerID) *presence {
	p, ok := a.followers.Load(id)
	if !ok {
		p, _ = a.followers.LoadOrStore(id, &presence{})
	}
	return p.(*presence)
}

func (a *absences) noteHeartbeat(id raft.ServerID) {
	p := a.of(id)
	p.heartbeats.Add(1)
	p.successor.Store(false)
}

// awaitReturn waits until a follower answers a heartbeat, or raft has to go on without it.
func (a *absences) awaitReturn(id raft.ServerID, term uint64) {
	p := a.of(id)
	seen := p.heartbeats.Load()
	for p.heartbeats.Load() == seen && !p.successor.Load() && a.isFollower(id, term) {
		<-time.After(absencePoll)
	}
}

func (n *Node) isFollower(id raft.ServerID, term uint64) bool {
	isMember := func(s Server) bool { return s.ID == string(id) }
	return slices.ContainsFunc(n.Servers(), isMember) && n.leads(term)
}

// beginTransfer has raft hand leadership to a voter.
func (n *Node) beginTransfer(r *raft.Raft, id, addr string) raft.Future {
	n.absences.of(raft.ServerID(id)).successor.Store(true)
	return r.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(addr))
}
