package raftnode

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/services/errs"
)

// Servers returns the latest Raft configuration known to this node.
func (n *Node) Servers() []Server {
	r := n.raft.Load()
	if r == nil {
		return nil
	}

	f := r.GetConfiguration()
	if f.Error() != nil {
		return nil
	}

	list := f.Configuration().Servers
	out := make([]Server, 0, len(list))
	for _, s := range list {
		out = append(out, Server{ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return out
}

func (n *Node) isReplica(id string) bool { return n.replicas != nil && n.replicas(id) }

// AddNonvoter adds a node that replicates the log without voting, or changes a member's address. Like
// Promote and Remove, it returns when the change is committed, and fails with no_leader on a follower.
func (n *Node) AddNonvoter(ctx context.Context, id, addr string) error {
	return n.changeConfiguration(ctx, func(r *raft.Raft, timeout time.Duration) raft.Future {
		return r.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, timeout)
	})
}

// Promote makes a member a voter.
func (n *Node) Promote(ctx context.Context, id string) error {
	for _, s := range n.Servers() {
		if s.ID == id {
			return n.changeConfiguration(ctx, func(r *raft.Raft, timeout time.Duration) raft.Future {
				return r.AddVoter(raft.ServerID(id), raft.ServerAddress(s.Addr), 0, timeout)
			})
		}
	}
	return errs.New(errs.NotFound, "node %s is not in the Raft configuration", id)
}

// Remove removes a node from the configuration. Removing an unknown node is not an error.
func (n *Node) Remove(ctx context.Context, id string) error {
	return n.changeConfiguration(ctx, func(r *raft.Raft, timeout time.Duration) raft.Future {
		return r.RemoveServer(raft.ServerID(id), 0, timeout)
	})
}

// changeConfiguration runs a membership change and waits for it to commit. Every change must go through
// it, so that the cache of voterSet is invalidated.
func (n *Node) changeConfiguration(ctx context.Context, do func(*raft.Raft, time.Duration) raft.Future) error {
	if err := n.checkRunning(); err != nil {
		return err
	}

	r := n.raft.Load()
	if r == nil {
		return errs.New(errs.Unavailable, "the node has not been started").Wrap(errNoRaft)
	}

	timeout := n.cfg.LeaderPatience
	if at, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(at), time.Millisecond)
	}

	done := make(chan error, 1)
	begun := n.configChanges.begin(func() {
		n.helpers.Go(func() {
			defer n.configChanges.ended.Add(1)
			done <- n.await(do(r, timeout))
		})
	})
	if !begun {
		return errStopping()
	}

	select {
	case err := <-done:
		return n.changeError(err)
	case <-ctx.Done():
		return errs.New(errs.OutcomeUnknown, "the membership change was not committed in time; it may still be committed").Wrap(ctx.Err())
	}
}

func (n *Node) changeError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return errs.New(errs.NoLeader, "node %s is not the leader", n.id)
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return errs.New(errs.Unavailable, "another membership change or leadership transfer is in progress").Wrap(err)
	case errors.Is(err, raft.ErrLeadershipLost):
		return errs.New(errs.OutcomeUnknown, "leadership was lost during the change; it may still be committed").Wrap(err)
	case errors.Is(err, raft.ErrRaftShutdown):
		return errs.New(errs.ShuttingDown, "the node is stopping").Wrap(err)
	default:
		return errs.New(errs.Conflict, "the membership change was rejected: %v", err).Wrap(err)
	}
}

// Progress asks a node for its replication progress.
func (n *Node) Progress(ctx context.Context, id string) (Progress, error) {
	if id == n.id {
		return n.localProgress(), nil
	}

	resp, err := n.peers.Call(ctx, id, MethodProgress, nil)
	if err != nil {
		return Progress{}, err
	}

	var p Progress
	fields := []*uint64{&p.Term, &p.LastLog, &p.Applied, &p.Durable, &p.Chain, &p.HashedAt}
	if len(resp) < 8*len(fields) {
		return Progress{}, errs.New(errs.ProtocolViolation, "invalid response of %d bytes to a progress request", len(resp))
	}
	for i, f := range fields {
		*f = binary.BigEndian.Uint64(resp[8*i:])
	}

	n.progress.Store(id, p.Applied)
	return p, nil
}

func (n *Node) localProgress() Progress {
	p := Progress{LastLog: n.logs.last.Load(), Durable: n.machine.Durable()}
	if r := n.raft.Load(); r != nil {
		p.Term = r.CurrentTerm()
	}

	p.Applied, _ = n.machine.Applied()
	p.HashedAt = p.Applied
	p.Chain, _ = n.machine.ChainAt(p.HashedAt)
	return p
}

func (n *Node) serveProgress(_ context.Context, _, dst []byte) ([]byte, error) {
	p := n.localProgress()
	for _, v := range []uint64{p.Term, p.LastLog, p.Applied, p.Durable, p.Chain, p.HashedAt} {
		dst = binary.BigEndian.AppendUint64(dst, v)
	}
	return dst, nil
}

// Status returns this node's view of the Raft group.
func (n *Node) Status() Status {
	s := Status{NodeID: n.id, State: "stopped", LastContact: -1, LastLog: n.logs.last.Load(), LogBytes: n.logs.sinceSnapshot()}

	s.FirstLog, _ = n.logs.FirstIndex()
	s.Applied, _ = n.machine.Applied()
	s.Durable = n.machine.Durable()
	s.DiskFull = n.checkWritable() != nil
	if m := n.snaps.newestMeta(); m != nil {
		s.SnapshotIndex = m.Index
	}

	r := n.raft.Load()
	if r == nil {
		return s
	}

	switch r.State() {
	case raft.Follower:
		s.State = "follower"
	case raft.Candidate:
		s.State = "candidate"
	case raft.Leader:
		s.State = "leader"
	}

	addr, id := r.LeaderWithID()
	s.LeaderAddr, s.LeaderID = string(addr), string(id)
	s.Term, s.CommitIndex = r.CurrentTerm(), r.CommitIndex()
	_, s.Ready = n.leader.serving()

	if s.State == "leader" {
		s.LastContact = 0
	} else if at := r.LastContact(); !at.IsZero() {
		s.LastContact = int64(time.Since(at))
	}

	s.Servers = n.Servers()
	return s
}
