package amqptable

import (
	"math"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// unlimitedBytes is the max_bytes of a declared queue. As in RabbitMQ, only the disk limits its backlog.
const unlimitedBytes = 1 << 50

// legacyMaxBytes returns the max_bytes that a declared queue gets before stored.ManagementVersion.
func legacyMaxBytes(q *topology.AMQPQueue) uint64 {
	const base = 1 << 30
	if q.MaxLengthBytes == nil {
		return base
	}
	return min(base+*q.MaxLengthBytes, math.MaxInt64)
}

func onUpgrade(tx *state.Tx) { liftLegacyLimits(tx, "") }

// liftLegacyLimits removes that limit from a batch of queues, and leaves the rest to a timer. The stamps stay,
// because their actor owns a private queue.
func liftLegacyLimits(tx *state.Tx, from string) {
	var names []string
	topology.Of(tx).AscendQueues(from, func(name string, q topology.Queue) bool {
		if len(names) == queuetable.MaxRowsPerCommand {
			tx.Put(queuetable.Due, queuetable.DueKey(0, queuetable.DueUpgrade, []byte(name)), nil)
			return false
		}
		if q.AMQP != nil && !q.Imported && !q.DropOldest && q.MaxBytes == legacyMaxBytes(q.AMQP) {
			names = append(names, name)
		}
		return true
	})

	for _, name := range names {
		queue, _ := topology.Of(tx).GetQueue(name)
		queue.MaxBytes = unlimitedBytes
		tx.Put(topology.Queues, []byte(name), record.Encode(&queue))
	}
}
