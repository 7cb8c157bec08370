package raftnode

import (
	"time"

	"github.com/hashicorp/raft"
)

// A follower whose disk is full rejects entries. hashicorp/raft treats that as a log mismatch: it goes
// back one entry at a time, with a backoff that grows to ten seconds and delays recovery once space is
// freed. Instead, the transport resends the same request a few times a second until it is accepted or the
// term ends, while raft waits for the response. Heartbeats are separate requests and continue.

const resendInterval = 200 * time.Millisecond

// isStoreFailure reports whether the follower rejected req because it could not store the entries. A log
// mismatch sets NoRetryBackoff in the response.
func isStoreFailure(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	return len(req.Entries) > 0 && !resp.Success && !resp.NoRetryBackoff && resp.Term == req.Term
}

// maxResendsBeforeBacktrack is the number of resends (five seconds' worth) after which raft may go back
// one entry, once per term. A follower with placeholders in its log (see placeholders.go) rejects
// requests just as one with a full disk does, and accepts entries only together with the missing ones.
const maxResendsBeforeBacktrack = 25

// sendUntilStored sends req, and resends it while the follower fails to store the entries.
func (t *transport) sendUntilStored(
	id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	for attempts := 1; ; attempts++ {
		err := t.NetworkTransport.AppendEntries(id, target, req, resp)
		if err != nil || !isStoreFailure(req, resp) || t.waitToResend == nil {
			return err
		}

		if attempts > maxResendsBeforeBacktrack && t.allowBacktrack(id, req.Term) {
			resp.NoRetryBackoff = true
			return nil
		}

		if !t.waitToResend(req.Term) {
			return nil
		}
		*resp = raft.AppendEntriesResponse{}
	}
}

// allowBacktrack reports whether raft may go back one entry for the follower. It returns true once per term.
func (t *transport) allowBacktrack(id raft.ServerID, term uint64) bool {
	last, _ := t.backtracked.Swap(id, term)
	return last != term
}

// waitToResend sleeps for resendInterval and reports whether this node is still running and the leader of term.
func (n *Node) waitToResend(term uint64) bool {
	t := n.clock.NewTimer(resendInterval)
	defer t.Stop()
	select {
	case <-t.C():
	case <-n.ctx.Done():
		return false
	case <-n.stopping:
		return false
	}

	r := n.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}
