package simulation

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

const wrongBy = 100 * 24 * time.Hour

// stampOffset writes through a node, and returns how far the replicated time is then ahead of the true time.
func stampOffset(t *testing.T, c *nodes.Cluster, via *nodes.Node) time.Duration {
	t.Helper()
	client := c.Client(via)
	defer client.Close()
	_, err := client.KV().Put(wait.Context(t), "key", []byte("value"))
	require.NoError(t, err)
	return replicatedOffset(t, via)
}

func replicatedOffset(t *testing.T, n *nodes.Node) time.Duration {
	t.Helper()
	view, _, err := n.App.Replica().View(wait.Context(t), replica.Stale)
	require.NoError(t, err)
	defer view.Release()
	return time.Until(time.Unix(0, view.Time())).Round(5 * time.Second)
}

func requireStableLeader(t *testing.T, c *nodes.Cluster, except ...*nodes.Node) {
	t.Helper()
	leader := c.Leader(except...)
	_, term := leader.App.Replica().Leader()
	time.Sleep(5 * time.Second)
	_, later := leader.App.Replica().Leader()
	require.Equal(t, term, later)
}

func TestOneWrongClockDoesNotMoveTheClustersTime(t *testing.T) {
	for name, offset := range map[string]time.Duration{"ahead": wrongBy, "behind": -wrongBy} {
		virtual.Run(t, name, func(t *testing.T) {
			c := nodes.NewCluster(t, nodes.Options{Setup: (*nodes.Node).UseWallClock})
			wrong := c.Leader()
			wrong.SetClock(offset)
			require.Zero(t, stampOffset(t, c, wrong), "the first entry after the step")
			requireStableLeader(t, c, wrong)

			_, err := c.Client().TransferLeadership(wait.Context(t), wrong.ID())
			require.True(t, errs.Has(err, errs.Conflict), "%v", err)
			require.ErrorContains(t, err, "its clock is 2400h0m0s off")

			// Two nodes start without the third. The wrong one wins the election, since its log is longer.
			others := c.Running(wrong)
			others[0].Stop()
			require.Zero(t, stampOffset(t, c, wrong))
			others[1].Kill()
			wrong.Stop()
			wrong.Start()
			others[0].Start()
			require.Zero(t, stampOffset(t, c, wrong), "without a majority of clocks")
			requireStableLeader(t, c, wrong)
			c.WaitReady()

			wrong.SetClock(0)
			_, err = c.Client(wrong).TransferLeadership(wait.Context(t), wrong.ID())
			require.NoError(t, err)
			require.Zero(t, stampOffset(t, c, wrong))
		})
	}
}

func TestTheClusterFollowsAllClocks(t *testing.T) {
	for name, size := range map[string]int{"one voter": 1, "three voters": 3} {
		virtual.Run(t, name, func(t *testing.T) {
			c := nodes.NewCluster(t, nodes.Options{Nodes: size, Setup: (*nodes.Node).UseWallClock})
			for _, offset := range []time.Duration{time.Hour, 0} {
				for _, n := range c.Nodes {
					n.SetClock(offset)
					time.Sleep(2 * time.Second)
				}
				wait.For(t, "the replicated time follows", func() bool {
					time.Sleep(time.Second)
					return stampOffset(t, c, c.Nodes[0]) == offset
				})
			}
			requireStableLeader(t, c)
		})
	}
}
