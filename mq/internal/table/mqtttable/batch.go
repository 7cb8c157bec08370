package mqtttable

import (
	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Batch is the payload of KindBatch. The command stops at its budget, and its Results cover a prefix of Ops.
type Batch struct {
	Lease  uint64 // of the connections; 0 if the batch has only wills
	Limits Limits
	Ops    []Op
	Shares Shares
	// Mark has a Source from clusterversion.MQTTOrder on. Without one, the fields in Op.laterFields are not encoded.
	Mark Mark
}

// Mark is a point among the messages that a node has sent past the log. Subscribers get the messages before it
// first, and then those of the batch.
type Mark struct {
	Source uint64 // identifies the node's listener
	Number uint64 // 0 if the batch need not wait for any message
}

// Fields defines the stored encoding.
func (b *Batch) Fields(c *record.Codec) {
	c.Uint(&b.Lease)
	b.Limits.Fields(c)
	record.List(c, &b.Ops, record.Struct[Op])

	hasSource := b.Mark.Source != 0
	b.Shares.trailingFields(c, hasSource)
	if c.Since(clusterversion.MQTTOrder, hasSource) {
		c.Uint(&b.Mark.Source)
		c.Uint(&b.Mark.Number)
		for i := range b.Ops {
			b.Ops[i].laterFields(c)
		}
	}
}

// Op is one request of a connection. One of the fields after Backlog is set.
type Op struct {
	Connection uint64
	Backlog    uint64 // from the result of Connect

	Connect     *Connect
	Disconnect  *Disconnect
	Changes     []Change
	Publish     *Publish
	Release     uint16 // the packet ID of a PUBREL; with Publish, see publishHeld
	Ack         *Ack
	DiscardWill []byte // the key of a will that its owner may not publish
}

// Fields defines the stored encoding.
func (o *Op) Fields(c *record.Codec) {
	c.Uint(&o.Connection)
	c.Uint(&o.Backlog)
	record.Optional(c, &o.Connect, record.Struct[Connect])
	record.Optional(c, &o.Disconnect, record.Struct[Disconnect])
	record.List(c, &o.Changes, record.Struct[Change])
	record.Optional(c, &o.Publish, record.Struct[Publish])
	record.Uint(c, &o.Release)
	record.Optional(c, &o.Ack, record.Struct[Ack])
	c.Bytes(&o.DiscardWill)
}

// laterFields defines the encoding of the fields that follow all operations, since an element of a list cannot grow.
func (o *Op) laterFields(c *record.Codec) {
	switch {
	case o.Connect != nil:
		c.String(&o.Connect.Token)
	case o.Disconnect != nil:
		record.Optional(c, &o.Disconnect.LastSeen, record.Struct[LastSeen])
	case o.Publish != nil:
		c.Bool(&o.Publish.IsFirstAttempt)
		c.String(&o.Publish.Group)
	case o.Ack != nil:
		record.List(c, &o.Ack.Declined, (*record.Codec).Uint)
		c.Uint(&o.Ack.Heard)
	default:
		for i := range o.Changes {
			o.Changes[i].laterFields(c)
		}
	}
}

// Outcome says what became of an operation.
type Outcome uint8

// The outcomes. From Stale to RetainedFull, the operation had no effect.
const (
	OK           Outcome = iota
	Existed              // the session, subscription or packet ID existed; for a publish, it is a duplicate
	Unstored             // the subscribers have the message, but NekoQ's topic has not taken it
	Stale                // the connection has lost its session
	Later                // the node must check the operation again, and repeat it
	Full                 // a limit is reached
	Rejected             // NekoQ's topic never takes such a message
	Forbidden            // the client ID has another owner
	RetainedFull         // the retained messages are at their limit
	Unretained           // the subscribers have the message, but it was not retained
	Outdated             // the will was discarded, because a client has retained a newer message
	GroupFull            // the subscription was refused, because its group has MaxPartialMembers
)

// Result is the result of an Op.
type Result struct {
	Outcome Outcome
	Backlog uint64    // for Connect
	Unsent  uint64    // for Connect: the first sequence that no earlier connection has sent
	Changes []Outcome // for Changes
}

// Results is the result of KindBatch.
type Results []Result

// Fields defines the stored encoding.
func (all *Results) Fields(c *record.Codec) {
	record.List(c, (*[]Result)(all), func(c *record.Codec, r *Result) {
		record.Uint(c, &r.Outcome)
		c.Uint(&r.Backlog)
		c.Uint(&r.Unsent)
		record.List(c, &r.Changes, record.Uint[Outcome])
	})
}

func applyBatch(tx *state.Tx, p Batch) ([]byte, error) {
	if len(p.Ops) > MaxOps {
		return nil, errs.Invalid("ops", len(p.Ops), "fewer operations")
	}
	if err := amqptable.CheckLease(tx, p.Lease); err != nil && p.Lease != 0 {
		return nil, err
	}

	u := begin(tx, p.Limits)
	u.shares = p.Shares
	u.changes.Mark = p.Mark
	u.continueFanout()
	u.rows = 0 // the operations have a budget of their own

	results := make(Results, 0, len(p.Ops))
	waiting := map[uint64]bool{} // the connections that will repeat a publish
	for i := range p.Ops {
		if i > 0 && u.isSpent() {
			break
		}

		op := &p.Ops[i]
		isClientPublish := op.Publish != nil && op.Connection != 0 && op.Publish.Group == ""
		if isClientPublish && waiting[op.Connection] { // it must not overtake the repeated one [MQTT-4.6.0-5]
			results = append(results, Result{Outcome: Later})
			continue
		}

		result := u.apply(topology.Client{Lease: p.Lease, Connection: op.Connection}, op)
		if isClientPublish && op.Publish.Mode.ActionFor(result.Outcome).repeats() {
			waiting[op.Connection] = true
		}
		results = append(results, result)
	}

	recordSignOfLife(u, p.Lease)
	u.finish()
	return record.Encode(&results), nil
}

func (u *update) apply(client topology.Client, op *Op) (r Result) {
	switch {
	case op.Connect != nil:
		return u.connect(client, op.Connect)
	case op.Disconnect != nil:
		return Result{Outcome: u.disconnect(client, op.Disconnect)}
	case op.DiscardWill != nil:
		u.deleteWill(op.DiscardWill)
		return r
	case op.Publish != nil && op.Publish.Group != "":
		lender{u}.passToGroup(op.Publish)
		return r
	case op.Publish != nil && (op.Publish.Will != nil || op.Publish.QoS == 0): // no client repeats these
		return Result{Outcome: u.publish(op.Backlog, op.Publish)}
	}

	b := u.backlog(op.Backlog)
	switch {
	case b == nil || b.Client != client:
		r.Outcome = Stale
	case op.Publish != nil && op.Release != 0:
		r.Outcome = u.publishHeld(b.number, op)
	case op.Publish != nil:
		r.Outcome = u.publish(b.number, op.Publish)
	case op.Ack != nil:
		u.acknowledge(b, op.Ack)
	case op.Release != 0: // [MQTT-4.3.3-12]
		if key := pairKey(b.number, uint64(op.Release)); u.has(Unreleased, key) {
			u.tx.DeleteFound(Unreleased, key)
			r.Outcome = Existed
		}
	default:
		r.Changes = u.changeSubscriptions(b, op.Changes)
		u.acknowledge(b, &Ack{})
	}
	return r
}

func (u *update) has(t state.TableID, key []byte) bool {
	_, exists := u.tx.Get(t, key)
	return exists
}
