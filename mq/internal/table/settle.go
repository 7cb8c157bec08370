package table

import (
	"bytes"
	"encoding/binary"
	"math"
	"strconv"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Action is what a worker does with a message that it holds.
type Action uint8

const (
	Ack     Action = iota // it is done
	Retry                 // somebody is to have it again, after a delay
	Extend                // the worker goes on, and needs more time
	Reject                // it can't be handled: a dead letter
	Release               // of a message of an exactly_once topic, after its acknowledgement
	Return                // the worker has not begun it: as if it had not been taken
)

// Receipt proves a delivery.
type Receipt struct {
	Group    uint64
	Priority uint64
	ID       ID
	Token    uint64
}

// Fields defines the stored encoding.
func (r *Receipt) Fields(c *record.Codec) {
	c.Uint(&r.Group)
	c.Uint(&r.Priority)
	r.ID.Fields(c)
	c.Uint(&r.Token)
}

// ByQueue as the delay of a retry is the time for which the queue lets a worker hold the message.
const ByQueue = math.MaxUint64

// Settle is the payload of KindSettle.
type Settle struct {
	Queue    string // of the receipts; "" for any
	Action   Action
	Delay    uint64 // milliseconds: of a retry, or how much longer a worker needs (0: as long as before)
	Reason   string
	Receipts []Receipt
}

// Fields defines the stored encoding.
func (s *Settle) Fields(c *record.Codec) {
	c.String(&s.Queue)
	record.Uint(c, &s.Action)
	c.Uint(&s.Delay)
	c.String(&s.Reason)
	record.List(c, &s.Receipts, record.Struct[Receipt])
}

// Settled is the result of KindSettle: what did not count, by its place in the request.
type Settled struct{ Refused []Refusal }

// Refusal says why a receipt did not count.
type Refusal struct {
	Place uint64
	Why   Why
}

// Why a receipt does not count.
type Why uint8

const (
	Gone   Why = iota // the message was acknowledged, expired or purged
	Passed            // another worker has it by now
)

// Fields defines the stored encoding.
func (s *Settled) Fields(c *record.Codec) {
	record.List(c, &s.Refused, func(c *record.Codec, r *Refusal) {
		c.Uint(&r.Place)
		record.Uint(c, &r.Why)
	})
}

// judgeSettle refuses a transaction over services in which a receipt does not count: who works on
// a message and changes something else with its acknowledgement must still have it.
func judgeSettle(_ *command.Command, result []byte) error {
	settled, err := record.Decode[Settled](result)
	if err != nil || len(settled.Refused) == 0 {
		return err
	}
	first := settled.Refused[0]
	if first.Why == Passed {
		return errs.New(errs.StaleToken, "receipts: the message of receipt %d was redelivered to another consumer", first.Place+1).With(errs.Detail{Field: "receipts"})
	}
	return errs.New(errs.NotFound, "receipts: the message of receipt %d was already acknowledged, expired or purged", first.Place+1).With(errs.Detail{Field: "receipts"})
}

func applySettle(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Settle](cmd.Payload)
	if err != nil {
		return nil, err
	}

	if err := checkSettle(tx, &p); err != nil {
		return nil, err
	}

	s := settling{tx: tx, work: workOf(tx), p: &p, now: instantOf(tx), wall: uint64(cmd.Time) / 1e6}
	result, err := s.run()
	if err != nil {
		return nil, err
	}
	if err := s.counts.limitDead(tx); err != nil {
		return nil, err
	}
	s.counts.write(tx, s.freed)
	return record.Encode(&result), nil
}

// checkSettle rejects a settlement that could copy too much into dead letters. Only entries that were
// written before cluster version 2 hold large messages themselves.
func checkSettle(tx *state.Tx, p *Settle) error {
	if p.Action != Reject && p.Action != Retry || !tx.Budgeted() {
		return nil
	}

	size := 0
	for _, r := range p.Receipts {
		row, _ := tx.Get(Messages, slot{orderOfPriority(r.Priority), r.ID}.key(r.Group))
		size += len(row)
	}
	if size > state.MaxAtomicBytes {
		return tooLarge("receipts", size, state.MaxAtomicBytes, "settle")
	}
	return nil
}

// tooLarge rejects a command whose messages have too many bytes together.
func tooLarge(field string, size, limit int, verb string) error {
	return errs.New(errs.TooLarge, "%s: the messages total %d bytes, over the limit of %d; %s fewer per request", field, size, limit, verb).
		With(errs.Detail{Field: field, Value: strconv.Itoa(size), Limit: strconv.Itoa(limit)})
}

