package amqp

import (
	"errors"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/mq/internal/buffers"
	"nekoq/mq/internal/session"
	"nekoq/services/errs"
	"nekoq/services/memory"
)

// A publish that cannot be stored yet makes its channel's worker wait. The channel's later methods stay
// behind it, and once they fill the connection's backlog, TCP slows the client down.

const heapCheckInterval = 50 * time.Millisecond

var errLowMemory = errs.New(errs.TooManyRequests, "the node is low on memory")

// pause waits for a rate limit. The methods that have already passed it take effect meanwhile.
func (ch *channel) pause(d time.Duration) error {
	end := time.Now().Add(d)
	if err := ch.flush(); err != nil {
		return err
	}
	if !sleep.For(ch.conn.ctx, time.Until(end)) {
		return errs.From(ch.conn.ctx.Err())
	}
	return nil
}

// awaitResources retries try while it lacks disk space or memory, and reports the connection as blocked.
func (c *connection) awaitResources(try func() error) error {
	err := try()
	if shortage(err) == "" {
		return err
	}

	defer c.block(shortage(err))()
	delay := backoff.Backoff{Min: buffers.RetryDelay, Max: time.Second}
	for shortage(err) != "" && sleep.For(c.ctx, delay.Next()) {
		err = try()
	}
	return err
}

// shortage returns the reason for connection.blocked, or "" if waiting does not help against err.
func shortage(err error) string {
	switch {
	case err == errLowMemory:
		return "low on memory"
	case errors.Is(err, session.ErrStorageFull):
		return "low on disk"
	}
	return ""
}

// heapCheck caches memory.CheckHeap, which takes a lock of the runtime.
type heapCheck struct {
	interval atomic.Int64 // the number of the interval in which full was measured
	full     atomic.Bool
}

func (h *heapCheck) isFull() bool {
	if now := time.Now().UnixNano() / int64(heapCheckInterval); h.interval.Swap(now) != now {
		h.full.Store(memory.CheckHeap() != nil)
	}
	return h.full.Load()
}
