// Package sleep provides sleeps that can be cancelled. Each function reports
// whether it slept for the whole duration. A duration of zero or less only checks
// for cancellation.
//
// Every package but the appliers may import it, including the Go SDK.
package sleep

import (
	"context"
	"time"

	"nekoq/services/clock"
)

// For sleeps for d on the system clock. It returns false if ctx ends first.
func For(ctx context.Context, d time.Duration) bool {
	return Unless(ctx.Done(), d)
}

// On sleeps for d on the clock c. It returns false if ctx ends first.
func On(ctx context.Context, c clock.Clock, d time.Duration) bool {
	return ctx.Err() == nil && (d <= 0 || clock.Sleep(ctx, c, d) == nil)
}

// UntilTick paces a loop that polls for as long as its node runs. It sleeps for at most period on the clock c,
// and wakes together with the node's other loops. It returns false if ctx ends first.
func UntilTick(ctx context.Context, c clock.Clock, period time.Duration) bool {
	return On(ctx, c, clock.UntilTick(c.Now(), period))
}

// Unless sleeps for d on the system clock. It returns false if done is closed first.
func Unless(done <-chan struct{}, d time.Duration) bool {
	select {
	case <-done:
		return false
	default:
	}
	if d <= 0 {
		return true
	}

	select {
	case <-time.After(d):
		return true
	case <-done:
		return false
	}
}
