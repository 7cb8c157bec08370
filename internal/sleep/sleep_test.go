package sleep_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/sleep"
	"nekoq/services/clock"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/virtual"
)

func TestSleepEndsWithItsDurationOrItsCancellation(t *testing.T) {
	for name, sleepFor := range map[string]func(context.Context, time.Duration) bool{
		"For":    sleep.For,
		"On":     func(ctx context.Context, d time.Duration) bool { return sleep.On(ctx, clock.System(), d) },
		"Unless": func(ctx context.Context, d time.Duration) bool { return sleep.Unless(ctx.Done(), d) },
	} {
		virtual.Run(t, name, func(t *testing.T) {
			for _, c := range []struct {
				duration, cancelAfter, elapsed time.Duration
				completed                      bool
			}{
				{time.Second, time.Hour, time.Second, true},
				{time.Hour, time.Second, time.Second, false},
				{0, time.Hour, 0, true},
				{-time.Second, time.Hour, 0, true},
				{0, 0, 0, false},
			} {
				ctx, cancel := context.WithTimeout(t.Context(), c.cancelAfter)
				began := time.Now()
				completed := sleepFor(ctx, c.duration)
				cancel()

				require.Equal(t, c.completed, completed, "%+v", c)
				require.Equal(t, c.elapsed, time.Since(began), "%+v", c)
			}
		})
	}
}

func TestOnFollowsItsClockAndLeavesNoTimer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		fake := fakeclock.New(time.Now())
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		completed := make(chan bool, 2)
		go func() { completed <- sleep.On(ctx, fake, time.Minute) }()
		go func() { completed <- sleep.On(ctx, fake, time.Hour) }()
		synctest.Wait()
		require.Equal(t, 2, fake.Waiters())

		fake.Advance(time.Minute)
		require.True(t, <-completed)

		cancel()
		require.False(t, <-completed)
		require.Zero(t, fake.Waiters())
	})
}
