package table

import (
	"encoding/binary"
	"slices"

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
)

// The kinds of timer for streams.
const (
	dueStream        byte = 0x40 + iota // enforce a stream's limits; key: its name
	dueStreamMessage                    // expire a stream's message; key: its ID and the stream's name
	dueFill                             // continue a consumer's backfill
)

// The kinds of timer for AMQP.
const (
	dueLease   byte = 0x60 + iota // continue to release what depended on a listener's lease; key: its ID
	dueQueue                      // delete an unused queue
	dueForward                    // the forwarding list is not empty; no key
)

func dueKey(at uint64, kind byte, key []byte) []byte {
	b := make([]byte, 0, 9+len(key))
	return append(append(binary.BigEndian.AppendUint64(b, at), kind), key...)
}

// dueSoon is the delay in milliseconds below which a publish wakes the leader's loop. The loop's regular
// ticks find longer delays in time.
const dueSoon = 1_000

// NextDue returns the time of the earliest timer in Unix milliseconds.
func NextDue(r state.Reader) (at uint64, ok bool) {
	r.Scan(Due, nil, nil, func(k, _ []byte) bool {
		at, ok = binary.BigEndian.Uint64(k), true
		return false
	})
	return at, ok
}

// FireTimers is the payload of KindCome, which fires the timers that are due at Now, the leader's
// time in Unix milliseconds.
type FireTimers struct{ Now uint64 }

// Fields defines the stored encoding.
func (c *FireTimers) Fields(codec *record.Codec) { codec.Uint(&c.Now) }

// TimerHook fires a timer of a kind whose applier is built on this package. If done is false, the timer stays.
type TimerHook func(tx *state.Tx, kind byte, key []byte, now uint64) (done bool, err error)

func applyDue(tx *state.Tx, cmd *command.Command, fireAMQP TimerHook) ([]byte, error) {
	p, err := record.Decode[FireTimers](cmd.Payload)
	if err != nil {
		return nil, err
	}

	due := dueRunner{tx: tx, cmd: cmd, now: p.Now, fireAMQP: fireAMQP}
	var rows [][]byte
	var moved BatchResult
	tx.Scan(Due, nil, dueKey(p.Now+1, 0, nil), func(k, _ []byte) bool {
		if moved.More = len(rows) == maxRowsPerCommand; !moved.More {
			rows = append(rows, k)
		}
		return !moved.More
	})
	for _, row := range rows {
		if tx.OverBudget() {
			moved.More = true
			break
		}
		done, err := due.handle(row[8], row[9:])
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
		queue := queueOf(tx, group)
		if err := evictor.enforce(&queue, group); err != nil {
			return nil, err
		}
	}

	if err := forwardDeadLetters(tx, p.Now); err != nil {
		return nil, err
	}
	moved.More = moved.More || IsForwarding(tx)
	return record.Encode(&moved), nil
}

