package table

import (
	"encoding/binary"
	"slices"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Hold is a row of Held: a message that was taken and is not done with.
type Hold struct {
	Token    uint64 // store revision at which it was taken
	Until    uint64 // lease-clock milliseconds
	Attempts uint64
	Member   string // who took it
	Resting  bool   // given back; it comes again at Until
	Final    bool   // no delivery is left
	Order    uint64 // hash of the ordering key
	Since    uint64 // Unix milliseconds
	Acked    bool   // done with, and remembered until its worker releases it: exactly once
	Past     []Attempt
	Ends     uint64 // Unix milliseconds at which it ends if the lease clock agrees; 0 for at Until

	// In the group of a Consumer, the numbers of the last and the first delivery among all of the group.
	Delivery, FirstDelivery uint64
}

// Attempt is a delivery that came to nothing.
type Attempt struct {
	Time   uint64 // Unix milliseconds
	Member string
	Reason string
}

// Fields defines the stored encoding.
func (a *Attempt) Fields(c *record.Codec) {
	c.Uint(&a.Time)
	c.String(&a.Member)
	c.String(&a.Reason)
}

// Fields defines the stored encoding.
func (h *Hold) Fields(c *record.Codec) {
	c.Uint(&h.Token)
	c.Uint(&h.Until)
	c.Uint(&h.Attempts)
	c.String(&h.Member)
	c.Bool(&h.Resting)
	c.Bool(&h.Final)
	c.Uint(&h.Order)
	c.Uint(&h.Since)
	c.Bool(&h.Acked)
	record.List(c, &h.Past, record.Struct[Attempt])
	if c.More(h.Ends != 0 || h.Delivery != 0) {
		c.Uint(&h.Ends)
	}
	if c.More(h.Delivery != 0) {
		c.Uint(&h.Delivery)
		c.Uint(&h.FirstDelivery)
	}
}

// remember notes how the last delivery ended.
func (h *Hold) remember(reason string) {
	h.Past = append(slices.Clone(h.Past), Attempt{Time: h.Since, Member: h.Member, Reason: reason})
	h.Past = h.Past[max(0, len(h.Past)-MaxHistory):]
}

func readGroup(key []byte) uint64 { return uint64(binary.BigEndian.Uint32(key)) }

// Take is the payload of KindTake: the workers of one node that wait for messages of a group.
type Take struct {
	Queue, Group string
	Workers      []Worker
}

// Worker takes messages.
type Worker struct {
	Name      string
	Most      uint64 // messages
	MostBytes uint64 // the first message may be larger
	HeldFor   uint64 // milliseconds; 0 is the queue's
}

// Fields defines the stored encoding.
func (t *Take) Fields(c *record.Codec) {
	c.String(&t.Queue)
	c.String(&t.Group)
	record.List(c, &t.Workers, func(c *record.Codec, w *Worker) {
		c.String(&w.Name)
		c.Uint(&w.Most)
		c.Uint(&w.MostBytes)
		c.Uint(&w.HeldFor)
	})
}

// Taken is the result of KindTake.
type Taken struct {
	Group  uint64
	Token  uint64
	Paused bool
	More   bool // it stopped at a bound: there may be messages for workers that got none
	Slots  []Slot
}

// Slot names a taken message.
type Slot struct {
	Priority uint64
	ID       ID
	Attempt  uint64 // 1 for the first delivery
	Worker   uint64 // who gets it, by its place in the request
	HeldFor  uint64 // milliseconds
}

// Fields defines the stored encoding.
func (t *Taken) Fields(c *record.Codec) {
	c.Uint(&t.Group)
	c.Uint(&t.Token)
	c.Bool(&t.Paused)
	c.Bool(&t.More)
	record.List(c, &t.Slots, func(c *record.Codec, s *Slot) {
		c.Uint(&s.Priority)
		s.ID.Fields(c)
		c.Uint(&s.Attempt)
		c.Uint(&s.Worker)
		c.Uint(&s.HeldFor)
	})
}

// Fields defines the stored encoding.
func (i *ID) Fields(c *record.Codec) {
	c.Uint(&i.Revision)
	record.Uint(c, &i.Place)
}

func orderOfPriority(p uint64) byte { return byte(255 - p) }

func applyTake(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Take](cmd.Payload)
	if err != nil {
		return nil, err
	}
	queue, group, err := findGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}
	if group.Paused {
		return record.Encode(&Taken{Group: group.Number, Paused: true}), nil
	}
	if !group.Consumer.expireBeforeTake(tx, uint64(cmd.Time)/1e6) {
		return record.Encode(&Taken{Group: group.Number, More: true}), nil
	}

	t := taking{tx: tx, cmd: cmd, work: workOf(tx), queue: queue, group: group.Number, count: readCount(tx, group.Number)}
	t.begin()
	t.consumer = beginConsumerTake(tx, &group)
	if err := t.run(p.Workers); err != nil {
		return nil, err
	}
	return record.Encode(&t.taken), nil
}

