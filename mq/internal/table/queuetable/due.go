package queuetable

import (
	"cmp"
	"encoding/binary"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The kinds of timer in Due. A row's key is the time, the kind, and the key of the object that the timer is for.
const (
	dueDelivery  byte = iota // deliver a delayed message; key: its ID
	dueCheckBack             // ask the producer about a prepared message; key: its ID
	dueExpiry                // sweep a group's expired messages (cluster version 1)
	dueSeen                  // delete a bucket of Seen
	dueAckedHold             // delete a hold that was acknowledged but never released
	dueLog                   // trim a topic's retained messages by age
	dueOverflow              // continue evicting from a group that is over its limit
	dueMessage               // expire a message; key: its key in Messages
	dueDead                  // trim a group's dead letters
	dueAlias                 // delete a row of Aliases
	dueReview                // review the timers after the clock went back; key: the timer below which it continues
	dueIsolation             // wake the consumers after the pause for a verdict; key: the group
)

// The kinds of timer for streams.
const (
	dueStream        byte = 0x40 + iota // enforce a stream's limits; key: its name
	dueStreamMessage                    // expire a stream's message; key: its ID and the stream's name
	dueFill                             // continue a consumer's backfill
)

// The kinds of timer for AMQP.
const (
	DueLease       byte = 0x60 + iota // continue to release what depended on a listener's lease; key: its ID
	DueQueue                          // delete an unused queue
	dueForward                        // the forwarding list is not empty; no key
	DueVirtualHost                    // continue to delete a virtual host; key: its name
	dueRetry                          // forward a dead letter again; key: its key in Dead, and its time
	DueUpgrade                        // continue to lift the limits of older queues; key: the next name
	dueAutoDelete                     // the last message has left an exchange that awaits its deletion; key: its name
)

// dueMeasure continues to fill in Entry.DataBytes. Its key is where it starts in Messages.
const dueMeasure byte = 0x68

// DueKey returns the key of a timer. at is in Unix milliseconds.
func DueKey(at uint64, kind byte, key []byte) []byte {
	b := make([]byte, 0, 9+len(key))
	return append(append(binary.BigEndian.AppendUint64(b, at), kind), key...)
}

// splitDueKey is the inverse of DueKey.
func splitDueKey(timer []byte) (at uint64, kind byte, key []byte) {
	return binary.BigEndian.Uint64(timer), timer[8], timer[9:]
}

// dueSoon is the delay in milliseconds below which a publish wakes the leader's loop. The loop's regular
// ticks find longer delays in time.
const dueSoon = 1_000

// NextDue returns the time of the earliest timer in Unix milliseconds.
func NextDue(r state.Reader) (at uint64, ok bool) {
	r.Scan(Due, nil, nil, func(k, _ []byte) bool {
		at = binary.BigEndian.Uint64(k)
		ok = true
		return false
	})
	return at, ok
}

// FireTimers is the payload of KindCome, which fires the timers that are due at Now, the leader's
// time in Unix milliseconds.
type FireTimers struct {
	Now uint64
	// HoldsForwards leaves dead letters where they are. Queues share the body of a message, but each of their
	// forwarded dead letters is a copy, so forwarding can fill a disk.
	HoldsForwards bool
	// AvailableSince is the end of the last outage (package availability), or 0.
	AvailableSince uint64
}

// Fields defines the stored encoding.
func (c *FireTimers) Fields(codec *record.Codec) {
	codec.Uint(&c.Now)
	if codec.Since(clusterversion.HeldForwards, c.HoldsForwards || c.AvailableSince != 0) {
		codec.Bool(&c.HoldsForwards)
	}
	if codec.Since(clusterversion.OutageTimers, c.AvailableSince != 0) {
		codec.Uint(&c.AvailableSince)
	}
}

// TimerHook fires a timer of a kind whose applier is built on this package. If done is false, the timer stays.
type TimerHook func(tx *state.Tx, kind byte, key []byte, p *FireTimers) (done bool, err error)

func applyDue(tx *state.Tx, cmd *command.Command, p *FireTimers, fireAMQP TimerHook) ([]byte, error) {
	if _, recorded := state.LastClockStep(tx); recorded {
		p.Now = min(p.Now, stored.WallOf(tx)) // the clock may have gone back since the leader read it
	}
	due := dueRunner{tx: tx, cmd: cmd, now: p.Now, fireAMQP: fireAMQP, payload: p}
	rows, more := stored.FirstKeys(tx, Due, nil, DueKey(p.Now+1, 0, nil), MaxRowsPerCommand)
	moved := BatchResult{More: more}
	for _, row := range rows {
		if tx.OverBudget() {
			moved.More = true
			break
		}
		done, err := due.handle(splitDueKey(row))
		if err != nil {
			return nil, err
		}
		if done {
			tx.Delete(Due, row) // the handler may have deleted the row already
		}
		moved.More = moved.More || !done
		moved.Count++
	}
	if err := due.flush(); err != nil {
		return nil, err
	}
	evictor := eviction{tx: tx, now: p.Now}
	for _, group := range due.evictGroups {
		queue := topology.QueueOf(tx, group)
		if err := evictor.enforce(&queue, group); err != nil {
			return nil, err
		}
	}

	if err := forwardDeadLetters(tx, p, due.publishes); err != nil {
		return nil, err
	}
	moved.More = moved.More || IsForwarding(tx) || len(due.publishes) > 0
	return record.Encode(&moved), nil
}

// dueRunner fires the due timers of one KindCome command.
type dueRunner struct {
	tx       *state.Tx
	cmd      *command.Command
	now      uint64
	counts   countCache
	fireAMQP TimerHook
	payload  *FireTimers
	// evictGroups lists the groups of evicting queues whose limits are enforced at the end of the command.
	evictGroups []uint64
	publishes   [][]byte // the fired timers that are left to publishTimers
}

// flush enforces the dead-letter limits, and writes and clears the cached counters.
func (r *dueRunner) flush() error {
	if err := r.counts.limitDead(r.tx); err != nil {
		return err
	}
	r.counts.write(r.tx, true /* ready */)
	r.counts = countCache{}
	return nil
}

func onlyFreesSpace(kind byte) bool {
	return kind == dueSeen || kind == dueAckedHold || kind == dueAlias
}

// handle fires one timer. If done is false, the timer stays and the next command continues its work.
func (r *dueRunner) handle(at uint64, kind byte, key []byte) (done bool, err error) {
	if onlyFreesSpace(kind) && Postpone(r.tx, stored.KeptUntil(r.tx, at, at, r.now), r.now, kind, key) {
		return true, nil
	}

	switch kind {
	case dueDelivery:
		return true, r.deliverDelayed(at, stored.ReadID(key))
	case dueRetry:
		if r.payload.HoldsForwards {
			r.tx.Put(Due, DueKey(r.now+heldRetryDelay, kind, key), nil)
			return true, nil
		}
		r.publishes = append(r.publishes, DueKey(at, kind, key))
		return true, nil
	case dueCheckBack:
		return true, r.checkBack(stored.ReadID(key))
	case dueExpiry:
		if err := r.flush(); err != nil { // sweep reads and writes the counters itself
			return false, err
		}
		return sweep(r.tx, r.cmd, stored.ReadGroup(key))
	case dueMessage:
		return true, r.expire(key)
	case dueDead:
		return r.expireDead(stored.ReadGroup(key))
	case dueAlias:
		return true, r.expireAlias(key)
	case dueSeen:
		return r.expireSeen(key), nil
	case dueAckedHold:
		if hold, present, err := statetable.Read[Hold](r.tx, Held, key); err != nil || (present && hold.Acked) {
			r.tx.Delete(Held, key)
			return true, err
		}
		return true, nil
	case dueLog:
		return trimAge(r.tx, stored.ReadGroup(key), r.now), nil
	case dueStream, dueStreamMessage, dueFill:
		return r.handleStream(kind, key)
	case DueLease, DueUpgrade, DueQueue, DueVirtualHost:
		if err := r.flush(); err != nil { // they read and write the counters themselves
			return false, err
		}
		return r.fireAMQP(r.tx, kind, key, r.payload)
	case dueAutoDelete:
		if err := r.flush(); err != nil { // it reads the counters itself
			return false, err
		}
		topology.ResumeAutoDelete(r.tx, string(key))
		return true, nil
	case dueMeasure:
		r.measure(key)
		return true, nil
	case dueClassify:
		return true, r.classifyDead(key)
	case dueResume:
		r.resume(key)
		return true, nil
	case dueReview:
		return true, r.review(key)
	case dueIsolation:
		EmitReady(r.tx, stored.ReadGroup(key))
		return true, nil
	case dueForward:
		return true, nil // the command ends with forwardDeadLetters
	case dueOverflow:
		queue := topology.QueueOf(r.tx, stored.ReadGroup(key))
		r.markForEviction(&queue, stored.ReadGroup(key))
		return true, nil
	}
	return false, errs.Damaged("a timer record", "unknown kind %d", kind)
}

func (r *dueRunner) markForEviction(queue *topology.Queue, group uint64) {
	if queue.Evicts() && !slices.Contains(r.evictGroups, group) {
		r.evictGroups = append(r.evictGroups, group)
	}
}

// Postpone reports whether the time at is after now, and then sets a timer for it. A timer fires too early only
// after a step of the clock, so below clusterversion.ClockSteps it still has one.
func Postpone(tx *state.Tx, at, now uint64, kind byte, key []byte) bool {
	if at > now && tx.AtLeastVersion(clusterversion.ClockSteps) {
		tx.Put(Due, DueKey(at, kind, key), nil)
	}
	return at > now
}

func onClockBack(tx *state.Tx, _ int64) {
	workIndexOf(tx).Rebuild(tx) // a hold that the wall clock has ended may be running again
	tx.Put(Due, DueKey(0, dueReview, DueKey(Forever, 0, nil)), nil)
	tx.Emit(TopicDue, nil, nil)
}

// review fires a batch of timers early. Each finds in its row when it is really due, and sets a timer for then.
func (r *dueRunner) review(below []byte) (err error) {
	next := stored.ReviewTimers(r.tx, Due, below, MaxRowsPerCommand, func(timer []byte) {
		_, kind, key := splitDueKey(timer)
		if onlyFreesSpace(kind) || kind == dueExpiry {
			return // that may happen late, and takes check a TTL themselves
		}
		if kind == dueCheckBack || kind == dueDelivery || kind == dueRetry {
			r.tx.Delete(Due, timer) // the others are deleted with their rows, or repeat harmlessly
		}

		done, fireErr := r.handle(r.now, kind, key)
		err = cmp.Or(err, fireErr)
		if !done {
			r.tx.Put(Due, DueKey(r.now, kind, key), nil)
		}
	})
	if next != nil {
		r.tx.Put(Due, DueKey(0, dueReview, next), nil)
	}
	return err
}

// Sweep is the payload of KindSweep.
type Sweep struct{ Group uint64 }

// Fields defines the stored encoding.
func (s *Sweep) Fields(c *record.Codec) { c.Uint(&s.Group) }

func applySweep(tx *state.Tx, cmd *command.Command, p Sweep) ([]byte, error) {
	done, err := sweep(tx, cmd, p.Group)
	return record.Encode(&BatchResult{More: !done}), err
}

// sweep dead-letters the messages of a group whose last delivery has timed out, and the expired messages
// at the head of the group. It runs as a take without workers, and reports whether it finished within the
// budget.
func sweep(tx *state.Tx, cmd *command.Command, group uint64) (done bool, err error) {
	if !topology.GroupExists(tx, group) {
		return true, nil
	}
	t := beginTake(tx, cmd, new(topology.QueueOf(tx, group)), group)
	if err := t.run(nil); err != nil {
		return false, err
	}
	return !t.overBudget(), nil
}

// Before cluster version 2, KindCome and KindSweep have no budget in bytes and copy the body of each
// dead letter. So during a rolling upgrade the leader estimates what they would copy, and proposes
// only those that stay within state.MaxAtomicBytes.
