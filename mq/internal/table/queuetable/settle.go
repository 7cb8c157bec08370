package queuetable

import (
	"cmp"
	"encoding/binary"
	"math"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Action says how a consumer settles a message that it holds.
type Action uint8

const (
	Ack     Action = iota // the message was processed
	Retry                 // redeliver the message after a delay
	Extend                // the consumer needs more time
	Reject                // dead-letter the message
	Release               // forget an acknowledged message of an exactly_once topic
	Return                // requeue an unprocessed message without counting the delivery
)

// Receipt identifies one delivery of a message. Token must match the token of the message's Hold.
type Receipt struct {
	Group    uint64
	Priority uint64
	ID       stored.ID
	Token    uint64
}

// Fields defines the stored encoding.
func (r *Receipt) Fields(c *record.Codec) {
	c.Uint(&r.Group)
	c.Uint(&r.Priority)
	r.ID.Fields(c)
	c.Uint(&r.Token)
}

// ByQueue, as the delay of a retry, selects the queue's acknowledgement timeout for the failed delivery.
const ByQueue = math.MaxUint64

// Settle is the payload of KindSettle.
type Settle struct {
	Queue    string // the queue that the receipts must belong to; "" for any
	Action   Action
	Delay    uint64 // milliseconds: the delay of Retry, or the new timeout of Extend (0 selects the queue's)
	Reason   string
	Receipts []Receipt
	Stack    string // for Retry and Reject: the frames of the handler's exception

	// Late says that the handlers of an Ack have completed, so that earlier receipts count too (late.go).
	Late bool
	// Unstarted has the receipts of later deliveries that the consumer holds back from its handlers.
	Unstarted []Receipt
}

// Fields defines the stored encoding.
func (s *Settle) Fields(c *record.Codec) {
	c.String(&s.Queue)
	record.Uint(c, &s.Action)
	c.Uint(&s.Delay)
	c.String(&s.Reason)
	receiptList(c, &s.Receipts)
	record.Tagged(c, 500, clusterversion.HandlerStacks, &s.Stack, (*record.Codec).String)
	record.Tagged(c, 501, clusterversion.CompletedWork, &s.Late, (*record.Codec).Bool)
	record.Tagged(c, 502, clusterversion.CompletedWork, &s.Unstarted, receiptList)
}

func receiptList(c *record.Codec, receipts *[]Receipt) {
	record.List(c, receipts, record.Struct[Receipt])
}

// Settled is the result of KindSettle. It lists the receipts that were rejected.
type Settled struct{ Rejected []Rejection }

// Rejection is a rejected receipt. Index is its position in the request.
type Rejection struct {
	Index  uint64
	Reason RejectReason
}

// RejectReason is the reason for rejecting a receipt.
type RejectReason uint8

const (
	Gone   RejectReason = iota // the message was acknowledged, expired or purged
	Passed                     // the message has since been requeued or redelivered
)

// Fields defines the stored encoding.
func (s *Settled) Fields(c *record.Codec) {
	record.List(c, &s.Rejected, func(c *record.Codec, r *Rejection) {
		c.Uint(&r.Index)
		record.Uint(c, &r.Reason)
	})
}

// checkSettleStep fails a cross-service transaction if a receipt was rejected. A consumer that changes
// other data together with its acknowledgement must still hold the message.
func checkSettleStep(_ *command.Command, result []byte) error {
	settled, err := record.Decode[Settled](result)
	if err != nil || len(settled.Rejected) == 0 {
		return err
	}
	first := settled.Rejected[0]
	if first.Reason == Passed {
		return errs.New(errs.StaleToken, "receipts: the message of receipt %d was redelivered to another consumer", first.Index+1).
			With(errs.Detail{Field: "receipts"})
	}
	return errs.New(errs.NotFound, "receipts: the message of receipt %d was already acknowledged, expired or purged", first.Index+1).
		With(errs.Detail{Field: "receipts"})
}

func applySettle(tx *state.Tx, cmd *command.Command, p Settle) ([]byte, error) {
	if err := checkSettleSize(tx, p); err != nil {
		return nil, err
	}

	result, err := SettleReceipts(tx, &p, uint64(cmd.Time)/1e6)
	if err != nil {
		return nil, err
	}
	return record.Encode(&result), nil
}

// SettleReceipts applies a Settle that has passed checkSettleSize. It reads and writes the counters itself.
func SettleReceipts(tx *state.Tx, p *Settle, wall uint64) (Settled, error) {
	s := beginSettle(tx, p, wall)
	return s.run()
}

func (s *settleOp) run() (Settled, error) {
	defer s.close()

	var result Settled
	for i, receipt := range s.p.Receipts {
		reason, accepted, err := s.settle(receipt)
		if err != nil {
			return result, err
		}
		if !accepted {
			result.Rejected = append(result.Rejected, Rejection{uint64(i), reason})
		}
	}
	return result, s.finish()
}

// checkSettleSize rejects a command that could copy more than state.MaxAtomicBytes into dead letters.
// Only entries written before cluster version 2 have large messages inline.
func checkSettleSize(tx *state.Tx, settles ...Settle) error {
	size := 0
	for _, p := range settles {
		if (p.Action != Reject && p.Action != Retry) || !tx.AtLeastVersion(clusterversion.Budgets) {
			continue
		}
		for _, r := range p.Receipts {
			row, _ := tx.Get(Messages, slot{rankOfPriority(r.Priority), r.ID}.key(r.Group))
			size += len(row)
		}
	}
	if size > state.MaxAtomicBytes {
		return tooLarge("receipts", size, state.MaxAtomicBytes, "settle")
	}
	return nil
}

// tooLarge returns the error for a command whose messages exceed a limit on their total size.
func tooLarge(field string, size, limit int, verb string) error {
	return errs.New(errs.TooLarge, "%s: the messages total %d bytes, over the limit of %d; %s fewer per request", field, size, limit, verb).
		With(errs.Detail{Field: field, Value: strconv.Itoa(size), Limit: strconv.Itoa(limit)})
}

// settleOp is the state of one KindSettle command.
type settleOp struct {
	tx            *state.Tx
	work          *workIndex
	p             *Settle
	now           instant
	wall          uint64 // Unix milliseconds
	counts        countCache
	wakeConsumers bool // a message may have become deliverable
	jetStream     bool // the rules of KindAcknowledge apply

	held, messages *state.Lookup
	arena          arena
	acked          timer // a run of acknowledged messages whose timers are still in the index

	// These are cached, because consecutive receipts usually share them.
	group         topology.NamedGroup
	limitsUnacked bool // the queue of group has max_unacked
	holds         record.Decoder[Hold, *Hold]
	topic         *topology.Topic // the topic of entry; nil if it was deleted
	stream        *streamAcks     // pending changes to the topic's stream, or nil

	hold  Hold
	entry Entry
}

func beginSettle(tx *state.Tx, p *Settle, wall uint64) settleOp {
	return settleOp{tx: tx, work: workIndexOf(tx), p: p, now: instantOf(tx), wall: wall, held: tx.Lookup(Held), messages: tx.Lookup(Messages)}
}

// finish writes the changes that were cached across messages.
func (s *settleOp) finish() error {
	s.work.dropRun(s.acked)
	s.stream.finish()
	if err := s.counts.limitDead(s.tx); err != nil {
		return err
	}
	s.counts.write(s.tx, s.wakeConsumers)
	if s.wakeConsumers { // requeued messages count toward x-max-length again
		return s.counts.dropHeads(s.tx, s.wall)
	}
	return nil
}

func (s *settleOp) close() {
	s.held.Close()
	s.messages.Close()
}

// settle applies the command's action to one receipt. reason is meaningful only if accepted is false.
func (s *settleOp) settle(r Receipt) (reason RejectReason, accepted bool, err error) {
	g := &s.group
	if g.Number != r.Group {
		*g, _ = topology.Of(s.tx).GetGroupByNumber(r.Group)
		s.limitsUnacked = limitsUnacked(s.tx, g)
		if s.work.anyStaged(s.tx, r.Group) {
			EmitReady(s.tx, r.Group)
		}
	}
	if g.Number == 0 || (s.p.Queue != "" && g.Queue != s.p.Queue) {
		return Gone, false, nil
	}
	at := location{r.Group, slot{rankOfPriority(r.Priority), r.ID}}
	key := s.arena.entryKey(at)
	hold, err := s.readHold(key)
	if err != nil {
		return 0, false, err
	}
	if hold == nil {
		return s.settleWithoutHold(r, key)
	}
	if !s.accepts(hold, r.Token) {
		if counts, err := s.acceptsLate(r, key, hold); !counts {
			return Passed, false, err
		}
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
	s.dropTimer(at, hold)
	s.wakeConsumers = s.wakeConsumers || hold.Order != 0 || (g.Consumer != nil && atMaxAckPending(g.Consumer, s.count(r.Group)))
	s.wakeConsumers = s.wakeConsumers || (s.limitsUnacked && s.p.Action != Extend)
	switch s.p.Action {
	case Ack:
		hold.Token = r.Token // on an exactly_once topic, a later delivery's acknowledgement must not pass as a repetition
		return 0, true, s.ack(at, key, hold, entry)
	case Reject:
		return 0, true, s.reject(at, entry)
	case Extend:
		s.extend(at, key, hold)
	case Retry:
		return 0, true, s.retry(at, key, hold, entry)
	case Return:
		if s.jetStream {
			s.undoDelivery(at, key, hold, entry)
		} else {
			s.requeueUnused(at, key, hold, entry)
		}
	}
	return 0, true, nil
}

// settleWithoutHold is settle for a message that is gone, is a dead letter, or has come back as a new one.
func (s *settleOp) settleWithoutHold(r Receipt, key []byte) (reason RejectReason, accepted bool, err error) {
	if s.p.Late {
		return s.ackLateWithoutHold(r, key)
	}

	endsMessage := s.p.Action == Ack || s.p.Action == Reject
	if s.jetStream && endsMessage {
		err = s.settleExhausted(r)
	}
	return Gone, false, err
}

func (s *settleOp) requeueUnused(at location, key []byte, hold *Hold, entry *Entry) {
	hold.Attempts--
	s.requeueAfter(at, key, hold, entry, 0)
}

// dropTimer removes a message's timer from the index. It buffers those of plain acknowledgements, so that
// consecutive messages change their shared timer once.
func (s *settleOp) dropTimer(at location, hold *Hold) {
	if s.p.Action != Ack || hold.Lease != 0 || hold.Order != 0 || hold.Final {
		s.work.dropTimer(at, hold)
	} else if next := timerOf(at, hold); !s.acked.merge(next) {
		s.work.dropRun(s.acked)
		s.acked = next
	}
}

// readHold returns the hold stored under key, or nil. As with readEntry, the result is valid until the next call.
func (s *settleOp) readHold(key []byte) (_ *Hold, err error) {
	row, ok := s.held.Get(key)
	if !ok {
		return nil, nil
	}
	if s.hold, err = s.holds.Decode(row); err != nil {
		return nil, err
	}
	return &s.hold, nil
}

func (s *settleOp) readEntry(key []byte) (*Entry, error) {
	row, ok := s.messages.Get(key)
	if !ok {
		return nil, errs.Damaged("an unacknowledged message", "it is missing from its consumer group")
	}
	previousTopic := s.entry.Topic
	err := s.entry.decode(row)
	if s.entry.Topic != previousTopic {
		s.stream.finish()
		s.stream = nil
		s.topic = topology.Of(s.tx).SharedTopic(s.entry.Topic)
	}
	return &s.entry, err
}

func (s *settleOp) count(group uint64) *Count { return s.counts.get(s.tx, group) }

func (s *settleOp) ack(at location, key []byte, hold *Hold, entry *Entry) error {
	count := s.count(at.group)
	topic := s.topic
	count.Acked++
	if topic == nil || topic.Stream == nil || topic.Number != entry.Body {
		removeMessage(s.tx, count, key, entry, true /* held */)
	} else {
		if s.stream == nil {
			s.stream = beginStreamAcks(s.tx, topic)
		}
		removeRow(s.tx, count, key, entry, true /* held */)
		if err := s.stream.ack(entry); err != nil {
			return err
		}
	}

	// After a broken connection, a consumer cannot know whether its acknowledgement arrived. Keep the
	// hold until the consumer releases it, so that a repeated acknowledgement succeeds. A leased hold ends
	// with its connection, so nobody could repeat it.
	if topic != nil && topic.Level == topology.ExactlyOnce && hold.Lease == 0 {
		hold.Acked = true
		hold.forgetFailures()
		s.tx.Put(Held, key, record.Encode(hold))
		s.tx.Put(Due, DueKey(s.wall+PreparedFor, dueAckedHold, key), nil)
	}
	return nil
}

func (s *settleOp) reject(at location, entry *Entry) error {
	err := s.deadLetter(at, entry, death{reason: cmp.Or(s.p.Reason, "rejected"), stack: s.p.Stack})
	applyRetention(s.tx, entry, topology.RetainWorkQueue)
	return err
}

func (s *settleOp) deadLetter(at location, entry *Entry, why death) error {
	queue := topology.QueueOf(s.tx, at.group)
	return deadLetterMessage(s.tx, &queue, at.group, s.count(at.group), at.slot, entry, why, s.wall)
}

func (s *settleOp) extend(at location, key []byte, hold *Hold) {
	timeout := s.p.Delay
	if timeout == 0 {
		queue := topology.QueueOf(s.tx, at.group)
		timeout = ackTimeoutOf(&queue, hold.Attempts, hold.Holder)
	}

	// An extended hold ends by the lease clock alone, whose slack covers a slow next extension.
	prevUntil := hold.LeaseDeadline
	hold.LeaseDeadline = s.now.lease + leasetable.Slack + timeout
	hold.WallDeadline = 0
	hold.Lease = 0
	if hold.LeaseDeadline < prevUntil && s.tx.AtLeastVersion(clusterversion.PreciseDeadlines) { // waiting consumers would sleep until the old deadline
		EmitReady(s.tx, at.group)
	}
	s.tx.Put(Held, key, record.Encode(hold))
	s.work.addTimer(timerOf(at, hold))
}

// queueRetryDelay returns the queue's delay after this delivery, in milliseconds.
func (s *settleOp) queueRetryDelay(at location, hold *Hold) uint64 {
	queue := topology.QueueOf(s.tx, at.group)
	return queue.RetryDelay(hold.Attempts)
}

func (s *settleOp) retry(at location, key []byte, hold *Hold, entry *Entry) error {
	reason := cmp.Or(s.p.Reason, "given back")
	if !hold.Requeued {
		hold.recordFailure(reason)
	}
	hold.Stack = cmp.Or(s.p.Stack, hold.Stack)
	hold.Final = s.blame(at, hold)
	if hold.Final {
		s.tx.Put(Held, key, record.Encode(hold)) // its history goes into the dead letter
		if hold.Lease != 0 {
			reason = "delivered too often"
		}
		return s.deadLetter(at, entry, death{reason: reason})
	}

	if hold.Lease != 0 && entry.isExpired(s.tx, at.group, s.wall) && topology.GroupExists(s.tx, at.group) {
		s.count(at.group).Expired++ // at once, because AMQP clients expect exact message counts
		return s.deadLetter(at, entry, deathByTTL)
	}

	delay := s.p.Delay
	if delay == ByQueue {
		delay = s.queueRetryDelay(at, hold)
	}
	s.requeueAfter(at, key, hold, entry, delay)
	return nil
}

// requeueAfter makes a held message deliverable again after delay milliseconds.
func (s *settleOp) requeueAfter(at location, key []byte, hold *Hold, entry *Entry, delay uint64) {
	if s.tx.AtLeastVersion(clusterversion.MessageStates) {
		hold.RequeuedAt = s.wall
	}
	hold.Requeued = true
	hold.Final = false
	hold.Stage = stageOrdinary
	hold.LeaseDeadline = s.now.lease
	hold.WallDeadline = 0
	hold.Lease = 0
	if delay > 0 {
		hold.endAfter(s.tx, s.now, delay)
	}
	if entry.Expires != 0 && entry.Expires <= s.wall && s.tx.AtLeastVersion(clusterversion.MessageTimers) { // expiry was postponed while the message was in flight
		s.tx.Put(Due, expiryKey(entry.Expires, key), nil)
	}
	s.tx.Put(Held, key, record.Encode(hold))
	s.work.addTimer(timerOf(at, hold))
	s.wakeConsumers = true
	s.count(at.group)
}

// removeMessage removes a message from its group, releases its body, and applies its stream's interest
// retention. held says whether the message has a row in Held.
func removeMessage(tx *state.Tx, count *Count, key []byte, entry *Entry, held bool) {
	removeRow(tx, count, key, entry, held)
	if entry.Body == 0 || releaseBody(tx, entry.Body, entry.ID, false /* topicRef */) {
		tx.Spend(int(entry.Bytes))
	}
	applyRetention(tx, entry, topology.RetainInterest)
}

// removeRow is removeMessage for a caller that releases the body itself.
func removeRow(tx *state.Tx, count *Count, key []byte, entry *Entry, held bool) {
	workIndexOf(tx).removeEntry(location{stored.ReadGroup(key), readSlot(key)}, entry.Order)
	tx.DeleteFound(Messages, key)
	if held {
		tx.DeleteFound(Held, key)
		count.Held--
	}
	if entry.Expires != 0 && tx.AtLeastVersion(clusterversion.MessageTimers) {
		tx.Delete(Due, expiryKey(entry.Expires, key))
	}
	count.Messages--
	count.Bytes -= entry.Bytes
	count.DataBytes -= entry.DataBytes
}

// Clients get receipts as opaque text. The format may change, because only the server parses it.

// AppendReceipt appends the binary encoding of r to b.
func AppendReceipt(b []byte, r Receipt) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(r.Group))
	b = r.ID.Append(append(b, byte(r.Priority)))
	return binary.AppendUvarint(b, r.Token)
}

// ReadReceipt decodes the output of AppendReceipt, and reports whether b is well-formed.
func ReadReceipt(b []byte) (r Receipt, ok bool) {
	if len(b) <= entryKeyBytes {
		return r, false
	}
	r.Group = stored.ReadGroup(b)
	r.Priority = uint64(b[stored.PrefixBytes])
	r.ID = stored.ReadID(b[stored.PrefixBytes+1:])
	token, n := binary.Uvarint(b[entryKeyBytes:])
	r.Token = token
	return r, n == len(b)-entryKeyBytes
}