func findGroup(tx *state.Tx, queue, group string) (Queue, Group, error) {
	q, ok := topology(tx).GetQueue(queue)
	if !ok {
		return Queue{}, Group{}, missing("queue", queue)
	}
	g, ok := topology(tx).GetGroup(queue, group)
	if ok {
		return g.Consumer.Tune(q), g, nil
	}
	if group == OwnGroup {
		return q, g, errs.New(errs.InvalidArgument, "group: queue %q has named consumer groups; specify one of them", queue).
			With(errs.Detail{Field: "group", Limit: "a group listed by GET /v1/mq/queues/" + queue + "/groups"})
	}
	return q, g, missing("group", queue+"/"+group)
}

// taking is one take under way. What it gives out follows from the rows: the free message
// that stands first comes first, whether the index or the scan finds it.
type taking struct {
	tx    *state.Tx
	cmd   *command.Command
	work  *work
	queue Queue
	group uint64
	count Count

	consumer *consumerTake // nil for a group without a Consumer, and in a sweep

	now    instant
	wall   uint64 // Unix milliseconds
	taken  Taken
	worker *Worker         // who gets the next message; nil for a sweep, which takes nothing
	mine   map[uint64]bool // ordering keys that it has in this take
	bytes  uint64          // of what it got
	buried int
	orders []cursor
	at     int // of orders
	rows   *state.Cursor
	next   found // the scan's next one; its row is nil for none
	unheld slot  // from here to the end of its priority, no message had a hold when the scan began

	holding Hold  // of the message at hand; here, so that it is allocated once
	shared  timer // not in the index yet
}

type found struct {
	slot
	row []byte
}

func (t *taking) begin() {
	t.now = instantOf(t.tx)
	t.wall = uint64(t.cmd.Time) / 1e6
	t.taken = Taken{Group: t.group, Token: t.tx.Next()}
}

// heldFor gives the time for which a delivery may hold the message.
func (t *taking) heldFor(attempt uint64) uint64 {
	if t.worker != nil && t.worker.HeldFor > 0 {
		return t.worker.HeldFor
	}
	if n := uint64(len(t.queue.BackOff)); n > 0 {
		return t.queue.BackOff[min(attempt, n)-1]
	}
	if t.queue.HeldFor > 0 {
		return t.queue.HeldFor
	}
	return defaultHeldFor
}

// run serves the workers one after the other. Without any it is a sweep.
func (t *taking) run(workers []Worker) error {
	before := t.count
	defer t.end()

	// Deliveries that came to nothing free their messages, or end them.
	for !t.exhausted() {
		at, final := t.work.endHolds(t.group, t.now)
		if !final {
			break
		}
		if err := t.buryHeld(at); err != nil {
			return err
		}
	}

	if workers == nil {
		if _, err := t.serve(0); err != nil {
			return err
		}
	}
	for i := range workers {
		t.worker, t.mine, t.bytes = &workers[i], map[uint64]bool{}, 0
		t.taken.Slots = slices.Grow(t.taken.Slots, int(min(t.worker.Most, t.count.Messages-t.count.Held, MaxTake)))
		if t.consumer != nil {
			t.consumer.resume = nil
		}
		if more, err := t.serve(uint64(i)); err != nil {
			return err
		} else if !more {
			break
		}
	}
	t.consumer.storePosition(t.tx, t.group)
	t.taken.More = t.exhausted() || len(t.taken.Slots) == MaxTake
	if t.count != before {
		if err := limitDead(t.tx, t.group, &t.count); err != nil {
			return err
		}
		t.count.write(t.tx, t.group)
	}
	return nil
}

