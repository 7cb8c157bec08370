package raftnode_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/replica"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { leaks.Main(m) }

func TestThreeNodesWriteAndReadAnywhere(t *testing.T) {
	for _, memory := range []bool{true, false} {
		virtual.Run(t, fmt.Sprintf("memory=%v", memory), func(t *testing.T) {
			c := cluster.New(t, cluster.Options{Memory: memory})
			ctx := wait.Context(t)
			for i, m := range c.Members {
				want := fmt.Sprintf("v%d", i)
				res, err := m.Replica.Propose(ctx, register.Put("k", want))
				require.NoError(t, err)
				require.True(t, res.Changed)
				require.NotZero(t, res.Revision)
				for _, o := range c.Members {
					got, err := o.Get(ctx, "k", replica.Linearizable)
					require.NoError(t, err)
					require.Equal(t, want, got)
				}
			}
			c.WaitEqual()
		})
	}
}

func TestCommandsShareEntries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := cluster.New(t, cluster.Options{})
		ctx := wait.Context(t)
		l := c.WaitLeader()
		before, _ := l.Machine.Applied()
		const writers, each = 256, 20
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				for i := range each {
					if _, err := l.Replica.Propose(ctx, register.Put(fmt.Sprintf("w%d", w), fmt.Sprint(i))); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		after, _ := l.Machine.Applied()
		perEntry := float64(writers*each) / float64(after-before)
		t.Logf("%.1f commands per entry", perEntry)
		require.GreaterOrEqual(t, perEntry, 20.0)
		c.WaitEqual()
	})
}
