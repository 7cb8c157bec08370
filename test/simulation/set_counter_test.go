package simulation

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	numgen "nekoq/numgen/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestNoNodeIssuesANumberBelowTheOneThatWasSet(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{Secure: true})
		leader, follower := c.Leader(), c.Followers()[0]
		clients := map[*nodes.Node]*client.Client{}
		for _, n := range c.Nodes {
			clients[n] = c.Client(n)
		}
		next := func(n *nodes.Node) int {
			id, err := clients[n].Numgen().Next(wait.Context(t), "customers")
			require.NoError(t, err)
			number, err := strconv.Atoi(id)
			require.NoError(t, err)
			return number
		}
		set := func(number int64) (warning string) {
			resp, err := clients[leader].Numgen().Set(wait.Context(t), numgen.SetRequest{Name: "customers", Next: number})
			require.NoError(t, err)
			return resp.Warning
		}

		_, err := clients[leader].Numgen().Create(wait.Context(t), numgen.CreateRequest{Name: "customers", Kind: "segment"})
		require.NoError(t, err)
		for _, n := range c.Nodes {
			require.Less(t, next(n), 100_000)
		}

		// The slow follower applies the command long after the others have committed it.
		c.Slow(follower, 100*time.Millisecond)
		require.Empty(t, set(100_000))
		c.Heal()
		require.GreaterOrEqual(t, next(follower), 100_000, "on the slow follower")
		for _, n := range c.Nodes {
			require.GreaterOrEqual(t, next(n), 100_000, "on %s", n.ID())
		}

		// A node that is cut off does not hold the request up, and catches up later.
		c.Isolate(follower)
		require.Contains(t, set(200_000), follower.ID())
		c.Heal()
		wait.For(t, "the follower has applied the command", func() bool { return follower.Applied() >= leader.Applied() })
		wait.For(t, "the follower has dropped its block", func() bool { return next(follower) >= 200_000 })
	})
}
