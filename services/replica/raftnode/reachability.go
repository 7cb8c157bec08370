package raftnode

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft doubles its backoff after each failed replication message, up to ten seconds, and a
// follower that comes back must wait for the backoff to end. Heartbeats are retried much sooner. The
// transport therefore withholds a failure from raft until the follower responds to a heartbeat again, so
// that a whole outage counts as one failure.

const reachabilityPoll = 50 * time.Millisecond

// reachability tracks which followers respond to heartbeats.
type reachability struct {
	followers sync.Map // raft.ServerID → *followerStatus
	// isFollower reports whether this node still replicates to id as the leader of term.
	isFollower func(id raft.ServerID, term uint64) bool
}

type followerStatus struct {
	heartbeats atomic.Uint64 // number of heartbeat responses
	failedIn   atomic.Uint64 // the term in which a message has failed since the last of them, or 0
	// transferTarget is set when a leadership transfer to this follower begins. Its failures must not be
	// withheld then, because raft accepts no writes until the transfer ends.
	transferTarget atomic.Bool
}

func (r *reachability) status(id raft.ServerID) *followerStatus {
	p, ok := r.followers.Load(id)
	if !ok {
		p, _ = r.followers.LoadOrStore(id, &followerStatus{})
	}
	return p.(*followerStatus)
}

func (r *reachability) noteHeartbeat(id raft.ServerID) {
	p := r.status(id)
	p.heartbeats.Add(1)
	p.failedIn.Store(0)
	p.transferTarget.Store(false)
}

func (r *reachability) noteFailure(id raft.ServerID, term uint64) { r.status(id).failedIn.Store(term) }

// IsUnreachable reports whether this node leads, and its last message to a follower has failed. It knows of a
// process that has died at once, but of a machine that has only when a message times out.
func (n *Node) IsUnreachable(id string) bool {
	term, leads := n.leader.serving()
	return leads && n.reachability.status(raft.ServerID(id)).failedIn.Load() == term
}

// waitUntilReachable blocks until the follower responds to a heartbeat, becomes the target of a
// leadership transfer, or is no longer this node's follower in term.
func (r *reachability) waitUntilReachable(id raft.ServerID, term uint64) {
	p := r.status(id)
	seen := p.heartbeats.Load()
	for p.heartbeats.Load() == seen && !p.transferTarget.Load() && r.isFollower(id, term) {
		<-time.After(reachabilityPoll)
	}
}

func (n *Node) isFollower(id raft.ServerID, term uint64) bool {
	isMember := func(s Server) bool { return s.ID == string(id) }
	return slices.ContainsFunc(n.Servers(), isMember) && n.leads(term)
}

// beginTransfer starts a leadership transfer to the given voter.
func (n *Node) beginTransfer(r *raft.Raft, id, addr string) raft.Future {
	n.reachability.status(raft.ServerID(id)).transferTarget.Store(true)
	return r.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(addr))
}
