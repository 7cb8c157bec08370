package queuetable

import (
	"cmp"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Unlike the limits in limits.go, x-max-length and x-max-length-bytes count only ready messages, and only
// their Data. They spare the messages that consumers are about to take (see DeliveryGrace). Otherwise a
// batch of publishes would overflow a queue whose consumers are idle.

// queueLength is what a group counts toward its length limits. A nil *queueLength has no limits.
type queueLength struct {
	messages, bytes uint64
	spared          uint64 // ready messages at the head that consumers are about to take; not in the totals
	credit          uint64 // new messages for which the consumers have room after those
	recent          bool   // the last spared message is younger than DeliveryGrace
}

// measureLength returns the length of a group whose consumers are about to settle a number of deliveries.
func measureLength(tx *state.Tx, queue *topology.Queue, group uint64, count *Count, settled uint64) *queueLength {
	l := &queueLength{messages: countUnheld(tx, group, count), bytes: count.DataBytes}
	if l.bytes > 0 {
		l.bytes -= heldDataBytes(tx, group)
	}
	prefetch := reachablePrefetch(queue, ReadUse(tx, group).Prefetch)
	held := remaining(count.Messages-l.messages, settled)
	if l.credit = remaining(prefetch, held); l.credit == 0 || l.messages == 0 {
		return l
	}

	if prefetch < UnlimitedPrefetch && (l.credit >= l.messages || l.bytes == 0) && tx.AtLeastVersion(clusterversion.AMQPManagement) {
		l.spared = min(l.credit, l.messages) // whatever their age and size
		l.messages -= l.spared
		l.bytes = 0
		l.credit -= l.spared
		return l
	}

	scanReady(tx, group, func(_ slot, entry *Entry, _ *Hold) bool {
		l.recent = stored.DueAt(tx, entry.Time, entry.Time+DeliveryGrace) > stored.WallOf(tx)
		if !l.recent && prefetch >= UnlimitedPrefetch { // a consumer without a limit has stalled
			l.credit = 0
			return false
		}
		l.messages--
		l.bytes -= entry.DataBytes
		l.spared++
		l.credit--
		return l.credit > 0
	})
	return l
}

// skipsHolds reports whether to use a holdCache. Older cluster versions charge the budget for each held message.
func skipsHolds(tx *state.Tx, group uint64) bool {
	return tx.AtLeastVersion(clusterversion.AMQPManagement) && StoredCount(tx, group).Held > 0
}

// countUnheld is CountReady without a pass over the group's timers.
func countUnheld(tx *state.Tx, group uint64, count *Count) uint64 {
	if count.Held <= workIndexOf(tx).countLeased(group) || !skipsHolds(tx, group) {
		return CountReady(tx, group, count)
	}
	return count.Messages - uint64(len(holdsOf(tx, holdScope{group: group, retries: true}).held))
}

// heldDataBytes returns the part of Count.DataBytes that is in flight or in a retry delay.
func heldDataBytes(tx *state.Tx, group uint64) (bytes uint64) {
	if tx.AtLeastVersion(clusterversion.AMQPManagement) {
		return holdsOf(tx, holdScope{group: group, retries: true}).dataBytes
	}

	prefix := stored.GroupPrefix(group)
	now := instantOf(tx)
	tx.Scan(Held, prefix, stored.PrefixEnd(prefix), func(key, value []byte) bool {
		tx.Spend(len(key))
		if row, ok := tx.Get(Messages, key); ok && new(stored.Intact(record.Decode[Hold](value))).timeLeft(now) > 0 {
			bytes += stored.Intact(DecodeEntry(row)).DataBytes
		}
		return true
	})
	return bytes
}

// scanReady calls fn for each ready message of a group in delivery order, until fn returns false. hold is nil
// if the message was never delivered.
func scanReady(tx *state.Tx, group uint64, fn func(at slot, entry *Entry, hold *Hold) bool) {
	held := tx.Lookup(Held)
	defer held.Close()

	var holds record.Decoder[Hold, *Hold]
	prefix := stored.GroupPrefix(group)
	now := instantOf(tx)
	visit := func(key, value []byte) bool {
		tx.Spend(len(key))
		var hold *Hold
		if row, ok := held.Get(key); ok {
			if hold = new(stored.Intact(holds.Decode(row))); hold.timeLeft(now) > 0 {
				return true
			}
		}
		return fn(readSlot(key), new(stored.Intact(DecodeEntry(value))), hold)
	}
	if !skipsHolds(tx, group) {
		tx.Scan(Messages, prefix, stored.PrefixEnd(prefix), visit)
		return
	}

	for _, rank := range ranksOf(tx, group) {
		next := unheldRows(tx, holdScope{group: group, retries: true}, rank)
		for key, value, ok := next(); ok; key, value, ok = next() {
			if !visit(key, value) {
				return
			}
		}
	}
}

// lengthOf returns the length of a group including the messages planned so far, or nil unless its queue
// rejects publishes. Delayed and prepared messages count too, because they cannot be rejected later.
func (p *publishPlan) lengthOf(to target, count *Count) *queueLength {
	if !to.queue.RejectsPublishes() || IsSuspended(p.tx, to.queue, to.group) {
		return nil
	}
	if p.lengths == nil {
		p.lengths = map[uint64]*queueLength{}
	}

	l := p.lengths[to.group]
	if l == nil {
		l = measureLength(p.tx, to.queue, to.group, count, p.settled[to.group])
		l.messages += count.Delayed + count.Prepared
		l.messages += count.Dead - count.DeadListed // no other limit applies to those that are retried
		if p.due > 0 || p.phase.prepare {
			l.credit = 0
		}
		p.lengths[to.group] = l
	}
	return l
}

func (l *queueLength) add(m *stored.Message) {
	switch {
	case l == nil:
	case l.credit > 0:
		l.credit--
	default:
		l.messages++
		l.bytes += uint64(len(m.Data))
	}
}

// checkFits rejects a message that would exceed a length limit.
func (l *queueLength) checkFits(tx *state.Tx, to target, m *stored.Message) error {
	if l == nil || l.credit > 0 {
		return nil
	}
	argument, limit := to.queue.AMQP.Exceeded(l.messages+1, l.bytes+uint64(len(m.Data)))
	if argument == "" {
		return nil
	}

	name := topology.QueueNameOf(tx, to.group)
	return errs.New(errs.QuotaExceeded, "queue %q is full: its %s is %d; consume or purge messages", name, argument, limit).
		With(errs.Detail{Field: argument, Value: name, Limit: strconv.FormatUint(limit, 10)})
}

// checkLength is checkFits for a command that writes each message before it checks the next.
func checkLength(tx *state.Tx, to target, count *Count, m *stored.Message) error {
	if to.queue.AMQP.Fits(count.Messages+1, count.DataBytes+uint64(len(m.Data))) {
		return nil
	}
	return measureLength(tx, to.queue, to.group, count, 0).checkFits(tx, to, m)
}

// deadOnArrival returns the groups that have rejected the message and send it to their dead-letter exchange.
func (m *routedMessage) deadOnArrival() (dead []target) {
	for _, to := range m.rejectedBy {
		if to.deadLettersRejected() {
			dead = append(dead, to)
		}
	}
	return dead
}

func (to target) deadLettersRejected() bool {
	return to.queue.Forwards() && to.queue.AMQP.Overflow == topology.RejectPublishDLX
}

func (p *publishPlan) deadLetterRejected(to target, m *routedMessage, entry *Entry) {
	count := p.counts.get(p.tx, to.group)
	count.Published++

	letter := deathByLength.newLetter(p.tx, p.wall)
	letter.Priority = slotOf(to.queue, &m.message, m.id).priority()
	letter.Topic = entry.Topic
	letter.Sent = p.wall
	if err := putForward(p.tx, to, count, m.id, &letter, entry, reasonMaxLength); err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}

	// Trimming now could delete the shared body before the next group has retained it.
	if deadRulesOf(p.tx, to.queue, to.group).areExceeded(count) {
		count.scheduleDead(p.tx, to.group, p.wall)
	}
}

