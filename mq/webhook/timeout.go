package webhook

import (
	"context"
	"fmt"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/clock"
)

// withTimeout is like context.WithTimeout, except that the last part of the time starts only when the rest has passed.
// If the process was stalled meanwhile, the response may be waiting in the socket. A single timer would win the race
// against reading it, and the endpoint would get the message again although it has responded in time.
func withTimeout(ctx context.Context, c clock.Clock, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	last := min(timeout/10, 500*time.Millisecond)

	go func() {
		if sleep.On(ctx, c, timeout-last) && sleep.On(ctx, c, last) {
			cancel(fmt.Errorf("no response within the timeout of %s: %w", timeout, context.DeadlineExceeded))
		}
	}()
	return ctx, func() { cancel(nil) }
}
