package queuetable

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A migration from RabbitMQ fills queues whose consumers may not have moved yet. It therefore suspends their TTLs
// and length limits until the cut-over, at which the TTLs start again. Only a TTL that serves as a delay keeps
// running (delay_queue.go).
//
// After an abort, the messages still wait for a consumer, so the suspension lasts until a client publishes to the queue.
const Suspensions state.TableID = 0x1e2 // group → Suspension

// dueResume sets the timers of messages that have outlived their TTL in a suspension. Its key is where it starts
// in Messages.
const dueResume byte = 0x69

// resumeInterval is how often a queue checks whether its dead letters have got a consumer, in milliseconds.
const resumeInterval = 2_000

// Suspension is a row of Suspensions. It outlasts its end, since older messages count their TTL from then.
type Suspension struct {
	Consumed bool   // a client has consumed from the group, or polled it
	Ended    uint64 // Unix milliseconds; 0 while it lasts
}

// Fields defines the stored encoding.
func (s *Suspension) Fields(c *record.Codec) {
	c.Bool(&s.Consumed)
	c.Uint(&s.Ended)
}

// ReadSuspension returns the suspension of a queue's group, and reports whether it has ever had one.
func ReadSuspension(r state.Reader, queue *topology.Queue, group uint64) (_ Suspension, exists bool) {
	if !queue.Imported {
		return Suspension{}, false
	}

	s, exists, err := statetable.Read[Suspension](r, Suspensions, stored.GroupPrefix(group))
	if _, applying := r.(*state.Tx); applying && err != nil {
		panic(err) // corrupt row: the state machine stops the node
	}
	return s, exists
}

func (s Suspension) write(tx *state.Tx, group uint64) {
	tx.Put(Suspensions, stored.GroupPrefix(group), record.Encode(&s))
}

// IsSuspended reports whether the TTLs and length limits of a group are suspended.
func IsSuspended(r state.Reader, queue *topology.Queue, group uint64) bool {
	s, exists := ReadSuspension(r, queue, group)
	return exists && s.Ended == 0
}

// Suspend begins the suspension of an imported queue's group, unless it has begun.
func Suspend(tx *state.Tx, queue *topology.Queue, group uint64) {
	if !tx.AtLeastVersion(clusterversion.SuspendedLimits) || IsSuspended(tx, queue, group) {
		return
	}
	earlier, _ := ReadSuspension(tx, queue, group)
	Suspension{Consumed: earlier.Consumed || ConsumerCount(tx, group) > 0}.write(tx, group)
}

// WatchConsumers prepares a queue that NekoQ had before the migration. Its limits apply until it gets messages
// from RabbitMQ, so its row only records whether it has consumers.
func WatchConsumers(tx *state.Tx, queue *topology.Queue, group uint64) {
	const beforeAllMessages = 1
	if _, exists := ReadSuspension(tx, queue, group); !exists && tx.AtLeastVersion(clusterversion.SuspendedLimits) {
		Suspension{Consumed: ConsumerCount(tx, group) > 0, Ended: beforeAllMessages}.write(tx, group)
	}
}

// NoteConsumer records that a client consumes from a group, or polls it.
func NoteConsumer(tx *state.Tx, queue *topology.Queue, group uint64) {
	if s, exists := ReadSuspension(tx, queue, group); exists && !s.Consumed {
		s.Consumed = true
		s.write(tx, group)
	}
}

// EndSuspension starts the TTLs and the x-expires of a suspended group again. Its length limits apply from the
// next message on.
func EndSuspension(tx *state.Tx, queue *topology.Queue, group uint64) {
	s, exists := ReadSuspension(tx, queue, group)
	if !exists || s.Ended != 0 {
		return
	}

	s.Ended = stored.WallOf(tx)
	s.write(tx, group)
	RenewQueue(tx, topology.QueueNameOf(tx, group), queue)

	if StoredCount(tx, group).Messages > 0 {
		tx.Put(Due, DueKey(s.Ended, dueResume, stored.GroupPrefix(group)), nil)
		tx.Emit(TopicDue, nil, nil)
	}
}

// endAbortedSuspension precedes a client's publish to a group.
func endAbortedSuspension(tx *state.Tx, to target) {
	if !IsSuspended(tx, to.queue, to.group) {
		return
	}
	if migration := stored.Intact(migrationtable.Get(tx, migrationtable.RabbitMQ)); !migration.InProgress() {
		EndSuspension(tx, to.queue, to.group)
	}
}

// suspendedFor returns the milliseconds by which a suspension postpones the expiry of a message, or Forever while
// it lasts.
func (e *Entry) suspendedFor(tx *state.Tx, group uint64, queue *topology.Queue) uint64 {
	s, exists := ReadSuspension(tx, queue, group)
	hasEnded := s.Ended != 0
	switch {
	case !exists, hasEnded && e.Time >= s.Ended:
		return 0
	case s.mayDelay(queue) && e.isDelayedForConsumer(tx, group):
		return 0
	case hasEnded:
		return s.Ended - e.Time
	default:
		return Forever
	}
}

// mayDelay reports whether the queue could be a delay queue, which has dead letters and no consumers.
func (s Suspension) mayDelay(queue *topology.Queue) bool { return queue.Forwards() && !s.Consumed }

// awaitResume replaces the timer of a suspended message. One timer for the group finds out when the message has
// become a delayed one.
func (r *dueRunner) awaitResume(group uint64) {
	queue := topology.QueueOf(r.tx, group)
	if s, _ := ReadSuspension(r.tx, &queue, group); s.mayDelay(&queue) {
		next := (r.now/resumeInterval + 1) * resumeInterval
		r.tx.Put(Due, DueKey(next, dueResume, stored.GroupPrefix(group)), nil)
	}
}

// resume sets the timers of a batch of messages. It stops at the first one that is still suspended.
func (r *dueRunner) resume(from []byte) {
	group := stored.ReadGroup(from)
	if !topology.GroupExists(r.tx, group) {
		return
	}

	rows := 0
	r.tx.Scan(Messages, from, stored.PrefixEnd(stored.GroupPrefix(group)), func(key, row []byte) bool {
		if rows == MaxRowsPerCommand || (rows > 0 && r.tx.OverBudget()) {
			r.tx.Put(Due, DueKey(r.now, dueResume, key), nil)
			return false
		}
		rows++

		entry := stored.Intact(DecodeEntry(row))
		if entry.Expires == 0 {
			return true
		}
		due := entry.expiresAt(r.tx, group, r.now)
		if due == Forever {
			r.awaitResume(group)
			return false
		}
		r.tx.Put(Due, expiryKey(due, key), nil)
		return true
	})
}