// exhausted reports whether the command has used up its rows or its bytes.
func (t *taking) exhausted() bool { return t.buried >= chunk || t.tx.OverBudget() }

// serve gives messages to one worker, and tells whether there may be some for the next.
func (t *taking) serve(worker uint64) (more bool, err error) {
	for got := uint64(0); !t.exhausted(); {
		if t.worker != nil && (got == t.worker.Most || len(t.taken.Slots) == MaxTake) {
			return len(t.taken.Slots) < MaxTake, nil
		}
		at, row, ok := t.pick()
		if !ok {
			return false, nil
		}

		entry, err := decodeEntry(row)
		if err != nil {
			return false, err
		}
		if t.isBlocked(at, entry.Order) { // before all else: the index doesn't show them
			continue
		}

		if entry.Expires != 0 && entry.Expires <= t.wall {
			if err := t.expire(at, &entry); err != nil {
				return false, err
			}
			continue
		}

		t.bytes += entry.Bytes
		if t.worker == nil || got > 0 && t.bytes > t.worker.MostBytes {
			t.work.free.Set(place{t.group, at}) // it was passed, so it stands before the cursor now
			return t.worker != nil, nil
		}

		if err := t.hold(at, &entry, worker); err != nil {
			return false, err
		}
		got++
	}
	return false, nil
}

// isBlocked leaves a message whose ordering key another worker is at.
func (t *taking) isBlocked(at slot, hash uint64) bool {
	if hash == 0 || t.mine[hash] {
		return false
	}
	if t.work.isBusy(orderingKey{t.group, hash}) {
		t.work.blocked.Set(blockedMessage{hash, place{t.group, at}})
		return true
	}
	return false
}

func (t *taking) hold(at slot, entry *Entry, worker uint64) error {
	key := at.key(t.group)
	hold, again := &t.holding, false
	*hold = Hold{}
	if at.order != t.unheld.order || at.less(t.unheld) {
		var err error
		if *hold, again, err = readRow[Hold](t.tx, Held, key); err != nil {
			return err
		}
	}
	if again && !hold.Resting {
		hold.remember("not acknowledged in time")
	}

	hold.Attempts++
	t.recordDelivery(at, hold)
	hold.Token, hold.Member, hold.Since, hold.Resting, hold.Order = t.taken.Token, t.worker.Name, t.wall, false, entry.Order
	heldFor := t.heldFor(hold.Attempts)
	hold.endAfter(t.tx, t.now, heldFor)
	hold.Final = hold.Attempts >= t.mostDeliveries()
	t.tx.Put(Held, key, record.Encode(hold))
	t.addTimer(timerOf(place{t.group, at}, hold))
	if entry.Order != 0 {
		t.mine[entry.Order] = true
		t.work.blocked.Delete(blockedMessage{entry.Order, place{t.group, at}})
		t.work.unblockNext(orderingKey{t.group, entry.Order}) // the same worker may have the next one too
	}

	if !again {
		t.count.Held++
	}
	t.count.Taken++
	t.taken.Slots = append(t.taken.Slots, Slot{Priority: uint64(255 - at.order), ID: at.ID, Attempt: hold.Attempts, Worker: worker, HeldFor: heldFor})
	return nil
}

// addTimer keeps a timer back while the next messages may share it.
func (t *taking) addTimer(next timer) {
	switch {
	case next.hash != 0: // its key is busy from now on
		t.work.addTimer(next)
	case !t.shared.absorb(next):
		t.flushTimer()
		t.shared = next
	}
}

func (t *taking) flushTimer() {
	if t.shared != (timer{}) {
		t.work.addTimer(t.shared)
	}
}

