package coordination

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	maintenance "nekoq/services/maintenance/api"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

const slowSync = 1500 * time.Millisecond

// startBusyCluster starts three nodes and some writers, none of whose writes may fail.
func startBusyCluster(t *testing.T) *nodes.Cluster {
	c := nodes.NewCluster(t, nodes.Options{})
	cfg := c.ClientConfig()
	cfg.Timeout = time.Minute
	kv := nodes.Connect(t, cfg).KV()

	ctx, cancel := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	for i := range 3 {
		writers.Go(func() {
			for sleep.For(ctx, time.Duration(400+i*70)*time.Millisecond) {
				_, err := kv.Put(context.Background(), fmt.Sprint("writer-", i), nil)
				assert.NoError(t, err)
			}
		})
	}
	t.Cleanup(func() {
		for _, n := range c.Nodes {
			n.Disk.Delay(0)
		}
		cancel()
		writers.Wait()
	})

	time.Sleep(3 * time.Second)
	return c
}

// requireNoElection fails if the cluster holds an election during the function.
func requireNoElection(t *testing.T, c *nodes.Cluster, during func()) {
	t.Helper()
	leader, term := c.Leader().App.Replica().Leader()
	during()
	leaderAfter, termAfter := c.Leader().App.Replica().Leader()
	require.Equal(t, leader, leaderAfter, "leader")
	require.Equal(t, term, termAfter, "term")
}

func setMaintenance(t *testing.T, c *nodes.Cluster, n *nodes.Node) {
	_, err := client.Call(t.Context(), c.Client(c.Leader()), &maintenance.Set, &maintenance.SetRequest{ID: n.ID(), On: true})
	require.NoError(t, err)
}

func TestLeaderWithASlowDiskHandsOverOnce(t *testing.T) {
	for _, delay := range []time.Duration{150 * time.Millisecond, slowSync} {
		t.Run(delay.String(), func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startBusyCluster(t)
				slow := c.Leader()
				slow.Disk.Delay(delay)

				time.Sleep(20 * time.Second)
				require.NotEqual(t, slow.ID(), c.Leader().ID())
				requireNoElection(t, c, func() { time.Sleep(30 * time.Second) })
			})
		})
	}
}

func TestSlowLeaderPassesOverAFollowerInMaintenance(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startBusyCluster(t)
		slow, followers := c.Leader(), c.Followers()
		setMaintenance(t, c, followers[0])
		_, term := slow.App.Replica().Leader()
		slow.Disk.Delay(slowSync)

		time.Sleep(20 * time.Second)
		leader, termAfter := c.Leader().App.Replica().Leader()
		require.Equal(t, followers[1].ID(), leader)
		require.Equal(t, term+1, termAfter, "one election")
	})
}

func TestLeaderStaysUnlessItsDiskAloneIsSlow(t *testing.T) {
	for name, event := range map[string]func(c *nodes.Cluster){
		"all disks are slow": func(c *nodes.Cluster) {
			for _, n := range c.Nodes {
				n.Disk.Delay(120 * time.Millisecond)
			}
		},
		"the only follower that is up is fast": func(c *nodes.Cluster) {
			c.Followers()[0].Stop()
			c.Leader().Disk.Delay(slowSync)
		},
		"a stall of 3 s now and then": func(c *nodes.Cluster) {
			for range 4 {
				resume := c.Leader().Disk.Stall()
				time.Sleep(3 * time.Second)
				resume()
				time.Sleep(3 * time.Second)
			}
		},
		"five slow seconds": func(c *nodes.Cluster) {
			c.Leader().Disk.Delay(300 * time.Millisecond)
			time.Sleep(5 * time.Second)
			c.Leader().Disk.Delay(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startBusyCluster(t)
				requireNoElection(t, c, func() {
					event(c)
					time.Sleep(25 * time.Second)
				})
			})
		})
	}
}

