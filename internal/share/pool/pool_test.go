package pool

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/share"
)

func TestASmallHolderIsServedAtTheLimit(t *testing.T) {
	p := New(share.Limit{Max: 4, Holders: share.User})
	require.True(t, p.TryAcquire("shop", 4))
	require.False(t, p.TryAcquire("shop", 1))

	require.NoError(t, p.Acquire(t.Context(), "pay", 1, nil))
	require.False(t, p.TryAcquire("mail", 1), "the room beyond the limit is in use")
	require.Equal(t, "user shop has 4 of 4", p.Usage().String())
}

func TestTheHolderWithTheLeastGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(share.Limit{Max: 8, Holders: share.User})
		require.True(t, p.TryAcquire("shop", 7))
		require.True(t, p.TryAcquire("pay", 1))

		served := make(chan string, 3)
		for _, w := range [][2]string{{"shop", "first"}, {"shop", "second"}, {"pay", "third"}} {
			go func() {
				if p.Acquire(t.Context(), w[0], 1, nil) == nil {
					served <- w[1]
				}
			}()
			synctest.Wait()
		}

		for _, want := range []string{"third", "first", "second"} {
			p.Release("shop", 1)
			require.Equal(t, want, <-served)
		}
	})
}

func TestAWaitThatEndsTakesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(share.Limit{Max: 1, Holders: share.User})
		require.True(t, p.TryAcquire("shop", 1))

		require.ErrorIs(t, p.Acquire(t.Context(), "shop", 1, time.After(time.Second)), ErrTimeout)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, p.Acquire(ctx, "shop", 1, nil), context.DeadlineExceeded)

		p.Release("shop", 1)
		require.Zero(t, p.Usage().Used)
		require.Empty(t, p.waiters)
	})
}