// settling is one command that settles messages.
type settling struct {
	tx     *state.Tx
	work   *work
	p      *Settle
	now    instant
	wall   uint64 // Unix milliseconds
	counts countCache
	freed  bool // somebody may have something to take now

	held, messages *state.Lookup

	// Most receipts have these in common with the one before.
	group  NamedGroup
	holds  memo[Hold, *Hold]
	topic  *boundTopic // of entry; nil if it was deleted
	stream *streamAcks // of topic, or nil

	hold  Hold
	entry Entry
}

func (s *settling) run() (result Settled, _ error) {
	s.held, s.messages = s.tx.Lookup(Held), s.tx.Lookup(Messages)
	defer s.held.Close()
	defer s.messages.Close()

	for i, receipt := range s.p.Receipts {
		why, counts, err := s.settle(receipt)
		if err != nil {
			return result, err
		}
		if !counts {
			result.Refused = append(result.Refused, Refusal{uint64(i), why})
		}
	}
	s.stream.finish()
	return result, nil
}

func (s *settling) settle(r Receipt) (why Why, counts bool, err error) {
	g := &s.group
	if g.Number != r.Group {
		*g, _ = topology(s.tx).GetGroupByNumber(r.Group)
	}
	if g.Number == 0 || s.p.Queue != "" && g.Queue != s.p.Queue {
		return Gone, false, nil
	}
	at := place{r.Group, slot{orderOfPriority(r.Priority), r.ID}}
	key := at.key(r.Group)
	hold, err := s.readHold(key)
	if hold == nil {
		return Gone, false, err
	}
	if hold.Token != r.Token || hold.Resting {
		return Passed, false, nil
	}
	if hold.Acked {
		if s.p.Action == Release {
			s.tx.DeleteFound(Held, key)
		}
		return 0, s.p.Action == Release || s.p.Action == Ack, nil
	}
	if s.p.Action == Release {
		return Gone, false, nil // it was not acknowledged
	}

	entry, err := s.readEntry(key)
	if err != nil {
		return 0, false, err
	}
	wasHeld := s.work.dropTimer(at, hold)
	s.freed = s.freed || hold.Order != 0 || g.Consumer != nil && g.Consumer.atMaxAckPending(s.count(r.Group))
	switch s.p.Action {
	case Ack:
		return 0, true, s.ack(at, key, hold, entry)
	case Reject:
		return 0, true, s.reject(at, key, hold, entry)
	case Extend:
		s.extend(at, key, hold, wasHeld)
	case Retry:
		return 0, true, s.retry(at, key, hold, entry)
	case Return:
		hold.Attempts--
		hold.Final = false
		s.rest(at, key, hold, entry, 0)
	}
	return 0, true, nil
}

// readHold returns nil if there is none. Like readEntry, it overwrites its last result.
func (s *settling) readHold(key []byte) (_ *Hold, err error) {
	row, ok := s.held.Get(key)
	if !ok {
		return nil, nil
	}
	if s.hold, err = s.holds.decode(row); err != nil {
		return nil, err
	}
	return &s.hold, nil
}

// memo decodes rows that are often equal to the one before.
type memo[T any, P record.Pointer[T]] struct {
	row   []byte
	value T
	err   error
}

func (m *memo[T, P]) decode(row []byte) (T, error) {
	if m.row == nil || !bytes.Equal(row, m.row) {
		m.row = row
		m.value, m.err = record.Decode[T, P](row)
	}
	return m.value, m.err
}

func (s *settling) readEntry(key []byte) (*Entry, error) {
	row, ok := s.messages.Get(key)
	if !ok {
		return nil, errs.Damaged("an unacknowledged message", "it is missing from its consumer group")
	}
	entry, err := decodeEntry(row)
	if entry.Topic != s.entry.Topic {
		s.stream.finish()
		s.stream = nil
		s.topic, _ = topology(s.tx).topics.Get(entry.Topic)
	}
	s.entry = entry
	return &s.entry, err
}

func (s *settling) count(group uint64) *Count { return s.counts.get(s.tx, group) }

func (s *settling) ack(at place, key []byte, hold *Hold, entry *Entry) error {
	count, topic := s.count(at.group), s.topic
	count.Acked++
	if topic == nil || topic.Stream == nil || topic.Number != entry.Body {
		removeMessage(s.tx, count, key, entry, true)
	} else {
		if s.stream == nil {
			s.stream = beginStreamAcks(s.tx, &topic.Topic)
		}
		removeRow(s.tx, count, key, entry, true)
		if err := s.stream.ack(entry); err != nil {
			return err
		}
	}

	// The worker can't know whether its acknowledgement has arrived when its connection broke. It
	// asks again until it has released the message, and then forgets it too.
	if topic != nil && topic.Level == ExactlyOnce {
		hold.Acked, hold.Past = true, nil
		s.tx.Put(Held, key, record.Encode(hold))
		s.tx.Put(Due, dueKey(s.wall+PreparedFor, dueAckedHold, key), nil)
	}
	return nil
}

