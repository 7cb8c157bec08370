package warehouse_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse/api"
)

// A set is never idle while a watch reads a long history, so the reader's deferred work, such as sending
// other watches' events, must run between the steps.
func TestOnIdleRunsBetweenCatchUpSteps(t *testing.T) {
	n := localNode(t, nil)
	ctx := wait.Context(t)
	const rows, each = 40_000, 100 // more than two stretches
	for i := 0; i < rows; i += each {
		r := &api.Txn{}
		for j := range each {
			r.Then = append(r.Then, api.Op{Put: &api.PutOp{Key: fmt.Appendf(nil, "other/%d", (i+j)%1000)}})
		}
		_, err := n.KV.Txn(ctx, r)
		require.NoError(t, err)
	}
	_, err := n.KV.Put(ctx, &api.PutOp{Key: []byte("mine"), Value: []byte("x")})
	require.NoError(t, err)
	set := n.KV.NewWatches()
	defer set.Close()
	calls := 0
	set.OnIdle(func() { calls++ })
	_, err = set.Add(ctx, 1, &api.WatchRequest{Exact: true, Start: []byte("mine"), From: 1})
	require.NoError(t, err)
	step, err := set.Next(ctx)
	require.NoError(t, err)
	require.NoError(t, step.Err)
	require.Len(t, step.Batch.Events, 1)
	require.GreaterOrEqual(t, calls, 2, "nothing was done while the history was read")
}

// unreadable is a replica whose reads fail while failures is positive.
type unreadable struct {
	replica.Replica
	failures *atomic.Int64
}

func (u unreadable) View(ctx context.Context, c replica.Consistency) (*state.View, replica.Lag, error) {
	if u.failures.Add(-1) >= 0 {
		return nil, replica.Lag{}, errs.New(errs.ShuttingDown, "the state is closed")
	}
	return u.Replica.View(ctx, c)
}

// A progress request fails if the state cannot be read, and is not retried in a busy loop.
func TestProgressRequestReportsAReadError(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var failures atomic.Int64
		n := localNodeOver(t, nil, func(r replica.Replica) replica.Replica { return unreadable{r, &failures} })
		ctx := wait.Context(t)
		set := n.KV.NewWatches()
		defer set.Close()
		from, err := set.Add(ctx, 1, &api.WatchRequest{Now: true})
		require.NoError(t, err)

		failures.Store(1000)
		set.Progress(1)
		_, err = set.Next(ctx)
		require.Equal(t, errs.ShuttingDown, errs.CodeOf(err), "%v", err)

		failures.Store(0)
		step, err := set.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, from, step.Batch.Revision, "the request is still pending")
	})
}

// The failure of a watch does not remove another watch that has reused its ID during the step.
func TestFailedWatchKeepsItsReplacement(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var failures atomic.Int64
		n := localNodeOver(t, nil, func(r replica.Replica) replica.Replica { return unreadable{r, &failures} })
		ctx := wait.Context(t)
		_, err := n.KV.Put(ctx, &api.PutOp{Key: []byte("k")})
		require.NoError(t, err)
		set := n.KV.NewWatches()
		defer set.Close()
		_, err = set.Add(ctx, 1, &api.WatchRequest{From: 1})
		require.NoError(t, err)

		set.OnIdle(func() {
			set.Remove(1)
			_, err := set.Add(ctx, 1, &api.WatchRequest{Now: true})
			require.NoError(t, err)
			set.Progress(1)
			synctest.Wait()
			failures.Store(1)
			set.OnIdle(nil)
		})
		step, err := set.Next(ctx)
		require.NoError(t, err)
		require.NoError(t, step.Err)
		require.True(t, set.Remove(1))
	})
}
