package main

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"nekoq/hosts/agent"
	"nekoq/hosts/api"
)

// idleWindow is a whole number of heartbeat intervals.
const idleWindow = 12 * time.Second

// measureIdleAgents prints the log entries and CPU time that idle agents cost a cluster. The agents are
// real, but all run in this process.
func (s *settings) measureIdleAgents(ctx context.Context) error {
	// Disable the comparison of state hashes, which writes to the log once a minute even without agents.
	f, err := s.startFleet(ctx, "agents", 3, "cluster.hash_interval=0s")
	if err != nil {
		return err
	}
	defer f.close()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	agentGroup, ctx := errgroup.WithContext(ctx)
	err = f.printIdleCosts(ctx, agentGroup)
	cancel()
	if agentErr := agentGroup.Wait(); agentErr != nil {
		return agentErr
	}
	return err
}

func (f *fleet) printIdleCosts(ctx context.Context, agentGroup *errgroup.Group) error {
	fmt.Printf("\n## Idle agents on three nodes, %v each\n\n", idleWindow)
	w := newTable()
	defer w.Flush()
	fmt.Fprintln(w, "agents\tlog entries\tCPU of all nodes, % of a core\tmore than without agents\tµs a second for each agent")

	var started int
	var baseline float64
	for _, count := range []int{0, 50, 500} {
		if err := f.startInProcessAgents(ctx, agentGroup, started, count); err != nil {
			return err
		}
		started = count

		entries, share, err := f.idleCost(ctx)
		if err != nil {
			return err
		}
		if count == 0 {
			baseline = share
			fmt.Fprintf(w, "0\t%d\t%.2f\t\t\n", entries, 100*share)
			continue
		}
		fmt.Fprintf(w, "%d\t%d\t%.2f\t%.2f\t%.0f\n", count, entries, 100*share, 100*(share-baseline), 1e6*(share-baseline)/float64(count))
	}
	return nil
}

// startInProcessAgents starts the agents numbered [from, to), and waits until all are online.
func (f *fleet) startInProcessAgents(ctx context.Context, agentGroup *errgroup.Group, from, to int) error {
	if from == to {
		return nil
	}
	invite, err := f.c.Hosts().Invite(ctx, api.InviteRequest{Uses: to - from})
	if err != nil {
		return err
	}

	var joins errgroup.Group
	joins.SetLimit(32)
	for i := from; i < to; i++ {
		joins.Go(func() error {
			name := fmt.Sprintf("idle%d", i+1)
			o := agent.Options{Dir: filepath.Join(f.dir, name)}
			if _, err := agent.Join(ctx, agent.JoinOptions{Options: o, Token: invite.Token, Name: name}); err != nil {
				return err
			}
			agentGroup.Go(func() error { return agent.Run(ctx, o) })
			return nil
		})
	}
	if err := joins.Wait(); err != nil {
		return err
	}
	return f.awaitOnline(ctx, to)
}

// idleCost returns the number of log entries written during idleWindow, and the nodes' CPU time as a share of a core.
func (f *fleet) idleCost(ctx context.Context) (entries uint64, share float64, err error) {
	pause(ctx, 3*time.Second) // let the agents send their first reports
	first, err := f.appliedIndex(ctx)
	if err != nil {
		return 0, 0, err
	}

	began, cpu := time.Now(), f.cpu()
	pause(ctx, idleWindow)
	share = (f.cpu() - cpu).Seconds() / time.Since(began).Seconds()

	last, err := f.appliedIndex(ctx)
	return last - first, share, err
}

func (f *fleet) appliedIndex(ctx context.Context) (uint64, error) {
	body, err := f.nodes[0].Get(ctx, "/v1/system/node")
	if err != nil {
		return 0, err
	}
	var node struct {
		AppliedIndex uint64 `json:"applied_index"`
	}
	err = json.Unmarshal(body, &node)
	return node.AppliedIndex, err
}
