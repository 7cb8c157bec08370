package client

import (
	"context"
	"fmt"
	"time"
)

// handlerStopTime is how long a consumer waits for a handler that has exceeded its time limit. Without that wait,
// even a handler that obeys its cancellation could overlap with the next delivery of its ordering key.
const handlerStopTime = time.Second

// handleWithTimeout runs a handler in a goroutine of its own, so that the worker can go on if it never returns.
func (c *consumer) handleWithTimeout(ctx context.Context, d *delivery) outcome {
	deadline := time.Now().Add(c.sub.Timeout)
	exceeded := timeoutError(c.sub.Timeout)
	limited, cancel := context.WithDeadlineCause(ctx, deadline, exceeded)
	defer cancel()

	returned := make(chan error, 1)
	go c.mq.c.runHandler(func() error { return c.sub.Handle(limited, &d.m) }, func(err error) { returned <- err })

	select {
	case err := <-returned:
		if time.Now().Before(deadline) {
			return c.outcomeOf(ctx, d, err)
		}
	case <-time.After(time.Until(deadline.Add(handlerStopTime))):
		c.mq.c.cfg.Logger.Warn("a message handler ignores its canceled context, and now runs beside later handlers",
			"queue", c.sub.Queue, "id", d.m.ID)
	}
	return c.failureOf(d, exceeded)
}

// timeoutError is the cause with which a handler's context ends at its time limit.
type timeoutError time.Duration

func (e timeoutError) Error() string {
	return fmt.Sprintf("timeout: the handler exceeded its time limit of %v", time.Duration(e))
}

// Unwrap matters because net/http returns a context's cause in place of its error.
func (timeoutError) Unwrap() error { return context.DeadlineExceeded }
