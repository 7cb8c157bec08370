package queuetable

import (
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// EnforceNewLimits sets the timers that bring a queue's messages within its changed AMQP definition. They keep
// their expiry.
func EnforceNewLimits(tx *state.Tx, name string, old, queue *topology.Queue) {
	for _, group := range topology.Of(tx).GroupsOf(name) {
		if group.Name == topology.DefaultGroup && queue.Expires() != old.Expires() {
			ReadUse(tx, group.Number).Write(tx, group.Number, queue.Expires())
		}
		if !queue.LimitsLength() || StoredCount(tx, group.Number).Messages == 0 {
			continue
		}

		kind := dueOverflow
		if limitsDataBytes(queue) && !limitsDataBytes(old) {
			kind = dueMeasure
		}
		tx.Put(Due, DueKey(stored.WallOf(tx), kind, stored.GroupPrefix(group.Number)), nil)
		tx.Emit(TopicDue, nil, nil)
	}
}

func limitsDataBytes(q *topology.Queue) bool { return q.AMQP != nil && q.AMQP.MaxLengthBytes != nil }

// measure fills in Entry.DataBytes for a batch of the messages that are older than their queue's x-max-length-bytes.
func (r *dueRunner) measure(from []byte) {
	group := stored.ReadGroup(from)
	queue := topology.QueueOf(r.tx, group)
	if !limitsDataBytes(&queue) {
		r.markForEviction(&queue, group)
		return
	}

	count := r.counts.get(r.tx, group)
	rows := 0
	r.tx.Scan(Messages, from, stored.PrefixEnd(stored.GroupPrefix(group)), func(key, row []byte) bool {
		if rows == MaxRowsPerCommand || (rows > 0 && r.tx.OverBudget()) {
			r.tx.Put(Due, DueKey(r.now, dueMeasure, key), nil)
			return false
		}
		rows++

		entry := stored.Intact(DecodeEntry(row))
		r.tx.Spend(int(entry.Bytes))
		if entry.DataBytes == 0 {
			message := stored.Intact(stored.DecodeMessage(stored.Intact(entry.readMessage(r.tx))))
			entry.DataBytes = uint64(len(message.Data))
			count.DataBytes += entry.DataBytes
			r.tx.Put(Messages, readSlot(key).key(group), entry.append(nil))
		}
		return true
	})
	r.markForEviction(&queue, group)
}
