package amqp

import (
	"maps"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// A client whose node has died can reconnect before that node's lease ends, and then conflicts with its own
// exclusive queues and consumers. Many clients try to recover them only once.

const (
	failoverMargin = 10 * time.Second // beyond the TTL of a lease, for an election
	failoverPoll   = 50 * time.Millisecond
	overdueRenewal = time.Second
)

// retryAfterFailover repeats a method that conflicts with another connection, once that cannot be of a dead node.
func (c *connection) retryAfterFailover(method func() error) error {
	if err := method(); !topology.IsLocked(err) && !amqptable.IsInExclusiveUse(err) {
		return err
	}
	c.awaitLeases(replica.Linearizable, 0)
	return method()
}

// awaitAutoDeletes waits for the cleanup after a large deletion, which may still remove auto-delete exchanges.
func (c *connection) awaitAutoDeletes() {
	for start := time.Now(); c.listener.localTopology().HasTombstones() && time.Since(start) < failoverMargin && c.reading.Err() == nil; {
		sleep.For(c.reading, failoverPoll)
	}
}

// awaitLeases waits until each other node has renewed its lease, or has lost what its connections owned. A
// positive lag selects only the nodes whose last renewal is that much older than this node's.
func (c *connection) awaitLeases(first replica.Consistency, lag time.Duration) {
	read := func(consistency replica.Consistency) map[uint64]uint64 {
		deadlines, _ := replica.Read(c.reading, c.listener.deps.Replica, consistency, func(v *state.View) map[uint64]uint64 {
			return amqptable.OtherOwners(v, c.session.Client().Lease, uint64(lag.Milliseconds()))
		})
		return deadlines // the method that follows reports a failure
	}

	waiting := read(first)
	timeout := c.listener.sessions.TTL() + failoverMargin
	for start := time.Now(); len(waiting) > 0 && time.Since(start) < timeout && sleep.For(c.reading, failoverPoll); {
		current := read(replica.Stale)
		maps.DeleteFunc(waiting, func(lease, before uint64) bool {
			deadline, owns := current[lease]
			return !owns || deadline > before
		})
	}
}