// dueRunner fires the due timers of one KindCome command.
type dueRunner struct {
	tx       *state.Tx
	cmd      *command.Command
	now      uint64
	counts   countCache
	fireAMQP TimerHook
	// evictGroups lists the groups of evicting queues whose limits are enforced at the end of the command.
	evictGroups []uint64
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

// handle fires one timer. If done is false, the timer stays and the next command continues its work.
func (r *dueRunner) handle(kind byte, key []byte) (done bool, err error) {
	switch kind {
	case dueDelivery:
		return true, r.deliverDelayed(readID(key))
	case dueCheckBack:
		return true, r.checkBack(readID(key))
	case dueExpiry:
		if err := r.flush(); err != nil { // sweep reads and writes the counters itself
			return false, err
		}
		return sweep(r.tx, r.cmd, readGroup(key))
	case dueMessage:
		return true, r.expire(key)
	case dueDead:
		return r.expireDead(readGroup(key))
	case dueAlias:
		return true, r.expireAlias(key)
	case dueSeen:
		return r.expireSeen(key), nil
	case dueAckedHold:
		if hold, present, err := readRow[Hold](r.tx, Held, key); err != nil || present && hold.Acked {
			r.tx.Delete(Held, key)
			return true, err
		}
		return true, nil
	case dueLog:
		return trimAge(r.tx, readGroup(key), r.now), nil
	case dueStream, dueStreamMessage, dueFill:
		return r.handleStream(kind, key)
	case dueLease, dueQueue:
		if err := r.flush(); err != nil { // both read and write the counters themselves
			return false, err
		}
		return r.fireAMQP(r.tx, kind, key, r.now)
	case dueForward:
		return true, nil // the command ends with forwardDeadLetters
	case dueOverflow:
		queue := queueOf(r.tx, readGroup(key))
		r.markForEviction(&queue, readGroup(key))
		return true, nil
	}
	return false, errs.Damaged("a timer record", "unknown kind %d", kind)
}

// deleteBatch deletes up to maxRowsPerCommand rows of a range, and reports whether none are left.
func deleteBatch(tx *state.Tx, t state.TableID, start, end []byte) (done bool) {
	var keys [][]byte
	done = true
	tx.Scan(t, start, end, func(k, _ []byte) bool {
		if done = len(keys) < maxRowsPerCommand; done {
			keys = append(keys, k)
		}
		return done
	})
	for _, key := range keys {
		tx.DeleteFound(t, key)
	}
	return done
}

// DelayedMessage is a row of Delayed: a message that was routed and is not due yet.
type DelayedMessage struct {
	At       uint64 // Unix milliseconds
	Topic    string
	Number   uint64 // topic number
	Time     uint64 // publish time in Unix milliseconds
	Order    uint64
	Priority uint64
	Groups   []uint64
	Message  []byte
	Listed   bool // DelayedFor records which of Groups still wait for the message
}

// Fields defines the stored encoding.
func (d *DelayedMessage) Fields(c *record.Codec) {
	c.Uint(&d.At)
	c.String(&d.Topic)
	c.Uint(&d.Number)
	c.Uint(&d.Time)
	c.Uint(&d.Order)
	c.Uint(&d.Priority)
	record.List(c, &d.Groups, (*record.Codec).Uint)
	c.Bytes(&d.Message)
	if c.More(d.Listed) {
		c.Bool(&d.Listed)
	}
}

// ScanDelayed calls fn for each delayed message, starting at from, until fn returns false.
func ScanDelayed(r state.Reader, from ID, fn func(id ID, d DelayedMessage) bool) (err error) {
	r.Scan(Delayed, from.append(nil), nil, func(k, v []byte) bool {
		var delay DelayedMessage
		delay, err = record.Decode[DelayedMessage](v)
		return err == nil && fn(readID(k), delay)
	})
	return err
}

// storeDelayed stores a message for later delivery. Like any other message, it is routed when it is published.
func (p *publishPlan) storeDelayed(m *routedMessage) {
	listed := p.tx.AtLeastVersion(2)
	if len(m.targets) == 0 && !(listed && p.topic.Keeps()) {
		return
	}

	d := DelayedMessage{
		At: p.due, Topic: m.topic, Number: p.topic.Number, Time: p.wall, Order: m.message.orderingHash(p.topic.OrderBy),
		Priority: uint64(m.message.Priority), Message: m.bytes, Listed: listed,
	}
	for _, to := range m.targets {
		d.Groups = append(d.Groups, to.group)
	}
	if listed {
		for _, owner := range p.owners(m) {
			indexDelayed(p.tx, owner, p.counts.get(p.tx, owner), m.id)
		}
	}

	key := m.id.append(nil)
	p.tx.Put(Delayed, key, record.Encode(&d))
	p.tx.Put(Due, dueKey(d.At, dueDelivery, key), nil)
}

// deliverDelayed moves a delayed message into the groups that still wait for it, and adds it to the
// retained messages if its topic retains any.
func (r *dueRunner) deliverDelayed(id ID) error {
	d, present, err := readRow[DelayedMessage](r.tx, Delayed, id.append(nil))
	if err != nil || !present {
		return err
	}
	r.tx.DeleteFound(Delayed, id.append(nil))
	r.tx.Spend(len(d.Message))
	m, err := DecodeMessage(d.Message)
	if err != nil {
		return err
	}

	entry := Entry{Time: d.Time, Order: d.Order, Topic: d.Topic, Bytes: uint64(len(d.Message)), Message: d.Message}
	groups := d.release(r.tx, &r.counts, id)
	topic, _ := topology(r.tx).topicByNumber(d.Number)
	if topic.Stream != nil && topic.Stream.retains(len(groups) > 0 && d.Topic == topic.Stream.Name) {
		entry.Body, entry.ID, entry.Message = d.Number, id, nil
		putBody(r.tx, d.Number, id, d.Message, Ref{Rows: uint64(len(groups)), Kept: true, Time: d.Time, Due: r.now})
		stream := openStream(r.tx, &topic)
		stream.add(r.now, arrival{id: id, message: &m, kept: true})
		stream.scheduleCheck(r.now+1, r.now)
	} else if topic.Stream == nil && topic.Keeps() && r.tx.AtLeastVersion(2) {
		entry.Body, entry.ID, entry.Message = d.Number, id, nil
		putBody(r.tx, d.Number, id, d.Message, Ref{Rows: uint64(len(groups)), Kept: true, Time: d.Time, Due: r.now})
		plan := publishPlan{publishBatch: &publishBatch{tx: r.tx, wall: r.now}, topic: topic, messages: []routedMessage{{id: id, bytes: d.Message}}}
		plan.appendToLog(&plan.messages[0])
		plan.trimLog()
	} else if len(groups) > 1 || len(groups) == 1 && len(d.Message) > maxInlineBytes && r.tx.AtLeastVersion(2) {
		entry.Body, entry.ID, entry.Message = d.Number, id, nil
		putBody(r.tx, d.Number, id, d.Message, Ref{Rows: uint64(len(groups)), Time: d.Time})
	}
	for _, group := range groups {
		count := r.counts.get(r.tx, group)
		count.Messages++
		count.Bytes += entry.Bytes
		queue := queueOf(r.tx, group)
		putEntry(r.tx, target{group: group, queue: &queue}, count, slotOf(&queue, &m, id), &entry, &m, r.now)
		r.markForEviction(&queue, group)
	}
	return nil
}

func (r *dueRunner) markForEviction(queue *Queue, group uint64) {
	if queue.evicts() && !slices.Contains(r.evictGroups, group) {
		r.evictGroups = append(r.evictGroups, group)
	}
}

func groupExists(tx *state.Tx, group uint64) bool {
	_, ok := topology(tx).GetGroupByNumber(group)
	return ok
}

// Cancel is the payload of KindCancel, which deletes delayed messages before they are due.
type Cancel struct {
	Topic string
	IDs   []ID
}

// Fields defines the stored encoding.
func (p *Cancel) Fields(c *record.Codec) {
	c.String(&p.Topic)
	record.List(c, &p.IDs, record.Struct[ID])
}

// checkCancelStep fails a cross-service transaction whose cancel step found no delayed message.
func checkCancelStep(cmd *command.Command, result []byte) error {
	moved, err := record.Decode[BatchResult](result)
	if err == nil && moved.Count == 0 {
		err = errs.New(errs.NotFound, "id: no such delayed message; it was already delivered or cancelled").With(errs.Detail{Field: "id"})
	}
	return err
}

func applyCancel(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Cancel](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topic, ok := topology(tx).GetTopic(p.Topic)
	if !ok {
		return nil, notFound("topic", p.Topic)
	}

	var moved BatchResult
	for _, id := range p.IDs {
		d, present, err := readRow[DelayedMessage](tx, Delayed, id.append(nil))
		if err != nil {
			return nil, err
		}
		if !present || d.Number != topic.Number {
			continue
		}

		tx.DeleteFound(Delayed, id.append(nil))
		tx.Delete(Due, dueKey(d.At, dueDelivery, id.append(nil)))
		var changed countCache
		groups := d.release(tx, &changed, id)
		if tx.AtLeastVersion(2) {
			for _, group := range groups {
				changed.get(tx, group).Dropped++
			}
			if err := forgetUniqueID(tx, &topic, id, d.Message); err != nil {
				return nil, err
			}
		}
		changed.write(tx, false /* ready */)
		moved.Count++
	}
	return record.Encode(&moved), nil
}

// Sweep is the payload of KindSweep.
type Sweep struct{ Group uint64 }

// Fields defines the stored encoding.
func (s *Sweep) Fields(c *record.Codec) { c.Uint(&s.Group) }

func applySweep(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Sweep](cmd.Payload)
	if err != nil {
		return nil, err
	}
	done, err := sweep(tx, cmd, p.Group)
	return record.Encode(&BatchResult{More: !done}), err
}

// sweep dead-letters the messages of a group whose last delivery has timed out, and the expired messages
// at the head of the group. It runs as a take without workers, and reports whether it finished within the
// budget.
func sweep(tx *state.Tx, cmd *command.Command, group uint64) (done bool, err error) {
	if !groupExists(tx, group) {
		return true, nil
	}
	t := beginTake(tx, cmd, new(queueOf(tx, group)), group)
	if err := t.run(nil); err != nil {
		return false, err
	}
	return !t.overBudget(), nil
}
