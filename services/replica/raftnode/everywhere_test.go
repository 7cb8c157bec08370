package raftnode_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/replica"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestSelectedCommandsWaitForAllMembers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, ctx := cluster.New(t, cluster.Options{Everywhere: func(command.Kind) bool { return true }}), wait.Context(t)
		leader := c.WaitLeader()
		near, far := c.Followers()[0], c.Followers()[1]
		c.Slow(far, 20*time.Millisecond)

		for _, from := range []*cluster.Member{leader, near} {
			from.Put(ctx, "k", from.ID)
			value, err := far.Get(ctx, "k", replica.Stale)
			require.NoError(t, err)
			require.Equal(t, from.ID, value)
		}

		c.Isolate(far)
		start := time.Now()
		for _, value := range []string{"1", "2", "3", "4"} {
			leader.Put(ctx, "k", value)
		}
		require.Less(t, time.Since(start), 2*time.Second, "a member that hangs delays one command")
	})
}
