package harness

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
)

// Restart starts a node that is not running, and waits until it is ready.
func (c *Cluster) Restart(n *process.Nekoq) {
	c.T.Helper()
	require.NoError(c.T, n.Start())
	n.WaitReady(c.T)
}

// Leader waits for a node that considers itself the leader.
func (c *Cluster) Leader() (leader *process.Nekoq) {
	c.T.Helper()
	c.Eventually("a node leads", func(ctx context.Context) error {
		for _, n := range c.Nodes {
			var node struct {
				LeaderID string `json:"leader_id"`
			}
			if b, err := n.Get(ctx, "/v1/system/node"); err == nil && json.Unmarshal(b, &node) == nil && node.LeaderID == n.ID {
				leader = n
				return nil
			}
		}
		return errors.New("no leader")
	})
	return leader
}
