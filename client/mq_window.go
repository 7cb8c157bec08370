package client

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/api"
)

const (
	// An adaptive window holds the work of prefetchTime, but no more than maxAdaptiveWindow messages.
	prefetchTime      = 250 * time.Millisecond
	maxAdaptiveWindow = 256

	// stallTime is how long messages may wait before they are returned to the queue; see returnStalled.
	stallTime = time.Second
)

// window decides how many unhandled messages a consumer holds. With too few, short handlers wait for a round trip
// after each message. With too many, messages wait behind slow handlers while other consumers are idle.
type window struct {
	workers  int
	prefetch int // 0 makes the window adaptive

	handlerTime time.Duration // a moving average; 0 until a handler has finished
	stalled     bool          // messages were returned, and no handler has finished quickly since

	// These describe the latest take.
	received   int
	drained    bool // it got fewer messages than it asked for
	noPrefetch bool // see api.Taken
}

func (w *window) isAdaptive() bool { return w.prefetch == 0 }

func (w *window) size() int {
	switch {
	case w.stalled:
		return w.workers
	case !w.isAdaptive():
		return max(w.prefetch, w.workers)
	case w.noPrefetch, w.handlerTime == 0:
		return w.workers
	}

	perWorker := int(min(prefetchTime/w.handlerTime, maxAdaptiveWindow))
	return max(min(perWorker*w.workers, maxAdaptiveWindow), w.workers)
}

// nextTake returns how many messages to request now, which may be none. While all workers are busy, it waits until
// half of the window is free, so that takes are few and large.
func (w *window) nextTake(unhandled int, hasIdleWorker bool) int {
	size := w.size()
	free := max(size-unhandled, 0)

	switch {
	case !hasIdleWorker && 2*free < size:
		return 0
	case !w.isAdaptive():
		return free
	case !hasIdleWorker && w.drained:
		// The take would wait in the server, and get the next message although another consumer may be idle.
		return 0
	default:
		// Only a backlog makes takes large. In a quiet queue, one consumer would otherwise get a whole burst of slow
		// messages, because its earlier ones were quick.
		return min(free, max(2*w.received, w.workers))
	}
}

func (w *window) noteHandler(elapsed time.Duration) {
	if elapsed < stallTime {
		w.stalled = false
	}

	elapsed = max(elapsed, time.Nanosecond) // a coarse clock may not have advanced
	if w.handlerTime == 0 {
		w.handlerTime = elapsed
	}
	w.handlerTime = (3*w.handlerTime + elapsed) / 4
}

func (c *consumer) noteTake(limit int, taken *api.Taken) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.window.received = len(taken.Messages)
	c.window.drained = len(taken.Messages) < limit
	c.window.noPrefetch = taken.NoPrefetch
}

// awaitCapacity waits until the window has room, and returns the number of messages to request. It also waits for
// returned messages to reach the queue, because the take would otherwise overtake them.
func (c *consumer) awaitCapacity(ctx context.Context) int {
	for {
		c.mu.Lock()
		hasIdleWorker := c.running+len(c.ready) < c.sub.Workers
		limit := c.window.nextTake(c.unhandled, hasIdleWorker)
		isReturning := c.returning > 0
		c.mu.Unlock()

		if limit > 0 && !isReturning {
			return limit
		}
		if !wake.Wait(ctx, c.capacityFreed) {
			return 0
		}
	}
}

// returnStalled gives the waiting messages back to the queue once they are overdue, so that other consumers can
// take them. It returns the time until the next check.
func (c *consumer) returnStalled(now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unhandled == c.running {
		return time.Hour
	}
	if left := c.overdueAtLocked().Sub(now); left > 0 {
		return left
	}

	giveBack := func(d *delivery, record func(outcome)) bool {
		if !d.isStored() || c.waitsForHandlerLocked(d) {
			return false
		}
		d.lost, c.window.stalled = true, true
		record(outcome{d: d, action: api.Return})
		return true
	}
	for order, line := range c.blocked {
		c.blocked[order] = slices.DeleteFunc(line, func(d *delivery) bool { return giveBack(d, c.addOutcomeLocked) })
	}
	c.ready = slices.DeleteFunc(c.ready, func(d *delivery) bool { return giveBack(d, c.recordLocked) })
	return stallTime
}

// overdueAtLocked returns when the waiting messages must go back to the queue. That is when no handler has started
// for stallTime, or sooner if an adaptive window has turned out to be too large.
func (c *consumer) overdueAtLocked() time.Time {
	hasGrown := c.window.isAdaptive() && c.unhandled > c.sub.Workers
	if !hasGrown {
		return c.waitingSince.Add(stallTime)
	}
	if c.window.noPrefetch { // the queue was changed while a large take waited
		return c.waitingSince
	}

	// Handlers that have slowed down to half a second never stall, but need two minutes for a full window.
	oldest := c.waitingSince
	for _, d := range c.unsettled {
		isWaiting := d.phase == queued && d.started.IsZero()
		if isWaiting && d.isStored() && d.arrived.Before(oldest) {
			oldest = d.arrived
		}
	}
	return oldest.Add(stallTime)
}
