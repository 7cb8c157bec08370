package raftnode

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// By default, hashicorp/raft makes one attempt to transfer leadership, to the voter that it believes has
// the longest log. In an idle cluster all logs are equally long, so it may pick a voter that is down.
// This file probes the voters first, and then tries each one that responded.

// transferRetryInterval is how often a transfer is retried while an earlier one is in progress.
const transferRetryInterval = 5 * time.Millisecond

// transferToAnyVoter tries to transfer leadership to each responsive voter in turn. It
// succeeds as soon as this node is no longer the leader, for whatever reason.
func (n *Node) transferToAnyVoter(ctx context.Context, r *raft.Raft) error {
	voters := n.responsiveVoters(ctx)
	if len(voters) == 0 {
		return errs.New(errs.Unavailable, "no other voter is responding")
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

		lastErr = errs.New(errs.Unavailable, "node %s did not take over: %v", v.ID, err).Wrap(err)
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

// responsiveVoters returns the other voters that report their progress within an election timeout.
// They are sorted by their rank as successors, and then by the longest log.
func (n *Node) responsiveVoters(ctx context.Context) []Server {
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

	for _, s := range n.Servers() {
		if !s.Voter || s.ID == n.id {
			continue
		}
		wg.Go(func() {
			p, err := n.Progress(ctx, s.ID)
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
