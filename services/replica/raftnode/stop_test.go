package raftnode_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// When raft stops, it drops some of the committed entries that are queued behind a slow one, at random.
func TestShutdownReleasesWritersOfUnappliedEntries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const (
			kindSlow  = command.Kind(0x7ff8)
			applyTime = 5 * time.Second
			queued    = 16
		)
		c := cluster.New(t, cluster.Options{
			Nodes:  1,
			Config: func(_ string, c *raftnode.Config) { c.MaxInflight = queued },
			Register: func(reg *state.Registry) {
				reg.Handle(kindSlow, "test.slow", 1, func(*state.Tx, *command.Command) ([]byte, error) {
					time.Sleep(applyTime)
					return nil, nil
				})
			},
		})
		node := c.WaitLeader().Replica
		time.Sleep(time.Minute) // the first entries are in the state file, so no commit waits for the slow applier
		ctx := wait.Context(t)

		var writers sync.WaitGroup
		began := time.Now()
		for i := range queued {
			cmd := register.Put("k", "v")
			if i == 0 {
				cmd = command.Command{Kind: kindSlow}
			}
			writers.Go(func() {
				if _, err := node.Propose(ctx, cmd); err != nil {
					assert.Equal(t, errs.OutcomeUnknown, errs.CodeOf(err))
				}
			})
			time.Sleep(10 * time.Millisecond) // an entry for each command
		}

		require.NoError(t, node.Shutdown(ctx))
		writers.Wait()
		require.Less(t, time.Since(began), applyTime+time.Second)
	})
}
