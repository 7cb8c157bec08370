package queuetable

import (
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// UnusedAt returns when a queue has been unused for its x-expires. As in RabbitMQ, that time begins again after
// an outage. expiresAt is QueueUse.ExpiresAt.
func (c *FireTimers) UnusedAt(r state.Reader, queue *topology.Queue, expiresAt uint64) uint64 {
	lastUse := expiresAt - queue.Expires()
	at := stored.KeptUntil(r, lastUse, expiresAt, c.Now)
	if c.AvailableSince == 0 {
		return at
	}
	return max(at, c.AvailableSince+queue.Expires())
}
