package queuetable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A delayed exchange routes a message only when it is due. Until then the message is a row of Delayed that
// counts toward the limits of the exchange, and that users list and cancel like any other.

// postpones reports whether the plan's own exchange delays m.
func (p *publishPlan) postpones(m *routedMessage) bool { return slices.Contains(m.delayedBy, p.name) }

// admitToExchanges counts a message in all exchanges that delay it, or in none.
func (p *publishPlan) admitToExchanges(m *routedMessage) error {
	size := uint64(len(m.bytes))
	for _, name := range m.delayedBy {
		if !p.counts.get(p.tx, p.topo.SharedTopic(name).Number).FitsUnrouted(size) {
			return errs.New(errs.QuotaExceeded, "%s has reached the limit of %d delayed messages or %d bytes; wait, or cancel some",
				topology.DescribeExchange(name), MaxUnroutedMessages, MaxUnroutedBytes)
		}
	}
	if p.delayedBytes += len(m.delayedBy) * (len(m.bytes) + targetCost); p.delayedBytes > state.MaxAtomicBytes {
		return errs.New(errs.TooLarge, "the copies for delayed exchanges need %d bytes, over the limit of %d; publish less at once, or bind fewer of them",
			p.delayedBytes, state.MaxAtomicBytes)
	}
	if p.phase.prepare {
		return nil
	}

	for _, name := range m.delayedBy {
		count := p.counts.get(p.tx, p.topo.SharedTopic(name).Number)
		count.Delayed++
		count.Bytes += size
	}
	return nil
}

// storeInExchanges writes a copy of m for each exchange that delays it.
func (p *publishPlan) storeInExchanges(m *routedMessage) {
	const maxCopies = state.MaxAtomicBytes / targetCost // see admitToExchanges
	id := m.id
	at := p.wall + m.message.Delay()
	for i, name := range m.delayedBy {
		if name != p.name { // queues may have the message under its own ID
			id.Place = (m.id.Place+1)*maxCopies + uint32(i)
		}
		d := DelayedMessage{
			At: max(at, p.due), Relative: at >= p.due || p.relative, Time: p.wall,
			Topic: name, Number: p.topo.SharedTopic(name).Number, Message: m.bytes, Listed: true, Unrouted: true, NeedsQueue: m.needsQueue,
		}
		indexDelayed(p.tx, d.Number, p.counts.get(p.tx, d.Number), id)
		p.tx.Put(Delayed, id.Append(nil), record.Encode(&d))
		p.tx.Put(Due, DueKey(d.At, dueDelivery, id.Append(nil)), nil)
	}
	p.wakeLeader = p.wakeLeader || at < p.wall+dueSoon
}

// routeDelayed publishes a message that is due. It stays in its exchange until every queue had room for it.
func (t *transferOp) routeDelayed(key []byte) error {
	d, present, err := statetable.Read[DelayedMessage](t.tx, Delayed, key)
	if err != nil || !present || !topology.OwnerExists(t.tx, d.Number) {
		return err
	}
	m, err := stored.DecodeMessage(d.Message)
	if err != nil {
		return err
	}
	m.NegateDelay()

	owed, problem := t.republish(d.Topic, &routedMessage{message: m, wasDelayed: true, needsQueue: d.NeedsQueue}, d.Owed, true /* retries */)
	isDropped := problem == noRoute && !d.NeedsQueue
	if isDropped && t.tx.AtLeastVersion(clusterversion.StoredIDsOnly) { // no queue has stored it, so it may be published again
		exchange := dedupeScope{topic: d.Number}
		if err := exchange.forgetUniqueID(t.tx, stored.ReadID(key), d.Message); err != nil {
			return err
		}
	}
	if problem == "" || isDropped {
		t.tx.DeleteFound(Delayed, key)
		d.release(t.tx, &t.counts, stored.ReadID(key))
		return nil
	}

	if !slices.Equal(owed, d.Owed) {
		d.Owed = owed
		t.tx.Put(Delayed, key, record.Encode(&d))
	}
	t.tx.Put(Due, DueKey(nextRetry(d.At, t.wall), dueDelivery, key), nil)
	return nil
}

// CountWaiting is the topology.WaitingHook.
func CountWaiting(tx *state.Tx, topic uint64) uint64 { return StoredCount(tx, topic).Delayed }

// leaveExchange follows the release of a message, and lets an exchange go that has only waited for it.
func (d *DelayedMessage) leaveExchange(tx *state.Tx, counts *countCache) {
	topic, _ := topology.Of(tx).TopicByNumber(d.Number)
	if topic.AwaitsDeletion && counts.get(tx, d.Number).Delayed == 0 {
		tx.Put(Due, DueKey(0, dueAutoDelete, []byte(d.Topic)), nil)
	}
}

// dropUnrouted deletes a batch of the messages that wait in a deleted exchange, and reports whether none is left.
func dropUnrouted(tx *state.Tx, number uint64) (done bool) {
	prefix := stored.TopicKey(number)
	keys, more := stored.FirstKeys(tx, DelayedFor, prefix, stored.PrefixEnd(prefix), MaxRowsPerCommand)
	for _, key := range keys {
		if tx.OverBudget() {
			return false
		}
		id := key[stored.PrefixBytes:]
		d := stored.MustRead[DelayedMessage](tx, Delayed, id)
		if d.Number != number {
			return true // number is that of a group, whose delayed messages outlive it
		}

		tx.Spend(len(d.Message))
		tx.DeleteFound(DelayedFor, key)
		if d.Unrouted {
			tx.DeleteFound(Delayed, id)
			tx.Delete(Due, DueKey(d.At, dueDelivery, id))
		}
	}
	return !more
}
