package client

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/api"
)

// awaitCapacity waits until there is prefetch capacity, and either a worker is idle or half of the
// capacity is free. It returns the number of messages to request.
func (c *consumer) awaitCapacity(ctx context.Context) int {
	for {
		c.mu.Lock()
		window := c.sub.Prefetch
		if c.stalled {
			window = c.sub.Workers
		}
		free, idle := window-c.unhandled, c.running+len(c.ready) < c.sub.Workers
		c.mu.Unlock()

		if free > 0 && (idle || 2*free >= window) {
			return free
		}
		if !wake.Wait(ctx, c.capacityFreed) {
			return 0
		}
	}
}

// returnStalled gives the waiting messages back to the queue if no handler has started for stallTime, so that
// other consumers can take them. It returns the time until the next check.
func (c *consumer) returnStalled(now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unhandled == c.running {
		return time.Hour
	}
	if left := stallTime - now.Sub(c.waitingSince); left > 0 {
		return left
	}

	giveBack := func(d *delivery, record func(outcome)) bool {
		if !d.isStored() || c.waitsForHandlerLocked(d) {
			return false
		}
		d.lost, c.stalled = true, true
		record(outcome{d: d, action: api.Return})
		return true
	}
	for order, line := range c.blocked {
		c.blocked[order] = slices.DeleteFunc(line, func(d *delivery) bool { return giveBack(d, c.addOutcomeLocked) })
	}
	c.ready = slices.DeleteFunc(c.ready, func(d *delivery) bool { return giveBack(d, c.recordLocked) })
	return stallTime
}
