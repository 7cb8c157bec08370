package raftnode

import (
	"context"

	"github.com/hashicorp/raft"
)

// The only voter of a cluster starts an election immediately. Waiting for the heartbeat timeout would be
// most of a single node's startup time. hashicorp/raft has no API for this, so the node sends itself
// TimeoutNow, the message that a leader uses to transfer leadership.

// isSoleVoter reports whether id is the only voter in c.
func isSoleVoter(c raft.Configuration, id raft.ServerID) bool {
	votes := false
	for _, s := range c.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if s.ID != id {
			return false
		}
		votes = true
	}

	return votes
}

// mayBeSoleVoter estimates, before raft starts, whether this node is the only voter. It uses the
// configuration in the state, which lacks any changes that are still to be replayed from the log.
func (n *Node) mayBeSoleVoter() bool {
	if n.bootstrappedAlone {
		return true
	}

	_, encoded := n.machine.Configuration()
	return len(encoded) > 0 && isSoleVoter(raft.DecodeConfiguration(encoded), raft.ServerID(n.id))
}

// enableLoopback routes incoming RPCs through t.inbox, so that the node can inject its own. This costs
// one more goroutine switch for each incoming RPC.
func (t *transport) enableLoopback(ctx context.Context, start func(func())) {
	t.inbox = make(chan raft.RPC)
	start(func() {
		in := t.NetworkTransport.Consumer()
		for {
			select {
			case rpc := <-in:
				select {
				case t.inbox <- rpc:
				case <-ctx.Done():
					return
				}
			case <-ctx.Done():
				return
			}
		}
	})
}

// Consumer implements raft.Transport. It returns the channel of incoming RPCs.
func (t *transport) Consumer() <-chan raft.RPC {
	if t.inbox != nil {
		return t.inbox
	}
	return t.NetworkTransport.Consumer()
}

// campaignIfSoleVoter starts an election if this node is the only voter. It checks raft's configuration,
// which comes from the log and so includes a voter that was added just before the last shutdown.
func (n *Node) campaignIfSoleVoter(r *raft.Raft, t *transport) {
	f := r.GetConfiguration()
	if f.Error() != nil || r.State() != raft.Follower || !isSoleVoter(f.Configuration(), raft.ServerID(n.id)) {
		return
	}

	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.id), Addr: []byte(n.addr)}
	select {
	case t.inbox <- raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: header}, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-n.ctx.Done():
	}
}
