package sandbox

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOwnersWithEqualUsageTakeTurns(t *testing.T) {
	g := NewGate(2)
	first, second, third := g.enqueue("a"), g.enqueue("a"), g.enqueue("a")
	require.False(t, second.granted, "one owner does not get all slots")
	require.True(t, g.enqueue("b").granted)

	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, err := g.Enter(WithOwner(ctx, "c"))
	require.ErrorIs(t, err, context.DeadlineExceeded)

	late := g.enqueue("c")
	g.finish(first, 0)
	g.finish(second, 0)
	require.True(t, late.granted, "an owner does not wait for the backlog of another")
	require.False(t, third.granted)
}

func TestOwnerWithLeastUsageGoesFirst(t *testing.T) {
	g := NewGate(2)
	g.finish(g.enqueue("heavy"), 100*time.Millisecond)
	for range 10 {
		g.finish(g.enqueue("light"), time.Millisecond)
	}

	running, _ := g.enqueue("a"), g.enqueue("b")
	heavy, light := g.enqueue("heavy"), g.enqueue("light")
	g.finish(running, 0)
	require.True(t, light.granted)
	require.False(t, heavy.granted)
}

func TestSlowOwnersLeaveASlotFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGate(2)
		for _, name := range []string{"a", "b"} {
			leave, err := g.Enter(WithOwner(t.Context(), name))
			require.NoError(t, err)
			time.Sleep(time.Second)
			leave()
			g.finish(g.enqueue(name), time.Millisecond) // one short turn does not make up for it
		}

		a, b := g.enqueue("a"), g.enqueue("b")
		for range 1000 {
			healthy := g.enqueue("healthy")
			require.True(t, healthy.granted)
			g.finish(healthy, 50*time.Millisecond)
		}

		g.finish(a, time.Second)
		require.True(t, b.granted)
	})
}

func TestOldUsageIsForgotten(t *testing.T) {
	g := NewGate(2)
	g.finish(g.enqueue("gone"), time.Second)
	g.finish(g.enqueue("fixed"), time.Minute)
	for range 1000 {
		g.finish(g.enqueue("fixed"), 100*time.Millisecond)
	}
	require.NotContains(t, g.owners, "gone")
	require.False(t, g.owners["fixed"].isSlow())
}
