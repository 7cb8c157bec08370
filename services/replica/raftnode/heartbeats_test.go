package raftnode_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/replica"
	"nekoq/services/replica/raftnode"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

const (
	beat           = 100 * time.Millisecond
	sampleInterval = 5 * time.Millisecond
)

// idleCluster returns a cluster with the default timeouts, some time after its last write.
func idleCluster(t *testing.T, nodes int) *cluster.Cluster {
	c := cluster.New(t, cluster.Options{Nodes: nodes, Memory: true, Config: func(_ string, cfg *raftnode.Config) {
		defaults := raftnode.DefaultConfig()
		cfg.HeartbeatTimeout = defaults.HeartbeatTimeout
		cfg.ElectionTimeout = defaults.ElectionTimeout
		cfg.LeaderLease = defaults.LeaderLease
		cfg.CommitTimeout = defaults.CommitTimeout
	}})
	c.WaitLeader().Put(wait.Context(t), "k", "v")
	time.Sleep(3 * time.Second)
	return c
}

// contacts returns the times at which each of the followers hears from its leader during the next ten seconds.
func contacts(followers []*cluster.Member) [][]time.Time {
	times := make([][]time.Time, len(followers))
	for range 2000 {
		time.Sleep(sampleInterval)
		for i, f := range followers {
			times[i] = slices.Compact(append(times[i], f.Replica.LastContact()))
		}
	}
	return times
}

func longestGap(times []time.Time) (gap time.Duration) {
	slices.SortFunc(times, time.Time.Compare)
	for i := 1; i < len(times); i++ {
		gap = max(gap, times[i].Sub(times[i-1]))
	}
	return gap
}

func TestIdleFollowersTakeTurns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		times := contacts(idleCluster(t, 3).Followers())

		for _, ofOne := range times {
			require.InDelta(t, 53, len(ofOne), 3, "five heartbeats a second, and seldom the commit index")
			require.InDelta(t, 2*beat, longestGap(ofOne), float64(sampleInterval))
		}
		require.InDelta(t, beat, longestGap(slices.Concat(times...)), float64(sampleInterval))
	})
}

func TestFollowersTakeNoTurnsWithoutASpareOne(t *testing.T) {
	virtual.Run(t, "one is cut off", func(t *testing.T) {
		c := idleCluster(t, 3)
		followers := c.Followers()
		c.Isolate(followers[0])
		time.Sleep(time.Second)
		require.InDelta(t, beat, longestGap(contacts(followers[1:])[0]), float64(sampleInterval))
	})
	for _, nodes := range []int{2, 4} {
		virtual.Run(t, fmt.Sprint(nodes, " voters"), func(t *testing.T) {
			for _, ofOne := range contacts(idleCluster(t, nodes).Followers()) {
				require.InDelta(t, beat, longestGap(ofOne), float64(sampleInterval))
			}
		})
	}
}

func TestIdleLeaderSurvivesAShortStall(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		virtual.Run(t, fmt.Sprint(nodes, " voters"), func(t *testing.T) {
			c := idleCluster(t, nodes)
			leader := c.WaitLeader()
			_, term := leader.Replica.Leader()

			for range 40 {
				c.Slow(leader, 140*time.Millisecond) // a round trip takes 280 ms
				time.Sleep(beat)
				c.Heal()
				time.Sleep(2*time.Second + 15*time.Millisecond) // the next one begins in another phase
			}

			id, laterTerm := leader.Replica.Leader()
			require.Equal(t, leader.ID, id)
			require.Equal(t, term, laterTerm)
		})
	}
}

// Heartbeats stand in for raft's idle requests, but must not pretend a contact that did not happen.
func TestIdleLeaderThatIsCutOffStepsDownWithinItsLease(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := idleCluster(t, 3)
		for range 10 {
			leader := c.WaitLeader()
			time.Sleep(2*time.Second + 35*time.Millisecond)

			c.Isolate(leader)
			time.Sleep(raftnode.DefaultConfig().LeaderLease + 20*time.Millisecond)
			id, _ := leader.Replica.Leader()
			require.Empty(t, id)

			c.WaitLeaderBut(leader)
			c.Heal()
			time.Sleep(time.Minute) // until the requests that were dropped have timed out
		}
	})
}

func TestFollowerThatRestartsInAnIdleClusterLearnsTheCommitIndex(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{})
		ctx := wait.Context(t)
		c.WaitLeader().Put(ctx, "k", "v")
		time.Sleep(1500 * time.Millisecond)

		follower := c.Followers()[0]
		follower.Kill()
		follower.Start()
		time.Sleep(time.Second)

		require.True(t, follower.Replica.Lag().IsCurrent())
		value, err := follower.Get(ctx, "k", replica.Stale)
		require.NoError(t, err)
		require.Equal(t, "v", value)
	})
}

// A transfer waits for raft's requests to its target, which heartbeats must not hold up.
func TestTransferDuringTheFirstWriteAfterAnIdleTime(t *testing.T) {
	for delay := time.Millisecond; delay < 30*time.Millisecond; delay += 4 * time.Millisecond {
		virtual.Run(t, fmt.Sprint("after ", delay), func(t *testing.T) {
			c := idleCluster(t, 3)
			ctx := wait.Context(t)
			leader, target := c.WaitLeader(), c.Followers()[0]
			c.Slow(target, 10*time.Millisecond)

			for range 3 {
				leader.Put(ctx, "k", "v")
			}
			time.Sleep(delay)
			require.NoError(t, leader.Replica.TransferLeadership(ctx, target.ID))
		})
	}
}
