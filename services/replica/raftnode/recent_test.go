package raftnode_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/replica/raftnode"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// On every node, a Recent read sees the writes acknowledged at least RecentBound earlier.
func TestRecentReadsSeeWritesOlderThanTheBound(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{})
		ctx := wait.Context(t)
		for _, want := range []string{"a", "b", "c"} {
			c.WaitLeader().Put(ctx, "k", want)
			old := time.NewTimer(replica.RecentBound)
			for waits := true; waits; { // rounds that were confirmed before the write go on
				for _, m := range c.Members {
					_, err := m.Get(ctx, "k", replica.Recent)
					require.NoError(t, err)
				}
				select {
				case <-old.C:
					waits = false
				case <-time.After(time.Millisecond):
				}
			}
			for _, m := range c.Members {
				got, err := m.Get(ctx, "k", replica.Recent)
				require.NoError(t, err)
				require.Equal(t, want, got, "node %s", m.ID)
			}
		}
	})
}

// A leader that is cut off, and so may have been replaced, serves no recent reads once
// its last confirmed round is older than the bound, though it has not stepped down yet.
func TestIsolatedLeaderStopsServingRecentReads(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{Config: func(_ string, c *raftnode.Config) {
			c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLease = 3*time.Second, 3*time.Second, 3*time.Second
		}})
		ctx := wait.Context(t)
		old := c.WaitLeader()
		old.Put(ctx, "k", "old")
		_, err := old.Get(ctx, "k", replica.Recent)
		require.NoError(t, err)
		c.Isolate(old)
		time.Sleep(replica.RecentBound)
		for range 10 {
			short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
			v, err := old.Get(short, "k", replica.Recent)
			cancel()
			require.Error(t, err, "it answered %q", v)
		}
		c.WaitLeaderBut(old).Put(ctx, "k", "new")
		c.Heal()
		wait.NoError(t, "the old leader serves again, and the new value", func() error {
			v, err := old.Get(ctx, "k", replica.Recent)
			if err == nil && v != "new" {
				err = errs.New(errs.Conflict, "still %q", v)
			}
			return err
		})
	})
}
