package table

import (
	"slices"

	"nekoq/services/record"
	"nekoq/services/state"
)

// Position is a row of Positions: where a Consumer is in its stream.
type Position struct {
	Next      ID     // the messages before it were delivered, or are before the consumer's start
	StartTime uint64 // Unix milliseconds

	// A new consumer, or one with new filters, gets the kept messages in several commands. It delivers
	// no new message until it has them all, so that they keep their order.
	FillFrom  ID
	FillUntil uint64 // store revision from which on publishes reach the group themselves; 0 when done
}

// Fields defines the stored encoding.
func (p *Position) Fields(c *record.Codec) {
	p.Next.Fields(c)
	c.Uint(&p.StartTime)
	p.FillFrom.Fields(c)
	c.Uint(&p.FillUntil)
}

func (p *Position) isFilling() bool { return p.FillUntil > 0 }

// position places a consumer that was just set in its stream, and begins to fill its group. A group
// that was a consumer before it got a Consumer goes on where it is.
func position(tx *state.Tx, p *SetConsumer, group uint64, exists, refill bool) {
	key := groupPrefix(group)
	at := Position{Next: p.Consumer.Start, StartTime: p.StartTime}
	if _, placed := tx.Get(Positions, key); exists && placed {
		at = mustRead[Position](tx, Positions, key)
	} else if exists {
		at = Position{Next: ID{Revision: tx.Next()}}
	}

	if !exists || refill {
		at.FillFrom, at.FillUntil = at.Next, tx.Next()
	}
	tx.Put(Positions, key, record.Encode(&at))
	if !fill(tx, group) {
		tx.Put(Due, dueKey(uint64(tx.Time())/1e6, dueFill, key), nil)
	}
}

// fill brings the next part of a group in line with the kept messages and the consumer's filters, and
// reports whether that was all.
func fill(tx *state.Tx, group uint64) (done bool) {
	at := mustRead[Position](tx, Positions, groupPrefix(group))
	g, exists := topology(tx).GetGroupByNumber(group)
	if !exists || !at.isFilling() {
		return true
	}

	topic, _ := topology(tx).GetTopic(g.Consumer.Stream)
	s, queue := openStream(tx, &topic), queueOf(tx, group)
	for looked := 0; !done && looked < chunk && !tx.OverBudget(); looked++ {
		id, found := s.next(at.FillFrom)
		if done = !found || id.Revision >= at.FillUntil || topic.Number != g.Consumer.Topic; !done {
			s.offer(&g, &queue, id, at.StartTime)
			at.FillFrom = id.Next()
		}
	}

	if done {
		at.FillFrom, at.FillUntil = ID{}, 0
		emitReady(tx, group)
	}
	tx.Put(Positions, groupPrefix(group), record.Encode(&at))
	return done
}

// offer puts a kept message into a group if its consumer wants it. Otherwise it takes the message
// out, unless it was delivered.
func (s *streamTx) offer(g *NamedGroup, queue *Queue, id ID, startTime uint64) {
	tx, name := s.tx, g.Consumer.Stream
	m, ref, _ := s.read(id)
	tx.Spend(m.headerBytes())
	at := m.slot(id)
	if _, held := tx.Get(Held, at.key(g.Number)); held {
		return
	}
	if ref.Time < startTime || !g.Consumer.accepts(name, &m) || !slices.Contains(topology(tx).Route(name, m.Key, m.header), g.Queue) {
		withdraw(tx, g.Number, at)
		return
	}
	if _, there := tx.Get(Messages, at.key(g.Number)); there {
		return
	}

	entry := Entry{Time: ref.Time, Order: m.orderOf(s.topic.OrderBy), Topic: name, Body: s.topic.Number, ID: id, Bytes: sizeOf(tx, s.topic.Number, id)}
	putEntry(tx, target{group: g.Number, ttl: queue.TTL, queue: queue}, at, &entry, &m, ref.Time)
	ref.Rows++
	tx.Put(Refs, bodyKey(s.topic.Number, id), record.Encode(&ref))

	count := readCount(tx, g.Number)
	count.Published++
	count.Messages++
	count.Bytes += entry.Bytes
	count.write(tx, g.Number)
}

// expireBeforeTake removes the messages of a consumer's stream that are too old, which the leader's
// loop may not have reached. It reports whether none is left. k may be nil.
func (k *Consumer) expireBeforeTake(tx *state.Tx, now uint64) (done bool) {
	if k == nil {
		return true
	}
	s := findStream(tx, k.Stream)
	return s == nil || s.topic.KeepAge == 0 || s.enforceLimits(now)
}

// consuming is the part of a take that only the group of a Consumer has.
type consuming struct {
	*Consumer
	position Position
	moved    bool
	resume   []byte // key in Held from which to look for a redelivery, nil for the start
}

func beginConsuming(tx *state.Tx, g *Group) *consuming {
	if g.Consumer == nil {
		return nil
	}
	return &consuming{Consumer: g.Consumer, position: mustRead[Position](tx, Positions, groupPrefix(g.Number))}
}

// pick returns the next message for the worker. A consumer at its limit of unacknowledged messages
// gets only those again.
func (t *taking) pick() (at slot, row []byte, ok bool) {
	c := t.consumer
	if c == nil || !c.position.isFilling() && !c.limitsDeliveries(&t.count) {
		return t.first()
	}

	anyFree := false
	t.work.free.Ascend(place{group: t.group}, func(p place) bool {
		anyFree = p.group == t.group
		return false
	})
	if !anyFree {
		return at, nil, false
	}

	t.closeScan() // it would still show a message that expires here
	prefix := groupPrefix(t.group)
	if c.resume == nil {
		c.resume = prefix
	}
	t.tx.Scan(Held, c.resume, after(prefix), func(k, v []byte) bool {
		hold, err := record.Decode[Hold](v)
		if err != nil {
			panic(err) // corrupt row: the state machine stops the node
		}
		at, ok = readSlot(k), !hold.Acked && hold.left(t.now) == 0
		return !ok
	})
	if !ok {
		return at, nil, false
	}

	c.resume = append(at.key(t.group), 0)
	t.work.free.Delete(place{t.group, at})
	row, ok = t.tx.Get(Messages, at.key(t.group))
	return at, row, ok
}

// noteDelivery numbers a delivery of a consumer, and moves its position.
func (t *taking) noteDelivery(at slot, hold *Hold) {
	c := t.consumer
	if c == nil {
		return
	}
	if hold.Delivery = t.count.Taken + 1; hold.Attempts == 1 {
		hold.FirstDelivery = hold.Delivery
	}
	if !at.ID.less(c.position.Next) {
		c.position.Next, c.moved = at.ID.Next(), true
	}
}

// storePosition ends a take. c may be nil.
func (c *consuming) storePosition(tx *state.Tx, group uint64) {
	if c != nil && c.moved {
		tx.Put(Positions, groupPrefix(group), record.Encode(&c.position))
	}
}

// limitsDeliveries reports whether the consumer delivers no new message until one is settled.
func (k *Consumer) limitsDeliveries(count *Count) bool {
	return k.MaxAckPending > 0 && count.Held >= k.MaxAckPending
}