func (t *taking) mostDeliveries() uint64 {
	if t.queue.MaxDeliveries > 0 {
		return t.queue.MaxDeliveries
	}
	return MaxDeliveries
}

// first gives the free message that stands first, and passes over it.
func (t *taking) first() (at slot, row []byte, ok bool) {
	if t.next.row == nil {
		t.next = t.scan()
	}
	var free place
	t.work.free.Ascend(place{group: t.group}, func(p place) bool {
		free, ok = p, p.group == t.group
		return false
	})
	if ok && (t.next.row == nil || free.slot.less(t.next.slot)) {
		t.work.visited++
		t.work.free.Delete(free)
		row, ok = t.tx.Get(Messages, free.key(t.group))
		return free.slot, row, ok
	}
	if t.next.row == nil {
		return at, nil, false
	}

	at, row = t.next.slot, t.next.row
	t.orders[t.at].next = ID{at.Revision, at.Place + 1}
	t.next = found{}
	return at, row, true
}

// scan finds the next message behind the cursors.
func (t *taking) scan() found {
	if t.orders == nil {
		t.orders = t.findOrders()
	}
	for t.at < len(t.orders) {
		order := &t.orders[t.at]
		if t.rows == nil {
			start := slot{order.order, order.next}.key(t.group)
			end := prefixEnd(start[:prefixBytes+1])
			t.rows, t.unheld = t.tx.Cursor(Messages, start, end), slot{order.order, order.next}
			t.tx.Scan(Held, start, end, func(_, _ []byte) bool {
				t.unheld = slot{}
				return false
			})
		}

		key, row, ok := t.rows.Next()
		if !ok {
			t.closeScan()
			t.at++
			continue
		}

		t.work.visited++
		at := place{t.group, readSlot(key)}
		if s, covers := t.work.spanBefore(at); covers {
			t.work.spans.Delete(s)
			order.next = s.last.Next()
			t.rows.Seek(slot{at.order, order.next}.key(t.group))
		} else if order.isHeld(t.tx, at) {
			order.next = at.Next()
		} else {
			return found{at.slot, row}
		}
	}
	return found{}
}

// findOrders gives the cursors of a group. After a rebuild it looks once which priorities
// there are.
func (t *taking) findOrders() []cursor {
	if _, complete := t.work.cursors.Get(cursor{group: t.group}); !complete {
		for _, order := range ranksOf(t.tx, t.group) {
			if _, there := t.work.cursors.Get(cursor{group: t.group, order: order}); !there {
				t.work.cursors.Set(cursor{group: t.group, order: order})
			}
		}
		t.work.cursors.Set(cursor{group: t.group})
	}
	return t.work.ordersOf(t.group)
}

// closeScan makes the next scan begin at the cursor.
func (t *taking) closeScan() {
	if t.rows != nil {
		t.rows.Close()
	}
	t.rows, t.next = nil, found{}
}

// end keeps the last timer, and how far the cursors have come.
func (t *taking) end() {
	t.flushTimer()
	t.closeScan()
	for _, order := range t.orders {
		t.work.cursors.Set(order)
	}
}

// expire ends a message whose time is over.
func (t *taking) expire(at slot, entry *Entry) error {
	t.count.Expired++
	if err := t.bury(at, entry, "expired"); err != nil {
		return err
	}
	if t.mine[entry.Order] {
		t.work.unblockNext(orderingKey{t.group, entry.Order})
	}
	return nil
}

func (t *taking) buryHeld(at place) error {
	row, ok := t.tx.Get(Messages, at.key(t.group))
	if !ok {
		return nil
	}
	entry, err := decodeEntry(row)
	if err != nil {
		return err
	}
	return t.bury(at.slot, &entry, "delivered too often")
}

// bury takes a message out of its group, and keeps it as a dead letter if the queue wants
// that. Its hold is no longer in the index.
func (t *taking) bury(at slot, entry *Entry, reason string) error {
	t.buried++
	return deadLetterMessage(t.tx, &t.queue, t.group, &t.count, at, entry, reason, t.wall)
}
