package queuetable

import (
	"encoding/binary"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A message that dies in a queue with a dead-letter exchange goes to the end of the forwarding list. KindCome
// publishes and removes the head of the list in one command, so nothing is lost and no publish is recursive.
//
// The list never waits for a destination. A message that cannot be forwarded, where RabbitMQ would drop it,
// becomes an ordinary dead letter of its queue, with the limits of those, or is retried (dead_retry.go).
const (
	Forwards      state.TableID = 0x16a // sequence number → forward
	ForwardTotals state.TableID = 0x16b // forwardTotalsKey → forwardTotals, unless the list is empty
)

const (
	forwardTotalsKey = "all"
	notForwarded     = "; not forwarded: " // in the Reason of a dead letter

	maxForwards     = 1_000_000
	MaxForwardBytes = 1 << 30
)

// forward is a row of Forwards. It has what it needs of its queue, which may be deleted first.
type forward struct {
	queue    string
	group    uint64
	exchange string
	key      *string // nil keeps the message's routing keys
	cause    string  // the reason in x-death
	id       stored.ID
	letter   DeadLetter
}

// Fields defines the stored encoding.
func (f *forward) Fields(c *record.Codec) {
	c.String(&f.queue)
	c.Uint(&f.group)
	c.String(&f.exchange)
	record.Optional(c, &f.key, (*record.Codec).String)
	c.String(&f.cause)
	f.id.Fields(c)
	f.letter.Fields(c)
}

func newForward(tx *state.Tx, from target, id stored.ID, letter *DeadLetter, cause string) *forward {
	q := from.queue.AMQP
	name := topology.QueueNameOf(tx, from.group)
	return &forward{
		queue: name, group: from.group, exchange: topology.Of(tx).Resolve(name, *q.DeadLetterExchange), key: q.DeadLetterKey,
		cause: cause, id: id, letter: *letter,
	}
}

// read returns the message, and an entry that refers to it.
func (f *forward) read(tx *state.Tx) (entry Entry, m stored.Message, _ error) {
	entry = Entry{Body: f.letter.Body, ID: f.id, Message: f.letter.Message}
	encoded, err := entry.readMessage(tx)
	if err == nil {
		entry.Bytes = uint64(len(encoded))
		err = m.Decode(encoded)
	}
	return entry, m, err
}

type forwardTotals struct{ next, messages, bytes uint64 }

// Fields defines the stored encoding.
func (t *forwardTotals) Fields(c *record.Codec) {
	c.Uint(&t.next)
	c.Uint(&t.messages)
	c.Uint(&t.bytes)
}

func readForwardTotals(tx *state.Tx) forwardTotals {
	return stored.MustRead[forwardTotals](tx, ForwardTotals, []byte(forwardTotalsKey))
}

// write stores the totals. A list that is not empty gets a timer that is due at once.
func (t *forwardTotals) write(tx *state.Tx) {
	timer := DueKey(0, dueForward, nil)
	if t.messages == 0 {
		tx.Delete(ForwardTotals, []byte(forwardTotalsKey))
		tx.Delete(Due, timer)
		return
	}

	tx.Put(ForwardTotals, []byte(forwardTotalsKey), record.Encode(t))
	if _, ok := tx.Get(Due, timer); !ok {
		tx.Put(Due, timer, nil)
		tx.Emit(TopicDue, nil, nil)
	}
}

func forwardKey(sequence uint64) []byte { return binary.BigEndian.AppendUint64(nil, sequence) }

// IsForwarding reports whether dead letters are waiting to be published to their exchanges.
func IsForwarding(r state.Reader) bool {
	_, ok := r.Get(ForwardTotals, []byte(forwardTotalsKey))
	return ok
}

// putForward is putDead for a queue with a dead-letter exchange.
func putForward(tx *state.Tx, from target, count *Count, id stored.ID, letter *DeadLetter, entry *Entry, cause string) error {
	totals := readForwardTotals(tx)
	if totals.messages >= maxForwards || totals.bytes >= MaxForwardBytes {
		letter.Reason += notForwarded + "too many dead letters are waiting"
		if retriesDead(tx, from.queue) {
			letter.Cause = cause
		}
		return putDead(tx, from.group, count, id, letter, entry)
	}
	if err := letter.retain(tx, id, entry); err != nil {
		return err
	}

	tx.Put(Forwards, forwardKey(totals.next), record.Encode(newForward(tx, from, id, letter, cause)))
	tx.Spend(int(entry.Bytes)) // so that a command expires no more than it can forward

	totals.next++
	totals.messages++
	totals.bytes += entry.Bytes
	totals.write(tx)
	return nil
}

// forwardDeadLetters publishes the messages of the given timers, and a batch from the head of the list. It has
// a budget of its own, so that other timers and dead letters cannot starve each other.
func forwardDeadLetters(tx *state.Tx, p *FireTimers, timers [][]byte) error {
	totals := readForwardTotals(tx)
	forwards := totals.messages > 0 && !p.HoldsForwards
	if !forwards && len(timers) == 0 {
		return nil
	}

	t := beginTransfer(tx, p.Now)
	if err := t.publishTimers(timers); err != nil {
		return err
	}
	for forwards && totals.messages > 0 && !t.overBudget() {
		key := forwardKey(totals.next - totals.messages)
		f := stored.MustRead[forward](tx, Forwards, key)
		if topic, _ := t.topo.GetTopic(f.exchange); !canNumber(&topic, t.next) {
			break
		}
		if t.next.Place == MaxPublish && tx.AtLeastVersion(clusterversion.BoundedTransfers) {
			break // the command has already written, so it cannot use a second revision
		}
		size, err := t.forward(&f)
		if err != nil {
			return err
		}

		tx.DeleteFound(Forwards, key)
		f.letter.release(tx, f.id)
		t.cost += targetCost + int(size)
		totals.messages--
		totals.bytes -= size
	}
	totals.write(tx) // before the new messages, which may add to the list

	if err := t.counts.limitDead(tx); err != nil {
		return err
	}
	t.store()
	t.finish()
	return nil
}

// forward plans the publish of a dead letter or returns it to its queue, and returns its size.
func (t *transferOp) forward(f *forward) (size uint64, _ error) {
	entry, m, err := f.read(t.tx)
	if err != nil {
		return 0, err
	}

	queue := topology.QueueOf(t.tx, f.group)
	retries := retriesDead(t.tx, &queue)
	owed, problem := t.publishDead(f, &m, retries)
	if topology.QueueNameOf(t.tx, f.group) != f.queue { // the queue was deleted, with its dead letters
		return entry.Bytes, nil
	}

	count := t.counts.get(t.tx, f.group)
	switch {
	case problem == "" && t.tx.AtLeastVersion(clusterversion.AMQPManagement):
		count.Forwarded++
	case problem == "", problem == noRoute && !retries:
		count.drop(t.tx, DropDeadLetterUnrouted)
	default:
		if retries {
			f.letter.Cause = f.cause
			f.letter.Owed = owed
		}
		f.letter.Reason += notForwarded + problem
		err = putDead(t.tx, f.group, count, f.id, &f.letter, &entry)
	}
	return entry.Bytes, err
}

// publishDead is republish for a dead letter.
func (t *transferOp) publishDead(f *forward, original *stored.Message, retries bool) (owed []uint64, problem string) {
	message, history := f.recordDeath(original)
	if len(history.Data) > stored.MaxDerivedBytes {
		return f.letter.Owed, "its x-death header is too large"
	}
	return t.republish(f.exchange, &routedMessage{message: message, needsQueue: retries}, f.letter.Owed, retries)
}

// The reasons in the header x-death (https://www.rabbitmq.com/docs/dlx).
const (
	reasonRejected      = "rejected"
	reasonExpired       = "expired"
	reasonMaxLength     = "maxlen"
	reasonDeliveryLimit = "delivery_limit"
)

// causeOfDeath returns the reason in x-death for the Reason of a dead letter, which a consumer may have worded.
func causeOfDeath(reason string, hold *Hold) string {
	retried := len(hold.History) > 0 && hold.History[len(hold.History)-1] == Attempt{hold.Since, hold.Member, reason}
	switch {
	case reason == reasonRejected || reason == reasonExpired || reason == reasonMaxLength:
		return reason
	case reason == "delivered too often" || (hold.Final && retried):
		return reasonDeliveryLimit
	}
	return reasonRejected
}

// recordDeath returns the message for the dead-letter exchange, and its header x-death. The message loses its
// TTL, and a unique ID becomes only its message ID, so that it neither expires again nor counts as a duplicate.
func (f *forward) recordDeath(m *stored.Message) (_ stored.Message, history content.Value) {
	old := stored.Envelope{Exchange: f.letter.Topic}
	if m.AMQP != nil {
		old = *m.AMQP
	}

	p := m.Properties()
	history, _ = p.Headers().Get("x-death")
	history = addDeath(history, f.describeDeath(m.Key, &old, p[content.Expiration]))
	added := content.Table{}.Append("x-death", history)
	for _, prefix := range []string{"x-first-death-", "x-last-death-"} {
		if _, ok := p.Headers().Get(prefix + "queue"); !ok || prefix == "x-last-death-" {
			added = added.Append(prefix+"exchange", content.String(vhost.Local(old.Exchange))).
				Append(prefix+"queue", content.String(vhost.Local(f.queue))).
				Append(prefix+"reason", content.String(f.cause))
		}
	}

	var headers content.Table
	for name, value := range p.Headers().All() {
		if _, replaced := added.Get(string(name)); !replaced && (f.key == nil || string(name) != "CC") {
			headers = headers.Append(string(name), value)
		}
	}
	p[content.Headers] = append(headers, added...)
	p[content.Expiration] = nil

	next := stored.Message{Priority: m.Priority, Data: m.Data, AMQP: &stored.Envelope{Exchange: f.exchange, Properties: p.Append(nil)}}
	if m.AMQP != nil {
		next.Headers = f.keptHeaders(m.Headers)
	}
	if f.key != nil {
		next.Key = *f.key
	} else {
		next.Key = m.Key
		next.AMQP.CC = old.CC
		next.AMQP.BCC = old.BCC
	}
	if f.cause != reasonRejected {
		next.AMQP.DiedIn = append(slices.Clip(old.DiedIn), f.queue)
	}
	return next, history
}

// hopsHeader is where pipelines count how many of them a message has passed, to end a loop.
const hopsHeader = "ce-nekoqhops"

// keptHeaders returns what a dead letter keeps of the headers that pipelines have added to an AMQP message. As with
// DiedIn, a loop in which a consumer rejects the message is a retry, and has no limit.
func (f *forward) keptHeaders(added []stored.Header) []stored.Header {
	if f.cause != reasonRejected {
		return added
	}
	return slices.DeleteFunc(slices.Clone(added), func(h stored.Header) bool { return h.Name == hopsHeader })
}

// describeDeath returns an item of x-death.
func (f *forward) describeDeath(key string, e *stored.Envelope, expiration []byte) content.Table {
	keys := []content.Value{content.String(key)}
	for _, key := range e.CC {
		keys = append(keys, content.String(key))
	}

	death := content.Table{}.
		Append("count", content.Int(1)).
		Append("reason", content.String(f.cause)).
		Append("queue", content.String(vhost.Local(f.queue))).
		Append("time", content.Timestamp(f.letter.Time/1000)).
		Append("exchange", content.String(vhost.Local(e.Exchange))).
		Append("routing-keys", content.Array(keys...))
	if expiration != nil {
		death = death.Append("original-expiration", content.String(string(expiration)))
	}
	return death
}

// addDeath puts a death at the front of a history, which a client may have written. If the history has one
// with the same queue and reason, that one moves to the front instead, and its count rises.
func addDeath(history content.Value, death content.Table) content.Value {
	queue := death.GetString("queue")
	reason := death.GetString("reason")
	var others []content.Value
	for item := range history.Items() {
		switch earlier, ok := item.AsTable(); {
		case !ok:
		case earlier.GetString("queue") == queue && earlier.GetString("reason") == reason:
			field, _ := earlier.Get("count")
			count, _ := field.AsInt()
			death = earlier.With("count", content.Int(max(count, 1)+1))
		default:
			others = append(others, item)
		}
	}
	return content.Array(slices.Insert(others, 0, content.Nested(death))...)
}
