package queuetable

import (
	"cmp"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// ExpiryStep is the granularity of expiry timers in milliseconds. Times are rounded up, so that one
// command expires many messages. A take checks the exact time, so no expired message is delivered.
const ExpiryStep = 20

// expiryKey returns the key in Due for the expiry of a message.
func expiryKey(expires uint64, key []byte) []byte {
	return DueKey(roundExpiry(expires), dueMessage, key)
}

func roundExpiry(at uint64) uint64 { return (at + ExpiryStep - 1) / ExpiryStep * ExpiryStep }

// DeliveryGrace is how long a consumer may need to take a new message, in milliseconds. RabbitMQ gives a
// message to a waiting consumer before a TTL or a length limit applies, but here that takes a second command.
const DeliveryGrace = 250

// timeToLive returns the shortest TTL that applies to a message in a group, or Forever.
func timeToLive(tx *state.Tx, to target, m *stored.Message) uint64 {
	ttl := cmp.Or(to.queue.TTL, Forever)
	if m.TTL > 0 || (m.AMQP != nil && m.AMQP.Expires) {
		ttl = min(ttl, m.TTL)
	}
	if q := to.queue.AMQP; q != nil && q.MessageTTL != nil {
		ttl = min(ttl, *q.MessageTTL)
	}

	if ttl < DeliveryGrace && ConsumerCount(tx, to.group) > 0 {
		return DeliveryGrace
	}
	return ttl
}

// expirePromptly expires a new message with a TTL of 0, and wakes the leader for another short one, because
// AMQP clients expect exact message counts.
func (p *publishPlan) expirePromptly(to target, at slot, entry *Entry) {
	isLater := entry.Expires > p.wall || IsSuspended(p.tx, to.queue, to.group) // its timer decides
	if isLater || p.topic.Stream != nil {                                      // a stream has yet to count the message
		p.wakeLeader = p.wakeLeader || entry.Expires < p.wall+dueSoon
		return
	}

	count := p.counts.get(p.tx, to.group)
	count.Expired++
	err := deadLetterMessage(p.tx, to.queue, to.group, count, at, entry, deathByTTL, p.wall)
	if err == nil {
		err = limitDead(p.tx, to.group, count)
	}
	if err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}
}

// expiresAt returns when the TTL of a message ends, or Forever while it is suspended. One that forwards the
// message is a delay, and deletes nothing.
func (e *Entry) expiresAt(tx *state.Tx, group, now uint64) uint64 {
	queue := topology.QueueOf(tx, group)
	pause := e.suspendedFor(tx, group, &queue)
	switch {
	case pause == Forever:
		return Forever
	case queue.Forwards():
		return stored.DueAt(tx, e.Time+pause, e.Expires+pause)
	default:
		return stored.KeptUntil(tx, e.Time+pause, e.Expires+pause, now)
	}
}

func (e *Entry) isExpired(tx *state.Tx, group, now uint64) bool {
	return e.Expires != 0 && e.Expires <= now && e.expiresAt(tx, group, now) <= now
}

// expire dead-letters a message whose TTL has passed, wherever it is in its group. For a message in
// flight, expiry is postponed until the hold ends, so that the consumer can finish.
func (r *dueRunner) expire(key []byte) error {
	at := location{stored.ReadGroup(key), readSlot(key)}
	row, present := r.tx.Get(Messages, key)
	if !present || !topology.GroupExists(r.tx, at.group) {
		return nil
	}
	entry, err := DecodeEntry(row)
	if err != nil || entry.Expires == 0 {
		return err
	}
	switch due := entry.expiresAt(r.tx, at.group, r.now); {
	case due == Forever:
		r.awaitResume(at.group)
		return nil
	case due > r.now: // a redrive or a suspension has renewed the TTL, or the clock has stepped
		Postpone(r.tx, roundExpiry(due), r.now, dueMessage, key)
		return nil
	}

	hold, held, err := statetable.Read[Hold](r.tx, Held, key)
	if err != nil {
		return err
	}
	if held {
		if left := hold.timeLeft(instantOf(r.tx)); left > 0 && !hold.Requeued {
			r.tx.Put(Due, expiryKey(r.now+left, key), nil)
			return nil
		}
		if hold.Final {
			return nil // the sweep dead-letters it for having used up its deliveries
		}
		workIndexOf(r.tx).dropTimer(at, &hold)
	}

	queue := topology.QueueOf(r.tx, at.group)
	count := r.counts.get(r.tx, at.group)
	count.Expired++
	return deadLetterMessage(r.tx, &queue, at.group, count, at.slot, &entry, deathByTTL, r.now)
}
