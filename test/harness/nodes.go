package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"

	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/process"
)

// Running reports whether a node was started and has not exited. A frozen node counts as running.
func Running(n *process.Nekoq) bool {
	if n.Process == nil {
		return false
	}

	select {
	case <-n.Done():
		return false
	default:
		return true
	}
}

// Restart starts a node that is not running, and waits until it is ready. The flags apply to this start only.
func (c *Cluster) Restart(n *process.Nekoq, flags ...string) {
	c.T.Helper()
	require.False(c.T, Running(n), "%s still runs, and would answer in place of the new process", n.ID)
	require.NoError(c.T, n.Start(flags...))
	n.WaitReady(c.T)
}

// RestartAll kills all nodes, starts them again, and waits until they are ready.
func (c *Cluster) RestartAll() {
	c.T.Helper()
	c.KillAll()
	c.startAll()
}

// KillAll kills the nodes that are running.
func (c *Cluster) KillAll() {
	for _, n := range c.Nodes {
		if Running(n) {
			n.Kill()
		}
	}
}

func (c *Cluster) startAll() {
	c.T.Helper()
	for _, n := range c.Nodes {
		require.NoError(c.T, n.Start())
	}
	c.WaitReady()
}

// WaitReady waits until all nodes are ready.
func (c *Cluster) WaitReady() {
	c.T.Helper()
	for _, n := range c.Nodes {
		n.WaitReady(c.T)
	}
}

// Leader waits for a running node that considers itself the leader.
func (c *Cluster) Leader() (leader *process.Nekoq) {
	c.T.Helper()
	c.Eventually("a node leads", func(ctx context.Context) error {
		for _, n := range c.Nodes {
			if Running(n) && leads(ctx, n) {
				leader = n
				return nil
			}
		}
		return errors.New("no leader")
	})
	return leader
}

func leads(ctx context.Context, n *process.Nekoq) bool {
	var self struct {
		ID       string `json:"id"`
		LeaderID string `json:"leader_id"`
	}
	if err := getJSON(ctx, n, "/v1/system/node", &self); err != nil {
		return false
	}
	return self.LeaderID == self.ID
}

// Follower returns a running node other than the leader.
func (c *Cluster) Follower() *process.Nekoq {
	c.T.Helper()
	return c.OtherThan(c.Leader())
}

// OtherThan returns another running node.
func (c *Cluster) OtherThan(this *process.Nekoq) *process.Nekoq {
	c.T.Helper()
	i := slices.IndexFunc(c.Nodes, func(n *process.Nekoq) bool { return n != this && Running(n) })
	require.GreaterOrEqual(c.T, i, 0, "no other node runs")
	return c.Nodes[i]
}

// AwaitRole waits until the second node knows that a member has a role. The first leads a new cluster, and knows it earlier.
func (c *Cluster) AwaitRole(id, role string) {
	c.T.Helper()
	c.Eventually(id+" is a "+role, func(ctx context.Context) error {
		var cluster peerapi.Cluster
		if err := getJSON(ctx, c.Nodes[1], "/v1/system/cluster", &cluster); err != nil {
			return err
		}

		for _, member := range cluster.Nodes {
			if member.ID == id && member.Role == role {
				return nil
			}
		}
		return fmt.Errorf("the members are %+v", cluster.Nodes)
	})
}

func getJSON(ctx context.Context, n *process.Nekoq, path string, response any) error {
	body, err := n.Get(ctx, path)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, response)
}
