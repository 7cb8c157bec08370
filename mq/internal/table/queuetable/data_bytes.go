package queuetable

import (
	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// countsDataBytes reports whether the new messages of a queue get Entry.DataBytes.
func countsDataBytes(r state.Reader, q *topology.Queue) bool {
	if r.ClusterVersion() < clusterversion.BodySizes {
		return limitsDataBytes(q)
	}
	return q.AMQP != nil
}

// BodyBytes returns the size of the bodies of a group's messages. Where they were not counted, it returns the stored
// size, which is larger. An upgrade counts no backlog, because it would have to rewrite all of it.
func BodyBytes(r state.Reader, q *topology.Queue, group uint64, count *Count) uint64 {
	if !countsDataBytes(r, q) || startsWithUncounted(r, group) {
		return count.Bytes
	}
	return count.DataBytes
}

func startsWithUncounted(r state.Reader, group uint64) (isUncounted bool) {
	prefix := stored.GroupPrefix(group)
	r.Scan(Messages, prefix, stored.PrefixEnd(prefix), func(_, row []byte) bool {
		entry, _ := DecodeEntry(row) // the applier reports a damaged row
		if entry.DataBytes == 0 {
			encoded, _ := entry.readMessage(r)
			message, _ := stored.DecodeMessage(encoded)
			isUncounted = len(message.Data) > 0
		}
		return false
	})
	return isUncounted
}
