package raftnode

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// By default, hashicorp/raft makes one attempt to transfer leadership, to the voter that it believes has
// the longest log. In an idle cluster all logs are equally long, so it may pick a voter that is down.
// It also accepts no writes while it waits for the target, which takes a whole transport timeout if the
// target's disk hangs. So a voter must first store the leader's log, while writes go on.

const (
	// transferRetryInterval is how often a transfer is retried while an earlier one is in progress.
	transferRetryInterval = 5 * time.Millisecond

	// catchUpPatience is how long a voter that was named as the target may take to catch up.
	catchUpPatience = 2 * time.Second
	catchUpInterval = 10 * time.Millisecond
)

// TransferLeadership transfers leadership to id. If id is empty, it tries the voters that keep up, by
// Options.SuccessorRank and then the most up-to-date first. It must be called on the leader.
//
// Proposals wait during an attempt. A failed one therefore returns conflict, which no caller retries at once.
func (n *Node) TransferLeadership(ctx context.Context, id string) error {
	r := n.raft.Load()
	switch {
	case r == nil || r.State() != raft.Leader:
		return errs.New(errs.NoLeader, "node %s is not the leader", n.id)
	case id == n.id:
		return nil
	case id == "":
		return n.transferToAnyVoter(ctx, r)
	}

	servers := n.Servers()
	i := slices.IndexFunc(servers, func(s Server) bool { return s.ID == id && s.Voter })
	if i < 0 {
		return errs.New(errs.NotFound, "node %s is not a voter", id)
	}

	catchUpCtx, cancel := context.WithTimeout(ctx, catchUpPatience)
	defer cancel()
	if _, err := n.awaitCatchUp(catchUpCtx, id, n.localProgress()); err != nil {
		return errs.New(errs.Conflict, "cannot transfer leadership to node %s: %s; check its disk and its network, or choose another node",
			id, errs.From(err).Message).Wrap(err)
	}

	switch err := n.transferTo(ctx, r, servers[i]); {
	case err == nil:
		return nil
	case r.State() != raft.Leader:
		return errs.New(errs.NoLeader, "node %s is no longer the leader", n.id).Wrap(err)
	default:
		return n.errNotTakenOver(id, err)
	}
}

func (n *Node) errNotTakenOver(id string, cause error) error {
	return errs.New(errs.Conflict, "node %s did not take over, so node %s is still the leader: %v", id, n.id, cause).Wrap(cause)
}

// awaitCatchUp waits until a follower has stored and applied at least as much of the log as want.
func (n *Node) awaitCatchUp(ctx context.Context, id string, want Progress) (Progress, error) {
	p, err := n.Progress(ctx, id)
	for err == nil && (p.LastLog < want.LastLog || p.Applied < want.Applied) {
		behind := errs.New(errs.Conflict, "it stays behind, and has applied the log up to entry %d of %d", p.Applied, want.LastLog)
		if sleep.For(ctx, catchUpInterval) {
			p, err = n.Progress(ctx, id)
		}
		if ctx.Err() != nil {
			return p, behind
		}
	}
	return p, err
}

// transferToAnyVoter tries to transfer leadership to each voter that keeps up, in turn. It
// succeeds as soon as this node is no longer the leader, for whatever reason.
func (n *Node) transferToAnyVoter(ctx context.Context, r *raft.Raft) error {
	voters := n.currentVoters(ctx)
	if len(voters) == 0 {
		return errs.New(errs.Unavailable, "cannot transfer leadership: no other voter is responding and up to date")
	}

	// Each attempt takes up to one election timeout for the target to catch up, and another for its election.
	ctx, cancel := context.WithTimeout(ctx, time.Duration(len(voters))*2*n.cfg.ElectionTimeout)
	defer cancel()

	var lastErr error
	for _, v := range voters {
		err := n.transferTo(ctx, r, v)
		if err == nil || r.State() != raft.Leader {
			return nil
		}

		lastErr = n.errNotTakenOver(v.ID, err)
		if ctx.Err() != nil {
			break
		}
		n.log.Debug("a node did not take over leadership", "by", v.ID, "error", err)
	}
	return lastErr
}

// transferTo transfers leadership to one voter, after waiting for any transfer in progress.
func (n *Node) transferTo(ctx context.Context, r *raft.Raft, to Server) error {
	tick := time.NewTicker(transferRetryInterval)
	defer tick.Stop()
	for {
		err := n.awaitContext(ctx, n.beginTransfer(r, to.ID, to.Addr))
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) && !errors.Is(err, raft.ErrEnqueueTimeout) {
			return err
		}

		if !wake.Wait(ctx, tick.C) {
			return err
		}
	}
}

// currentVoters returns the other voters that catch up within an election timeout.
// They are sorted by their rank as successors, and then by the longest log.
func (n *Node) currentVoters(ctx context.Context) []Server {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeout)
	defer cancel()

	type candidate struct {
		Server
		rank int
		last uint64
	}
	var (
		mu         sync.Mutex
		candidates []candidate
		wg         sync.WaitGroup
	)

	// This node must hand over to somebody, so a voter that is still applying is better than an election.
	stored := Progress{LastLog: n.logs.last.Load()}
	for _, s := range n.Servers() {
		if !s.Voter || s.ID == n.id {
			continue
		}
		wg.Go(func() {
			p, err := n.awaitCatchUp(ctx, s.ID, stored)
			if err != nil {
				return
			}
			c := candidate{Server: s, last: p.LastLog}
			if n.successorRank != nil {
				c.rank = n.successorRank(ctx, s.ID)
			}

			mu.Lock()
			defer mu.Unlock()
			candidates = append(candidates, c)
		})
	}
	wg.Wait()

	slices.SortFunc(candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(b.last, a.last), cmp.Compare(a.ID, b.ID))
	})

	out := make([]Server, len(candidates))
	for i, a := range candidates {
		out[i] = a.Server
	}
	return out
}