func (s *settling) reject(at place, key []byte, hold *Hold, entry *Entry) error {
	reason := s.p.Reason
	if reason == "" {
		reason = "rejected"
	}
	err := s.bury(at, entry, reason)
	applyRetention(s.tx, entry, RetainWorkQueue)
	return err
}

func (s *settling) bury(at place, entry *Entry, reason string) error {
	queue := queueOf(s.tx, at.group)
	return deadLetterMessage(s.tx, &queue, at.group, s.count(at.group), at.slot, entry, reason, s.wall)
}

func (s *settling) extend(at place, key []byte, hold *Hold, wasHeld bool) {
	longer := s.p.Delay
	if longer == 0 {
		longer = s.heldByQueue(at, hold)
	}

	// An extended hold ends by the lease clock alone, whose slack covers a slow next extension.
	before := hold.Until
	hold.Until, hold.Ends = s.now.lease+leasetable.Slack+longer, 0
	if hold.Until < before && s.tx.Budgeted() { // consumers that wait have planned for the later time
		emitReady(s.tx, at.group)
	}
	s.tx.Put(Held, key, record.Encode(hold))
	s.work.addTimer(timerOf(at, hold))
}

// heldByQueue is how long the queue lets a worker hold this delivery.
func (s *settling) heldByQueue(at place, hold *Hold) uint64 {
	t := taking{queue: queueOf(s.tx, at.group)}
	return t.heldFor(hold.Attempts)
}

func (s *settling) retry(at place, key []byte, hold *Hold, entry *Entry) error {
	reason := s.p.Reason
	if reason == "" {
		reason = "given back"
	}
	hold.remember(reason)
	if hold.Final {
		s.tx.Put(Held, key, record.Encode(hold)) // its history goes into the dead letter
		return s.bury(at, entry, reason)
	}

	delay := s.p.Delay
	if delay == ByQueue {
		delay = s.heldByQueue(at, hold)
	}
	s.rest(at, key, hold, entry, delay)
	return nil
}

// rest lets others have the message after a delay.
func (s *settling) rest(at place, key []byte, hold *Hold, entry *Entry, delay uint64) {
	hold.Resting, hold.Until, hold.Ends = true, s.now.lease, 0
	if delay > 0 {
		hold.endAfter(s.tx, s.now, delay)
	}
	if entry.Expires != 0 && entry.Expires <= s.wall && s.tx.Budgeted() { // its expiry has waited for the consumer
		s.tx.Put(Due, expiryKey(entry.Expires, key), nil)
	}
	s.tx.Put(Held, key, record.Encode(hold))
	s.work.addTimer(timerOf(at, hold))
	s.freed = true
	s.count(at.group)
}

// removeMessage takes a message out of its group.
func removeMessage(tx *state.Tx, count *Count, key []byte, entry *Entry, held bool) {
	removeRow(tx, count, key, entry, held)
	if entry.Body == 0 || releaseBody(tx, entry.Body, entry.ID, false) {
		tx.Spend(int(entry.Bytes))
	}
	applyRetention(tx, entry, RetainInterest)
}

// removeRow is removeMessage for a caller that releases the body itself.
func removeRow(tx *state.Tx, count *Count, key []byte, entry *Entry, held bool) {
	workOf(tx).removeEntry(place{readGroup(key), readSlot(key)}, entry.Order)
	tx.DeleteFound(Messages, key)
	if held {
		tx.DeleteFound(Held, key)
		count.Held--
	}
	if entry.Expires != 0 && tx.Budgeted() {
		tx.Delete(Due, expiryKey(entry.Expires, key))
	}
	count.Messages--
	count.Bytes -= entry.Bytes
}

// queueOf gives the queue of a group; one that was deleted is empty.
func queueOf(tx *state.Tx, group uint64) (queue Queue) {
	g, _ := topology(tx).GetGroupByNumber(group)
	queue, _ = topology(tx).GetQueue(g.Queue)
	return g.Consumer.Tune(queue)
}

// Receipts are given to workers as text. The form may change: only the server reads it.

// AppendReceipt gives the bytes of a receipt.
func AppendReceipt(b []byte, r Receipt) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(r.Group))
	b = r.ID.append(append(b, byte(r.Priority)))
	return binary.AppendUvarint(b, r.Token)
}

// ReadReceipt reads them.
func ReadReceipt(b []byte) (r Receipt, ok bool) {
	if len(b) <= entryKeyBytes {
		return r, false
	}
	r.Group, r.Priority, r.ID = readGroup(b), uint64(b[prefixBytes]), readID(b[prefixBytes+1:])
	token, n := binary.Uvarint(b[entryKeyBytes:])
	r.Token = token
	return r, n == len(b)-entryKeyBytes
}
