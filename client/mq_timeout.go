package client

import (
	"context"
	"fmt"
	"time"
)

// handleWithTimeout runs a handler in a goroutine of its own, so that the worker can go on if it never returns.
func (c *consumer) handleWithTimeout(ctx context.Context, d *delivery) outcome {
	deadline := time.Now().Add(c.sub.Timeout)
	exceeded := timeoutError(c.sub.Timeout)
	limited, cancel := context.WithDeadlineCause(ctx, deadline, exceeded)
	defer cancel()

	// Another cancellation ends limited too, but the handler may still complete its work after that.
	timedOut, stopTimer := context.WithDeadline(context.Background(), deadline)
	defer stopTimer()

	watched := d.handlerCtx.Watch(limited)
	err := c.mq.c.runOrAbandon(timedOut.Done(), handlerStopTime, func() error { return c.sub.Handle(watched, &d.m) })
	if err == errAbandoned {
		c.logAbandoned(d)
	}
	if time.Now().Before(deadline) {
		return c.outcomeOf(watched, d, err)
	}
	return c.failureOf(d, exceeded)
}

func (c *consumer) logAbandoned(d *delivery) {
	c.mq.c.cfg.faultLogger().Warn("abandoned a message handler that ignores its canceled context; it may run beside later handlers",
		"queue", c.sub.Queue, "id", d.id)
}

// timeoutError is the cause with which a handler's context ends at its time limit.
type timeoutError time.Duration

func (e timeoutError) Error() string {
	return fmt.Sprintf("timeout: the handler exceeded its time limit of %v", time.Duration(e))
}

// Unwrap matters because net/http returns a context's cause in place of its error.
func (timeoutError) Unwrap() error { return context.DeadlineExceeded }
