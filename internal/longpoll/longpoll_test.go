package longpoll_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/longpoll"
	"nekoq/internal/sleep"
	"nekoq/services/clock"
	"nekoq/services/testkit/virtual"
)

// slowCounter returns a read that takes two seconds and counts its calls. Call number last has the response.
func slowCounter(last int, wait longpoll.Wait) longpoll.Read[int] {
	reads := 0
	return func(ctx context.Context) (int, longpoll.Wait, error) {
		if !sleep.For(ctx, 2*time.Second) {
			return 0, nil, ctx.Err()
		}
		if reads++; reads == last {
			return reads, nil, nil
		}
		return reads, wait, nil
	}
}

// otherClock keeps the system's time, but is not recognised as the system clock.
type otherClock struct{ clock.Clock }

func TestFor(t *testing.T) {
	const s = time.Second
	never := longpoll.Signal(nil)
	for _, c := range []struct {
		name           string
		limit, timeout time.Duration // of the wait, and of the request
		wait           longpoll.Wait
		last, want     int
		err            error
	}{
		{"no wait", 0, time.Hour, never, 1, 1, nil},
		{"the wait ends during the first read", s, time.Hour, never, 1, 1, nil},
		{"the wait ends during a later read", 4 * s, time.Hour, longpoll.After(clock.System(), s), 2, 2, nil},
		{"nothing changes", 9 * s, time.Hour, never, 2, 1, nil},
		{"endless wake-ups", 9 * s, time.Hour, longpoll.Again, 100, 5, nil},
		{"the request ends during a read", 0, s, never, 1, 0, context.DeadlineExceeded},
		{"the request ends during a wait", time.Hour, 3 * s, never, 2, 1, context.DeadlineExceeded},
	} {
		virtual.Run(t, c.name, func(t *testing.T) {
			for _, on := range []clock.Clock{clock.System(), otherClock{clock.System()}} {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				got, err := longpoll.For(ctx, on, c.limit, slowCounter(c.last, c.wait))
				cancel()
				require.ErrorIs(t, err, c.err)
				require.Equal(t, c.want, got)
			}
		})
	}
}

func TestReadErrorOutlastsTheWait(t *testing.T) {
	_, err := longpoll.For(t.Context(), clock.System(), 0, func(context.Context) (int, longpoll.Wait, error) {
		return 0, nil, context.DeadlineExceeded
	})
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestUntilFindsTheLimitThroughDerivedContexts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		limited, stop := longpoll.WithWait(t.Context(), time.Second)
		defer stop()
		ctx, cancel := context.WithCancel(limited)
		defer cancel()

		got, err := longpoll.Until(ctx, slowCounter(2, longpoll.Again))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, 1, got)
	})
}

func TestWaitEndsWithTheService(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		service, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		stopped := errors.New("stopped")
		changed := make(chan struct{}, 1)
		changed <- struct{}{}

		got, err := longpoll.Until(t.Context(), slowCounter(3, longpoll.Signal(changed).Unless(service, stopped)))
		require.ErrorIs(t, err, stopped)
		require.Equal(t, 2, got)
	})
}
