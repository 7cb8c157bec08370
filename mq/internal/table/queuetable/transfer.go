package queuetable

import (
	"cmp"
	"math"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// KindTransfer publishes AMQP messages to any exchanges, and settles deliveries.
const KindTransfer command.Kind = 0x5050

// MaxTransfer limits the messages of a Transfer, and also its receipts.
const MaxTransfer = 10_000

// targetCost estimates the bytes that a message spends for each group that receives it, without the topic's name.
const targetCost = 512

// Transfer is the payload of KindTransfer.
//
// Unless it is Atomic, the command stops at its budget or before a message that it cannot publish, and the
// caller submits the remaining messages again. A rejection is then always about the first message.
type Transfer struct {
	Atomic   bool     // reject the command unless every queue accepts every message
	Settles  []Settle // all are applied, unless the command is rejected
	Messages [][]byte // results of NewAMQPMessage, encoded by EncodeMessage
}

// Fields defines the stored encoding.
func (t *Transfer) Fields(c *record.Codec) {
	c.Bool(&t.Atomic)
	record.List(c, &t.Settles, record.Struct[Settle])
	record.List(c, &t.Messages, (*record.Codec).Bytes)
}

// Transferred is the result of KindTransfer.
type Transferred struct {
	Outcomes  []Outcome // for a prefix of the messages
	FullQueue string    // the queue that caused the first OutcomeFull
}

// Fields defines the stored encoding.
func (t *Transferred) Fields(c *record.Codec) {
	record.List(c, &t.Outcomes, record.Uint[Outcome])
	c.String(&t.FullQueue)
}

// Outcome is the result of publishing one message. If a queue rejects it, the other queues still get it.
type Outcome uint8

// The outcomes. Where several apply, the last one is reported.
const (
	OutcomeRouted     Outcome = iota
	OutcomeUnrouted           // no queue matched
	OutcomeOverflow           // a queue rejected the message, as its x-overflow asks
	OutcomeFull               // a queue rejected the message at its max_messages or max_bytes, or for its dead letters
	OutcomePartlyFull         // like OutcomeFull, but another queue took the message
	OutcomeHostFull           // no queue took the message, because the virtual host is at its max_bytes
)

func applyTransfer(tx *state.Tx, cmd *command.Command, p Transfer) ([]byte, error) {
	t := beginTransfer(tx, uint64(cmd.Time)/1e6)
	t.atomic = p.Atomic
	if err := t.checkSize(&p); err != nil {
		return nil, err
	}

	outcomes := make([]Outcome, 0, len(p.Messages))
	for i, encoded := range p.Messages {
		outcome, err := t.publish(encoded)
		if err != nil && (i == 0 || t.atomic) {
			return nil, err
		}
		if err != nil {
			break // a rejected command must write nothing, so the next one returns the error
		}
		outcomes = append(outcomes, outcome)
		if t.overBudget() && !t.atomic {
			break
		}
	}

	// Settlements precede evictions, because they give consumers room for the new messages.
	t.store()
	for i := range p.Settles {
		if _, err := SettleReceipts(tx, &p.Settles[i], t.wall); err != nil {
			return nil, err
		}
	}
	t.finish()
	return record.Encode(&Transferred{Outcomes: outcomes, FullQueue: t.fullQueue}), nil
}

// transferOp publishes AMQP messages, each to the exchange in its Envelope. Nothing is written until store.
type transferOp struct {
	publishBatch
	atomic bool

	plans      []*publishPlan          // in order of first use
	byExchange map[string]*publishPlan // the plans after the first, which is usually the only one
	admitted   []plannedMessage        // in order of publication
	next       stored.ID
	cost       int // estimate of what store will spend
	fullQueue  string
}

// plannedMessage is plan.messages[index].
type plannedMessage struct {
	plan  *publishPlan
	index int
}

func beginTransfer(tx *state.Tx, wall uint64) *transferOp {
	return &transferOp{publishBatch: publishBatch{tx: tx, topo: topology.Of(tx), wall: wall}, next: stored.ID{Revision: tx.Next()}}
}

// nextID allocates a message's ID. JetStream's sequence numbers have room for MaxPublish messages in each
// revision, so a larger command uses several revisions.
func (t *transferOp) nextID() stored.ID {
	id := t.next
	if id.Place == MaxPublish && t.tx.AtLeastVersion(clusterversion.BoundedTransfers) {
		id = stored.ID{Revision: id.Revision + 1}
	}
	t.next = id.Next()
	return id
}

func (t *transferOp) spent() int { return t.cost + t.routingSteps + t.delayedBytes }

func (t *transferOp) overBudget() bool { return t.spent() >= state.CommandBudget }

// checkSize rejects a command with too many messages or receipts, and counts the receipts of each group.
func (t *transferOp) checkSize(p *Transfer) error {
	if len(p.Settles) > 0 {
		t.settled = map[uint64]uint64{}
	}

	receipts := 0
	mayDie := Settle{Action: Reject}
	for _, s := range p.Settles {
		receipts += len(s.Receipts)
		if s.Action != Ack {
			mayDie.Receipts = append(mayDie.Receipts, s.Receipts...)
		}
		for _, r := range s.Receipts {
			t.settled[r.Group]++
		}
	}

	if max(len(p.Messages), receipts) > MaxTransfer {
		return errs.New(errs.TooLarge, "%d messages and %d acknowledgements exceed the limit of %d each; commit more often",
			len(p.Messages), receipts, MaxTransfer)
	}
	return checkSettleSize(t.tx, mayDie)
}

// publish plans a message from a client.
func (t *transferOp) publish(encoded []byte) (_ Outcome, err error) {
	m := routedMessage{bytes: encoded}
	if m.message, err = stored.DecodeMessage(encoded); err != nil || m.message.AMQP == nil {
		return 0, errs.New(errs.InvalidArgument, "invalid message: it is not encoded as an AMQP message")
	}

	plan, err := t.route(m.message.AMQP.Exchange, &m)
	if err != nil {
		return 0, err
	}
	if err := plan.checkNotInternal(); err != nil {
		return 0, err
	}

	switch err := plan.admitToHost(&m); {
	case err != nil && t.atomic:
		return 0, err
	case err != nil:
		return OutcomeHostFull, nil // an error would reject the command's acknowledgements too
	}
	return t.admit(plan, &m)
}

// planFor returns the plan of an exchange, and creates it on first use.
func (t *transferOp) planFor(exchange string) (*publishPlan, error) {
	if len(t.plans) > 0 && t.plans[0].name == exchange {
		return t.plans[0], nil
	}
	if plan := t.byExchange[exchange]; plan != nil {
		return plan, nil
	}

	plan, err := t.newPlan(exchange, "" /* producer */)
	if errs.Has(err, errs.NotFound) {
		return nil, topology.NoExchange(exchange)
	}
	if err != nil {
		return nil, err
	}

	switch t.plans = append(t.plans, plan); len(t.plans) {
	case 1:
	case 2:
		t.byExchange = map[string]*publishPlan{exchange: plan}
	default:
		t.byExchange[exchange] = plan
	}
	return plan, nil
}

// route sets the ID and the targets of a message, and returns the plan of its exchange.
func (t *transferOp) route(exchange string, m *routedMessage) (*publishPlan, error) {
	plan, err := t.planFor(exchange)
	if err != nil {
		return nil, err
	}

	m.id = t.nextID()
	if err := plan.route(m); err != nil {
		return nil, err
	}
	t.cost += len(m.bytes) + len(m.targets)*(targetCost+len(m.topic))
	if e := m.message.AMQP; e != nil {
		t.cost += (len(e.CC) + len(e.BCC)) * targetCost // each key is routed
	}
	return plan, nil
}

// admit adds a routed message to its plan, for the groups that have room for it.
func (t *transferOp) admit(plan *publishPlan, m *routedMessage) (Outcome, error) {
	outcome, err := t.reserve(plan, m)
	if err == nil {
		t.add(plan, m)
	}
	return outcome, err
}

func (t *transferOp) add(plan *publishPlan, m *routedMessage) {
	t.admitted = append(t.admitted, plannedMessage{plan, len(plan.messages)})
	plan.add(m)
}

// reserve counts a message in the groups that have room for it, and moves the others to rejectedBy.
func (t *transferOp) reserve(plan *publishPlan, m *routedMessage) (outcome Outcome, _ error) {
	if limit := plan.topic.MaxMessageBytes; limit > 0 && uint64(len(m.bytes)) > limit && !m.wasDelayed {
		return 0, errs.New(errs.TooLarge, "message size %d is larger than configured max size %d; raise max_message_bytes of topic %q",
			len(m.bytes), limit, plan.name)
	}
	if t.cost > state.MaxAtomicBytes {
		return 0, errs.New(errs.TooLarge,
			"the messages and their queue entries need %d bytes, over the limit of %d; commit more often, or bind fewer queues",
			t.cost, state.MaxAtomicBytes)
	}
	if err := plan.admitToStream(m); err != nil {
		return 0, err
	}
	if err := plan.admitToExchanges(m); err != nil {
		return 0, err
	}

	if m.isUnrouted() {
		outcome = OutcomeUnrouted
	}
	for i, to := range m.targets {
		result, err := plan.admitTo(to, m, false /* reserved */)
		switch {
		case err != nil && t.atomic:
			return 0, err
		case err != nil:
			if m.rejectedBy == nil { // other messages share the slice
				m.targets = slices.Clone(m.targets[:i])
			}
			m.rejectedBy = append(m.rejectedBy, to)
		case m.rejectedBy != nil:
			m.targets = append(m.targets, to)
		}

		outcome = max(outcome, result)
		if result == OutcomeFull {
			t.fullQueue = cmp.Or(t.fullQueue, topology.QueueNameOf(t.tx, to.group))
		}
	}
	if outcome == OutcomeFull && len(m.targets)+len(m.delayedBy) > 0 && t.tx.AtLeastVersion(clusterversion.AMQPManagement) {
		return OutcomePartlyFull, nil
	}
	return outcome, nil
}

// store writes the planned messages and the counters. The order matters for those that die on arrival.
func (t *transferOp) store() {
	if t.next.Revision > t.tx.Next() {
		t.tx.RaiseRevision(t.next.Revision - 1)
	}
	for _, m := range t.admitted {
		m.plan.store(&m.plan.messages[m.index])
	}
	for _, plan := range t.plans {
		plan.addToStream()
	}
	t.counts.write(t.tx, true /* ready */)
}

// finish enforces the limits of the queues and topics that the messages have reached.
func (t *transferOp) finish() {
	evictor := eviction{tx: t.tx, now: t.wall}
	for _, plan := range t.plans {
		plan.finish(&evictor)
	}
}

// AppendRouted appends AMQP messages to a declared queue without routing them. It stores all or none, and
// evicts nothing.
func AppendRouted(tx *state.Tx, queue string, messages [][]byte, wall uint64) error {
	t := beginTransfer(tx, wall)
	t.atomic = true
	plan, err := t.planFor(topology.DefaultExchange)
	if err != nil {
		return err
	}

	targets := t.findTargets([]string{queue})
	room := RoomOf(tx, t.topo, queue)
	for _, encoded := range messages {
		m := routedMessage{bytes: encoded, targets: targets}
		if m.message, err = stored.DecodeMessage(encoded); err != nil || m.message.AMQP == nil {
			return errs.New(errs.InvalidArgument, "invalid message: it is not encoded as an AMQP message")
		}
		if !room.take(&m) {
			return errs.New(errs.QuotaExceeded, "queue %q has no room for %d more messages; consume some", queue, len(messages))
		}

		m.topic = m.message.AMQP.Exchange
		m.id = t.nextID()
		t.cost += len(encoded) + len(targets)*(targetCost+len(m.topic))
		if _, err := t.admit(plan, &m); err != nil {
			return err
		}
	}

	t.store()
	t.finish()
	return nil
}

// Room is what fits into every group of a queue, and into its virtual host. Unacknowledged messages count, because they may return.
type Room struct{ Messages, Bytes, DataBytes uint64 }

// RoomOf returns the room in a declared queue.
func RoomOf(r state.Reader, t *topology.Topology, name string) Room {
	queue, _ := t.GetQueue(name)
	room := Room{math.MaxUint64, math.MaxUint64, math.MaxUint64}
	for _, group := range t.GroupsOf(name) {
		count := StoredCount(r, group.Number)
		messages, bytes := count.Used()
		if limit := queue.MaxMessages; limit > 0 {
			room.Messages = min(room.Messages, remaining(limit, messages))
		}
		if limit := queue.MaxBytes; limit > 0 {
			room.Bytes = min(room.Bytes, remaining(limit, bytes))
		}
		if limit := queue.AMQP.MaxLength; limit != nil {
			room.Messages = min(room.Messages, remaining(*limit, messages))
		}
		if limit := queue.AMQP.MaxLengthBytes; limit != nil {
			room.DataBytes = min(room.DataBytes, remaining(*limit, count.DataBytes))
		}
	}

	if limit, isLimited := t.ByteLimitOf(name); isLimited {
		copies := uint64(max(len(t.GroupsOf(name)), 1))
		room.Bytes = min(room.Bytes, remaining(limit.Max, ReadHostBytes(r, t, limit.Host))/copies)
	}
	return room
}

// take subtracts a message, and reports whether it fits.
func (r *Room) take(m *routedMessage) bool {
	bytes := uint64(len(m.bytes))
	data := uint64(len(m.message.Data))
	if r.Messages == 0 || bytes > r.Bytes || data > r.DataBytes {
		return false
	}
	*r = Room{r.Messages - 1, r.Bytes - bytes, r.DataBytes - data}
	return true
}
