package queuetable

import (
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Position is a row of Positions. It records a Consumer's progress in its stream.
type Position struct {
	Next      stored.ID // earlier messages were delivered, or precede the consumer's start
	StartTime uint64    // Unix milliseconds

	// A consumer that is new or has new filters is backfilled with the retained messages, which may take
	// several commands. To preserve their order, no new message is delivered until the backfill ends.
	// FillFrom is the next ID to examine.
	FillFrom  stored.ID
	FillUntil uint64 // publishes from this store revision on reach the group directly; 0 when done

	Undone uint64 // deliveries in the group's Count whose numbers were used again
}

// Fields defines the stored encoding.
func (p *Position) Fields(c *record.Codec) {
	p.Next.Fields(c)
	c.Uint(&p.StartTime)
	p.FillFrom.Fields(c)
	c.Uint(&p.FillUntil)
	if c.More(p.Undone != 0) {
		c.Uint(&p.Undone)
	}
}

func (p *Position) IsFilling() bool { return p.FillUntil > 0 }

// SetPosition stores the Position of a consumer. It starts the backfill that pos asks for, and leaves what does
// not fit into the command to a timer.
func SetPosition(tx *state.Tx, group uint64, pos *Position) {
	tx.Put(Positions, stored.GroupPrefix(group), record.Encode(pos))
	if !backfill(tx, group) {
		tx.Put(Due, DueKey(stored.WallOf(tx), dueFill, stored.GroupPrefix(group)), nil)
	}
}

// backfill reconciles a group with the next batch of retained messages, according to its consumer's
// filters. It reports whether the backfill is complete.
func backfill(tx *state.Tx, group uint64) (done bool) {
	pos := stored.MustRead[Position](tx, Positions, stored.GroupPrefix(group))
	g, exists := topology.Of(tx).GetGroupByNumber(group)
	if !exists || !pos.IsFilling() {
		return true
	}

	topic, _ := topology.Of(tx).GetTopic(g.Consumer.Stream)
	s := openStream(tx, &topic)
	queue := topology.QueueOf(tx, group)
	for scanned := 0; !done && scanned < MaxRowsPerCommand && !tx.OverBudget(); scanned++ {
		id, found := s.Next(pos.FillFrom)
		if done = !found || id.Revision >= pos.FillUntil || topic.Number != g.Consumer.Topic; !done {
			s.syncMessage(&g, &queue, id, pos.StartTime)
			pos.FillFrom = id.Next()
		}
	}

	if done {
		pos.FillFrom = stored.ID{}
		pos.FillUntil = 0
		EmitReady(tx, group)
	}
	tx.Put(Positions, stored.GroupPrefix(group), record.Encode(&pos))
	return done
}

// syncMessage adds a retained message to a group if it matches the group's consumer, and removes it
// otherwise. A message that was already delivered is left alone.
func (s *StreamTx) syncMessage(g *topology.NamedGroup, queue *topology.Queue, id stored.ID, startTime uint64) {
	tx := s.tx
	name := g.Consumer.Stream
	m, ref, _ := s.Read(id)
	tx.Spend(m.HeaderBytes())
	at := slotOf(queue, &m, id)
	if _, held := tx.Get(Held, at.key(g.Number)); held {
		return
	}
	if ref.Time < startTime || !g.Consumer.Accepts(name, &m) || !topology.Of(tx).RoutesTo(name, &m, g.Queue) {
		removeFromGroup(tx, g.Number, at, DropFiltered)
		return
	}
	if _, present := tx.Get(Messages, at.key(g.Number)); present {
		return
	}

	entry := Entry{
		Time:  ref.Time,
		Order: m.OrderingHash(s.topic.OrderBy),
		Topic: name,
		Body:  s.topic.Number,
		ID:    id,
		Bytes: bodySize(tx, s.topic.Number, id),
	}
	count := StoredCount(tx, g.Number)
	putEntry(tx, target{group: g.Number, queue: queue}, &count, at, &entry, &m, ref.Time)
	ref.Rows++
	tx.Put(Refs, stored.BodyKey(s.topic.Number, id), record.Encode(&ref))

	count.Published++
	count.Messages++
	count.Bytes += entry.Bytes
	count.write(tx, g.Number)
}

// expireBeforeTake enforces the maximum age of the consumer's stream, because the leader's loop may not
// have done so yet. It reports whether all expired messages were removed. k may be nil.
func expireBeforeTake(tx *state.Tx, k *topology.Consumer, now uint64) (done bool) {
	if k == nil {
		return true
	}
	s := FindStream(tx, k.Stream)
	return s == nil || s.topic.KeepAge == 0 || s.enforceLimits(now)
}

// consumerTake is the additional state of a take from a group that has a Consumer.
type consumerTake struct {
	*topology.Consumer
	pos        Position
	posChanged bool
	resume     []byte // key in Held at which the search for a redelivery resumes; nil for the start
}

func beginConsumerTake(tx *state.Tx, g *topology.Group) *consumerTake {
	if g.Consumer == nil {
		return nil
	}
	return &consumerTake{Consumer: g.Consumer, pos: stored.MustRead[Position](tx, Positions, stored.GroupPrefix(g.Number))}
}

// pick returns the next candidate message for the current worker. A consumer that is being backfilled, or
// has reached MaxAckPending, gets only redeliveries.
func (t *takeOp) pick() (at slot, row []byte, ok bool) {
	c := t.consumer
	if c == nil || (!c.pos.IsFilling() && !atMaxAckPending(c.Consumer, &t.count)) {
		return t.popFirstFree()
	}

	_, anyFree := t.work.firstFree(t.group)
	if !anyFree {
		return at, nil, false
	}

	t.closeScan() // an open scan would still return a message that expires here
	prefix := stored.GroupPrefix(t.group)
	if c.resume == nil {
		c.resume = prefix
	}
	t.tx.Scan(Held, c.resume, stored.PrefixEnd(prefix), func(k, v []byte) bool {
		hold := stored.Intact(record.Decode[Hold](v))
		at = readSlot(k)
		ok = !hold.Acked && hold.timeLeft(t.now) == 0
		return !ok
	})
	if !ok {
		return at, nil, false
	}

	c.resume = append(at.key(t.group), 0)
	t.work.free.Delete(location{t.group, at})
	row, ok = t.tx.Get(Messages, at.key(t.group))
	return at, row, ok
}

// recordDelivery assigns the consumer's next delivery number to hold, and advances the consumer's position.
func (t *takeOp) recordDelivery(at slot, hold *Hold) {
	c := t.consumer
	if c == nil {
		return
	}
	hold.Delivery = t.count.Taken - c.pos.Undone + 1
	if hold.Attempts == 1 {
		hold.FirstDelivery = hold.Delivery
	}
	if !at.ID.Less(c.pos.Next) {
		c.pos.Next = at.ID.Next()
		c.posChanged = true
	}
}

// storePosition writes the position at the end of a take, if it has moved. c may be nil.
func (c *consumerTake) storePosition(tx *state.Tx, group uint64) {
	if c != nil && c.posChanged {
		tx.Put(Positions, stored.GroupPrefix(group), record.Encode(&c.pos))
	}
}

// atMaxAckPending reports whether the consumer has reached its limit of unacknowledged messages, and so
// gets no new ones.
func atMaxAckPending(k *topology.Consumer, count *Count) bool {
	return k.MaxAckPending > 0 && count.Held >= k.MaxAckPending
}

// ReadDeliveries returns the consumer's delivery number for each receipt, or 0 where the message has no
// hold. It also returns the number of messages not yet delivered.
func ReadDeliveries(r state.Reader, group uint64, receipts []Receipt) (numbers []uint64, pending uint64) {
	holds := sequentialReader{r: r, table: Held}
	defer holds.close()

	var decoder record.Decoder[Hold, *Hold]
	key := make([]byte, 0, entryKeyBytes)
	numbers = make([]uint64, len(receipts))
	for i, m := range receipts {
		if row, held := holds.get(slot{rankOfPriority(m.Priority), m.ID}.appendKey(key, group)); held {
			hold, _ := decoder.Decode(row) // the next command reports a damaged row
			numbers[i] = hold.Delivery
		}
	}
	count := StoredCount(r, group)
	return numbers, count.Messages - count.Held
}