// enforce evicts messages while a group exceeds a limit of its queue.
func (e *eviction) enforce(queue *topology.Queue, group uint64) error {
	if err := e.dropHead(queue, group); err != nil || !queue.DropOldest {
		return err
	}
	return e.dropOldest(queue, group)
}

// dropHead dead-letters ready messages in delivery order while a drop-head queue is too long. It reads and
// writes the counters itself.
func (e *eviction) dropHead(queue *topology.Queue, group uint64) (err error) {
	if !queue.DropsHead() || IsSuspended(e.tx, queue, group) {
		return nil
	}
	tx := e.tx
	count := StoredCount(e.tx, group)
	if queue.AMQP.Fits(count.Messages, count.DataBytes) || queue.AMQP.Fits(countUnheld(tx, group, &count), count.DataBytes) {
		return nil
	}

	l := measureLength(tx, queue, group, &count, 0)
	if l.recent { // check later that the consumers have taken the spared messages
		tx.Put(Due, DueKey((e.now/DeliveryGrace+1)*DeliveryGrace, dueOverflow, stored.GroupPrefix(group)), nil)
	}
	if queue.AMQP.Fits(l.messages, l.bytes) {
		return nil
	}

	scanReady(tx, group, func(at slot, entry *Entry, hold *Hold) bool {
		if l.spared > 0 {
			l.spared--
			return true
		}
		if e.dropped >= MaxTransfer {
			tx.Put(Due, DueKey(e.now, dueOverflow, stored.GroupPrefix(group)), nil)
			return false
		}

		why := deathByLength
		if entry.Expires != 0 && entry.Expires <= e.now {
			why = deathByTTL
			count.Expired++
		}
		if hold != nil {
			workIndexOf(tx).dropTimer(location{group, at}, hold)
		}
		err = deadLetterMessage(tx, queue, group, &count, at, entry, why, e.now)
		e.dropped++
		l.messages--
		l.bytes -= entry.DataBytes
		return err == nil && !queue.AMQP.Fits(l.messages, l.bytes)
	})

	limitErr := limitDead(tx, group, &count)
	count.write(tx, group)
	return cmp.Or(err, limitErr)
}

// EnforceLength is dropHead for a command that evicts from one group.
func EnforceLength(tx *state.Tx, queue *topology.Queue, group uint64) error {
	return (&eviction{tx: tx, now: stored.WallOf(tx)}).dropHead(queue, group)
}

// dropHeads calls dropHead for each group, or leaves that to the leader's loop. The counters must have been written.
func (c *countCache) dropHeads(tx *state.Tx, now uint64) error {
	evictor := eviction{tx: tx, now: now}
	for _, g := range c.groups {
		queue := topology.QueueOf(tx, g.group)
		if queue.DropsHead() && tx.OverBudget() {
			tx.Put(Due, DueKey(now, dueOverflow, stored.GroupPrefix(g.group)), nil)
		} else if err := evictor.dropHead(&queue, g.group); err != nil {
			return err
		}
	}
	return nil
}