// If it is the leader's work that makes a disk slow, no handover helps.
func TestLeadershipDoesNotCircleAmongDisksThatAreSlowWhileTheyLead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startBusyCluster(t)
		var leaders []string
		for range 80 {
			leader := c.Leader()
			leaders = slices.Compact(append(leaders, leader.ID()))
			leader.Disk.Delay(200 * time.Millisecond)
			for _, n := range c.Running(leader) {
				n.Disk.Delay(0)
			}
			time.Sleep(time.Second)
		}
		require.Len(t, leaders, 3, "each node tries once")
	})
}

func TestPlannedTransfersAvoidASlowDisk(t *testing.T) {
	for name, transfer := range map[string]func(t *testing.T, c *nodes.Cluster){
		"stop":        func(_ *testing.T, c *nodes.Cluster) { c.Leader().Stop() },
		"maintenance": func(t *testing.T, c *nodes.Cluster) { setMaintenance(t, c, c.Leader()) },
		"transfer": func(t *testing.T, c *nodes.Cluster) {
			_, err := c.Client(c.Leader()).TransferLeadership(t.Context(), "")
			require.NoError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := nodes.NewCluster(t, nodes.Options{})
				leader, followers := c.Leader(), c.Followers()
				followers[0].Disk.Delay(120 * time.Millisecond) // among equals, the first would be chosen

				// Afterwards, all logs are equally long.
				kv := c.Client(leader).KV()
				for range 12 {
					_, err := kv.Put(t.Context(), "key", nil)
					require.NoError(t, err)
					time.Sleep(time.Second)
				}

				transfer(t, c)
				require.Equal(t, followers[1].ID(), c.Leader(leader).ID())
			})
		})
	}
}

// longestWrite writes a key for a while, and returns the time that the slowest write took.
func longestWrite(t *testing.T, c *nodes.Cluster, during time.Duration) (longest time.Duration) {
	kv := c.Client(c.Leader()).KV()
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		start := time.Now()
		_, err := kv.Put(t.Context(), "key", nil)
		require.NoError(t, err)
		longest = max(longest, time.Since(start))
	}
	return longest
}

func TestTransferToAFollowerWhoseDiskHangsPausesNoWrite(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{})
		leader, stalled, healthy := c.Leader(), c.Followers()[0], c.Followers()[1]
		defer stalled.Disk.Stall()()
		longestWrite(t, c, time.Second)

		failure := make(chan error, 1)
		operator := c.Client(healthy)
		go func() {
			_, err := operator.TransferLeadership(t.Context(), stalled.ID())
			failure <- err
		}()
		requireNoElection(t, c, func() { require.Less(t, longestWrite(t, c, 20*time.Second), 100*time.Millisecond) })

		err := <-failure
		require.Equal(t, errs.Conflict, errs.CodeOf(err))
		require.ErrorContains(t, err, stalled.ID()+": it stays behind")

		done, err := c.Client(leader).TransferLeadership(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, healthy.ID(), done.LeaderID)
	})
}

// The follower's disk begins to hang just after the leader has asked for its progress.
func TestFailedTransferIsFinal(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := nodes.NewCluster(t, nodes.Options{})
		leader, target := c.Leader(), c.Followers()[0]
		operator := c.Client(leader)
		longestWrite(t, c, time.Second)
		const oneWay = 50 * time.Millisecond
		c.Slow(target, oneWay)
		time.Sleep(5 * time.Second)

		failure := make(chan error, 1)
		go func() {
			_, err := operator.TransferLeadership(t.Context(), target.ID())
			failure <- err
		}()
		time.Sleep(3 * oneWay) // a ping, and half of the request for the progress
		defer target.Disk.Stall()()
		requireNoElection(t, c, func() { require.Less(t, longestWrite(t, c, 20*time.Second), time.Second) })

		err := <-failure
		require.Equal(t, errs.Conflict, errs.CodeOf(err))
		require.ErrorContains(t, err, target.ID()+" did not take over")
	})
}
