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

// NextRenewal stands in for AvailableSince below clusterversion.OutageTimers. If the timers would delete a queue
// that an outage has kept its clients from, it returns a take without workers, which counts as a use in every version.
func NextRenewal(v *state.View, timers FireTimers) (renewal *Take) {
	// The command fires MaxRowsPerCommand timers, but the first ones may be gone by then.
	rows, _ := stored.FirstKeys(v, Due, nil, DueKey(timers.Now+1, 0, nil), 2*MaxRowsPerCommand)

	topo := topology.Read(v)
	for _, row := range rows {
		_, kind, key := splitDueKey(row)
		if kind != DueQueue {
			continue
		}

		number := stored.ReadGroup(key)
		group, _ := topo.GetGroupByNumber(number)
		queue, _ := topo.GetQueue(group.Queue)
		expiresAt := ReadUse(v, number).ExpiresAt
		if expiresAt == 0 || expiresAt > timers.Now || queue.Exclusive() { // nobody can return to an exclusive queue
			continue
		}
		if timers.UnusedAt(v, &queue, expiresAt) > timers.Now {
			return &Take{Queue: group.Queue, Group: group.Name}
		}
	}
	return nil
}
