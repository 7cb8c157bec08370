package quota

import (
	"context"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBudgetIsBoundedAndShared(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // Reserve fails where it would wait

	budget := NewBudget(48 << 20)
	var held []*Reservation
	for owner, want := range []int{4, 2, 2, 2, 2, 0} {
		before := len(held)
		for range 64 {
			if r, err := budget.Reserve(ctx, strconv.Itoa(owner), 4<<20); err == nil {
				held = append(held, r)
			}
		}
		require.Len(t, held[before:], want)
	}
	require.True(t, held[0].Resize(5<<20))
	require.False(t, held[1].Resize(6<<20))

	_, err := budget.Reserve(ctx, "0", 0)
	require.Error(t, err, "the idle tasks of a blocked pipeline stop reading")
	idle, err := budget.Reserve(ctx, "idle", 0)
	require.NoError(t, err)
	require.True(t, idle.Resize(SmallBatchBytes))
	require.False(t, idle.Resize(SmallBatchBytes+1))

	for _, r := range held {
		r.Release()
	}
	require.Zero(t, budget.used)
	require.Empty(t, budget.batches)
	require.True(t, idle.Resize(100<<20), "no batch is too large for an empty budget")
}
