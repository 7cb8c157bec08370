package raftnode_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

const (
	roundTrip    = 2 * time.Millisecond
	farRoundTrip = 40 * time.Millisecond
	syncTime     = 300 * time.Microsecond
	commitTime   = roundTrip + syncTime
)

// zones is a cluster whose nodes are roundTrip apart, except for one follower at farRoundTrip.
type zones struct {
	t                 *testing.T
	leader, near, far *cluster.Member
}

func newZones(t *testing.T, opts cluster.Options) zones {
	opts.Memory = true
	c := cluster.New(t, opts)
	z := zones{t, c.WaitLeader(), c.Followers()[0], c.Followers()[1]}
	for _, m := range c.Members {
		c.Slow(m, roundTrip/2)
		m.SlowDisk(syncTime)
	}
	c.Slow(z.far, farRoundTrip/2)

	// Open all connections, and let heartbeats measure the links.
	for _, m := range c.Members {
		z.write(m)()
		z.read(m, replica.Linearizable)()
	}
	time.Sleep(300 * time.Millisecond)
	return z
}

func forZones(t *testing.T, test func(t *testing.T, z zones, nodes int)) {
	for _, nodes := range []int{3, 5} {
		virtual.Run(t, fmt.Sprint(nodes, " nodes"), func(t *testing.T) { test(t, newZones(t, cluster.Options{Nodes: nodes}), nodes) })
	}
}

func (z zones) write(m *cluster.Member) func() {
	ctx := wait.Context(z.t)
	return func() { m.Put(ctx, "k", "v") }
}

func (z zones) read(m *cluster.Member, c replica.Consistency) func() {
	ctx := wait.Context(z.t)
	return func() {
		if _, err := m.Get(ctx, "k", c); err != nil {
			z.t.Error(err)
		}
	}
}

// slowest calls op count times, each after a pause, and returns its longest duration.
func slowest(count int, pause time.Duration, op func()) (longest time.Duration) {
	for range count {
		time.Sleep(pause)
		start := time.Now()
		op()
		longest = max(longest, time.Since(start))
	}
	return longest
}

// repeat calls op in a loop until stop is called.
func repeat(callers int, op func()) (stop func()) {
	var running sync.WaitGroup
	done := make(chan struct{})
	for range callers {
		running.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
					op()
				}
			}
		})
	}
	return func() {
		close(done)
		running.Wait()
	}
}

// The pauses make writes meet hints, heartbeats and raft's empty requests.
func TestLoneWriteTakesOneRoundTripAndOneSync(t *testing.T) {
	forZones(t, func(t *testing.T, z zones, _ int) {
		for _, pause := range []time.Duration{0, time.Millisecond, 3 * time.Millisecond, 250 * time.Millisecond} {
			require.Equal(t, commitTime, slowest(8, pause, z.write(z.leader)), "on the leader, every %s", pause)
			require.Equal(t, roundTrip+commitTime, slowest(8, pause, z.write(z.near)), "on a follower, every %s", pause)
		}
	})
}

func TestWriteDoesNotWaitForTheEntryInFlight(t *testing.T) {
	forZones(t, func(t *testing.T, z zones, _ int) {
		defer repeat(1, z.write(z.leader))()

		// It may meet the other writer's sync, when it is written and when it is committed.
		const most = commitTime + 2*syncTime
		require.LessOrEqual(t, slowest(20, 700*time.Microsecond, z.write(z.leader)), most)
		require.LessOrEqual(t, slowest(3, time.Millisecond, z.write(z.far)), farRoundTrip+most+roundTrip)
	})
}

func TestFarFollowerDelaysNoRead(t *testing.T) {
	forZones(t, func(t *testing.T, z zones, nodes int) {
		defer repeat(1, z.write(z.leader))()

		require.Equal(t, roundTrip, slowest(10, time.Millisecond, z.read(z.leader, replica.Linearizable)))
		require.Zero(t, slowest(10, time.Millisecond, z.read(z.leader, replica.Recent)))
		require.LessOrEqual(t, slowest(10, time.Millisecond, z.read(z.near, replica.Recent)), roundTrip+syncTime)

		// Among three voters, the follower and the leader are a majority.
		want := map[int]time.Duration{3: roundTrip, 5: 2 * roundTrip}[nodes]
		require.InDelta(t, want, slowest(10, time.Millisecond, z.read(z.near, replica.Linearizable)), float64(syncTime))
	})
}

// The flood's commands are small, and only applying them shows their cost.
func TestFloodOfAnotherServiceAtMostTriplesAWrite(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const kindBulk, kindGuard command.Kind = 0x7e00, 0x7ff8 // the guard is in the range of the writes
		z := newZones(t, cluster.Options{
			State: state.Config{FlushInterval: time.Hour}, // a flush would wait for the lock of the sleeping applier
			Register: func(reg *state.Registry) {
				reg.HandleGuard(kindGuard, "test.guard", 1, func(*state.Tx, []byte) error { return nil })
				reg.Handle(kindBulk, "test.bulk", 1, func(tx *state.Tx, _ *command.Command) ([]byte, error) {
					tx.Spend(64 << 10)
					time.Sleep(300 * time.Microsecond)
					return nil, nil
				})
			},
		})

		ctx, bulk := wait.Context(t), (&command.Guard{Kind: kindGuard}).Over(command.Command{Kind: kindBulk})
		defer time.Sleep(2 * farRoundTrip) // until the far follower has applied the flood
		for _, m := range []*cluster.Member{z.leader, z.near} {
			defer repeat(100, func() { _, _ = m.Replica.Propose(ctx, bulk) })()
		}
		time.Sleep(150 * time.Millisecond)

		require.LessOrEqual(t, slowest(10, time.Millisecond, z.write(z.leader)), 3*commitTime)
		require.LessOrEqual(t, slowest(10, time.Millisecond, z.write(z.near)), 3*(roundTrip+commitTime))
	})
}

func TestOnlyAVoterOfTheSameTermConfirmsItsOwnRead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{})
		leader, voter := c.WaitLeader(), c.Followers()[0].ID
		_, term := leader.Replica.Leader()

		require.True(t, leader.Replica.ConfirmsWith(voter, term))
		require.False(t, leader.Replica.ConfirmsWith(voter, term+1))
		require.False(t, leader.Replica.ConfirmsWith("no voter", term))
		require.False(t, leader.Replica.ConfirmsWith(leader.ID, term))
	})
}

// Heartbeats wait for the follower's syncs, which must not be taken for distance.
func TestFollowerWithASlowDiskLagsByFewSyncs(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const slowSync = 50 * time.Millisecond
		c := cluster.New(t, cluster.Options{Memory: true})
		z := zones{t: t, leader: c.WaitLeader(), near: c.Followers()[0]}
		time.Sleep(300 * time.Millisecond) // heartbeats measure the links

		z.leader.SlowDisk(5 * time.Millisecond)
		z.near.SlowDisk(slowSync)
		defer time.Sleep(time.Second) // until the follower has caught up
		defer repeat(1, z.write(z.leader))()

		require.LessOrEqual(t, slowest(5, 200*time.Millisecond, z.read(z.near, replica.Linearizable)), 5*slowSync)
	})
}
