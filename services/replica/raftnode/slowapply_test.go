package raftnode_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/register"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// A follower may serve an entry that the leader has committed but not yet applied. A later read on the
// leader must see that entry too, so it waits for the commit index.
func TestReadOnSlowLeaderWaitsForCommitIndex(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const kindHold = command.Kind(0x7ff8)
		// Nodes register in the order of their ids; gates holds what blocks each.
		var gates [3]atomic.Pointer[chan struct{}]
		var made atomic.Int32
		c := cluster.New(t, cluster.Options{Register: func(reg *state.Registry) {
			node := made.Add(1) - 1
			reg.Handle(kindHold, "test.hold", 1, func(tx *state.Tx, _ *command.Command) ([]byte, error) {
				if gate := gates[node].Load(); gate != nil {
					<-*gate
				}
				tx.Put(register.Table, []byte("k"), []byte("new"))
				return nil, nil
			})
		}})
		ctx := wait.Context(t)
		leader := c.WaitLeader()
		leader.Put(ctx, "k", "old")
		gate := make(chan struct{})
		for i, m := range c.Members {
			if m == leader {
				gates[i].Store(&gate)
			}
		}
		written := make(chan error, 1)
		go func() {
			_, err := leader.Replica.Propose(ctx, command.Command{Kind: kindHold})
			written <- err
		}()
		follower := c.Followers()[0]
		wait.NoError(t, "a follower shows the new value", func() error {
			v, err := follower.Get(ctx, "k", replica.Stale)
			if err == nil && v != "new" {
				err = errs.New(errs.Conflict, "still %q", v)
			}
			return err
		})
		type answer struct {
			value string
			err   error
		}
		read := make(chan answer, 1)
		go func() {
			v, err := leader.Get(ctx, "k", replica.Linearizable)
			read <- answer{v, err}
		}()
		select {
		case a := <-read:
			t.Errorf("the leader answered %q (%v) before it had applied what a follower already shows", a.value, a.err)
			read <- a
		case <-time.After(300 * time.Millisecond): // long enough for many rounds
		}
		close(gate)
		a := <-read
		require.NoError(t, a.err)
		require.Equal(t, "new", a.value)
		require.NoError(t, <-written)
		c.WaitEqual()
	})
}

// The leader responds long before a slow follower has applied the entry. The follower returns a result or
// a rejection only after it has applied the entry itself.
func TestSlowFollowerRespondsAfterApplying(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const kindSlow = command.Kind(0x7ff8)
		var slow [3]atomic.Bool // nodes register in the order of their ids
		var made atomic.Int32
		c := cluster.New(t, cluster.Options{Register: func(reg *state.Registry) {
			node := made.Add(1) - 1
			reg.Handle(kindSlow, "test.slow", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
				if slow[node].Load() {
					time.Sleep(20 * time.Millisecond)
				}
				if register.Get(tx, "k") == string(cmd.Payload) {
					return nil, errs.New(errs.Conflict, "it is there already")
				}
				tx.Put(register.Table, []byte("k"), cmd.Payload)
				return nil, nil
			})
		}})
		ctx := wait.Context(t)
		leader, follower := c.WaitLeader(), c.Followers()[0]
		for i, m := range c.Members {
			slow[i].Store(m == follower)
		}

		for _, value := range []string{"one", "two", "three"} {
			_, err := follower.Replica.Propose(ctx, command.Command{Kind: kindSlow, Payload: []byte(value)})
			require.NoError(t, err)
			shown, err := follower.Get(ctx, "k", replica.Stale)
			require.NoError(t, err)
			require.Equal(t, value, shown)
		}

		// Another client writes through the leader first, so the follower's write is rejected.
		_, err := leader.Replica.Propose(ctx, command.Command{Kind: kindSlow, Payload: []byte("four")})
		require.NoError(t, err)
		_, err = follower.Replica.Propose(ctx, command.Command{Kind: kindSlow, Payload: []byte("four")})
		require.Equal(t, errs.Conflict, errs.CodeOf(err))
		shown, err := follower.Get(ctx, "k", replica.Stale)
		require.NoError(t, err)
		require.Equal(t, "four", shown)
	})
}

func TestReadOnAFollowerThatIsBehindSaysSo(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const kindHold = command.Kind(0x7ff8)
		var made, held atomic.Int32 // nodes register in the order of their ids
		gate := make(chan struct{})
		defer close(gate)
		c := cluster.New(t, cluster.Options{Register: func(reg *state.Registry) {
			node := made.Add(1) - 1
			reg.Handle(kindHold, "test.hold", 1, func(*state.Tx, *command.Command) ([]byte, error) {
				if node == held.Load() {
					<-gate
				}
				return nil, nil
			})
		}})

		leader := c.WaitLeader()
		follower := c.Followers()[0]
		time.Sleep(time.Minute) // the first entries are in the state file, so no commit waits for the held applier
		held.Store(int32(slices.Index(c.Members, follower)))
		_, err := leader.Replica.Propose(t.Context(), command.Command{Kind: kindHold})
		require.NoError(t, err)

		for timeout, code := range map[time.Duration]errs.Code{time.Second: errs.DeadlineExceeded, time.Hour: errs.NoLeader} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			_, _, err := follower.Replica.View(ctx, replica.Linearizable)
			cancel()

			require.Equal(t, code, errs.CodeOf(err))
			require.Regexp(t, "is behind the leader .* use another node", errs.From(err).Message)
		}
	})
}
