package raftnode_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestFollowersWriteWhileTheLeaderSyncsAndTheCommitWaitsForIt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := silentCluster(t)
		ctx := wait.Context(t)
		leader := c.WaitLeader()
		leader.Put(ctx, "k", "before")
		time.Sleep(20 * time.Millisecond) // an entry is sent early only if no other message is in flight
		before := leader.Replica.Status()

		resume := leader.StallDisk()
		defer resume()
		result := make(chan error, 1)
		go func() {
			_, err := leader.Replica.Propose(ctx, register.Put("k", "after"))
			result <- err
		}()

		time.Sleep(50 * time.Millisecond)
		for _, f := range c.Others(leader) {
			require.Greater(t, f.Replica.Status().LastLog, before.LastLog, "%s got no entry during the leader's sync", f.ID)
		}
		require.Equal(t, before.CommitIndex, leader.Replica.Status().CommitIndex)
		require.Empty(t, result, "acknowledged before the leader's sync")

		resume()
		require.NoError(t, <-result)
		c.WaitEqual()
	})
}
