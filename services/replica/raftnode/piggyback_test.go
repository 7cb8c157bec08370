package raftnode_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/piggyback"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/conformance"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// longHold outlasts the faults of these tests, so that no wait ends by its deadline.
const longHold = time.Hour

// requireAfterFeed feeds the key "k", and checks its value before that, and that no command has followed.
func requireAfterFeed(t *testing.T, m *cluster.Member, before string) {
	t.Helper()
	res, err := m.Replica.Propose(wait.Context(t), register.Put("k", "feed"))
	require.NoError(t, err)
	require.Equal(t, before, string(res.Data))

	value, err := m.Get(wait.Context(t), "k", replica.Linearizable)
	require.NoError(t, err)
	require.Equal(t, "feed", value)
}

func TestChangeOfLeaderEndsAllWaits(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *cluster.Cluster, *cluster.Member){
		"transfer": func(t *testing.T, c *cluster.Cluster, leader *cluster.Member) {
			require.NoError(t, leader.Replica.TransferLeadership(t.Context(), c.Followers()[0].ID))
		},
		"partition": func(_ *testing.T, c *cluster.Cluster, leader *cluster.Member) {
			c.Isolate(leader)
			c.WaitLeaderBut(leader)
			c.Heal()
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			c, ctx := cluster.New(t, cluster.Options{}), wait.Context(t)
			leader := c.WaitLeader()
			optional := conformance.Hold(ctx, leader.Replica, piggyback.After("k", longHold), register.Append("k", "withdrawn"))
			required := conformance.Hold(ctx, leader.Replica, piggyback.BeforeAny(longHold), register.Append("k", "logged"))

			change(t, c, leader)
			require.ErrorIs(t, wait.Receive(t, "the optional command", optional).Err, piggyback.ErrWithdrawn)
			require.NoError(t, wait.Receive(t, "the required command", required).Err)
			requireAfterFeed(t, c.WaitLeader(), "logged")
		})
	}
}

// The follower cannot know whether the old leader has logged its command, so it must not report a withdrawal.
func TestHeldCommandIsAppliedOnceIfItsResponseIsLost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, ctx := cluster.New(t, cluster.Options{}), wait.Context(t)
		leader, follower := c.WaitLeader(), c.Followers()[0]
		opened, err := follower.Replica.Propose(ctx, state.OpenSession(0))
		require.NoError(t, err)
		cmd, ticket := register.Append("k", ", after"), piggyback.After("k", longHold)
		cmd.Session, err = state.SessionID(opened.Data)
		require.NoError(t, err)
		cmd.Seq = 1

		held := conformance.Hold(ctx, follower.Replica, ticket, cmd)
		c.Deafen(follower)
		leader.Put(ctx, "k", "first feed")
		ticket.End()
		c.Cut(leader)
		leader.Kill()
		c.Heal()

		require.NoError(t, wait.Receive(t, "the held command", held).Err)
		requireAfterFeed(t, follower, "first feed, after")
	})
}

func TestLeaderKeepsOnlyTheRequiredCommandsOfALostCaller(t *testing.T) {
	for name, leave := range map[string]func(*cluster.Member, context.CancelFunc){
		"cancelled": func(_ *cluster.Member, cancel context.CancelFunc) { cancel() },
		"killed":    func(follower *cluster.Member, _ context.CancelFunc) { follower.Kill() },
	} {
		virtual.Run(t, name, func(t *testing.T) {
			c := cluster.New(t, cluster.Options{})
			leader, follower := c.WaitLeader(), c.Followers()[0]
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			conformance.Hold(ctx, follower.Replica, piggyback.After("k", longHold), register.Append("k", "withdrawn"))
			conformance.Hold(ctx, follower.Replica, piggyback.BeforeAny(longHold), register.Append("k", "logged"))

			leave(follower, cancel)
			time.Sleep(10 * time.Millisecond) // the leader learns of it
			requireAfterFeed(t, leader, "logged")
		})
	}
}

func TestFollowerThatLagsDoesNotWaitForAFeedThatItHasMissed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const hop = 20 * time.Millisecond
		c, ctx := cluster.New(t, cluster.Options{}), wait.Context(t)
		leader, follower := c.WaitLeader(), c.Followers()[0]
		require.NoError(t, follower.Replica.WaitReady(ctx)) // without the cluster's first entry, it would catch up before it proposes
		c.Slow(follower, hop)
		conformance.Hold(ctx, leader.Replica, piggyback.After("other", longHold), register.Fail()) // so that it notes feeds

		leader.Put(ctx, "k", "feed")
		held := conformance.Hold(ctx, follower.Replica, piggyback.After("k", time.Second), register.Append("k", ", after"))
		require.NoError(t, wait.Receive(t, "the held command", held).Err)
	})
}
