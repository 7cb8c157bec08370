package queuetable

import (
	"cmp"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Take is the payload of KindTake, which delivers messages of a group to the consumers that wait on one node.
type Take struct {
	Queue, Group string
	Workers      []Worker
	Turn         TurnChange // ignored without a Node
	Pollers      []uint64   // the indexes of the Workers that cannot wait; set only for a queue with a rate
}

// Worker is one consumer's request within a Take.
type Worker struct {
	Name        string
	MaxMessages uint64 // maximum number of messages
	MaxBytes    uint64 // maximum total size; the first message may exceed it
	HeldFor     uint64 // acknowledgement timeout in milliseconds; 0 selects the queue's
	Holder      uint64 // see Hold.Holder
	MinHeldFor  uint64 // the minimum for the queue's timeout, in milliseconds
	TakeID      uint64 // see Hold.TakeID
}

// Fields defines the stored encoding.
func (t *Take) Fields(c *record.Codec) {
	c.String(&t.Queue)
	c.String(&t.Group)
	record.List(c, &t.Workers, func(c *record.Codec, w *Worker) {
		c.String(&w.Name)
		c.Uint(&w.MaxMessages)
		c.Uint(&w.MaxBytes)
		c.Uint(&w.HeldFor)
	})

	// A section is written if it or a later one has a value.
	needsDeadlines := slices.ContainsFunc(t.Workers, func(w Worker) bool { return w.MinHeldFor != 0 || w.TakeID != 0 })
	needsPollers := needsDeadlines || len(t.Pollers) > 0
	needsHolders := needsPollers || slices.ContainsFunc(t.Workers, func(w Worker) bool { return w.Holder != 0 })

	if c.Since(clusterversion.PoolRotation, needsHolders || t.Turn.Node != "") {
		t.Turn.Fields(c)
	}
	if c.Since(clusterversion.PrefetchedMessages, needsHolders) {
		for i := range t.Workers {
			c.Uint(&t.Workers[i].Holder)
		}
	}
	if c.Since(clusterversion.DeliveryLimits, needsPollers) {
		record.List(c, &t.Pollers, (*record.Codec).Uint)
	}
	if c.Since(clusterversion.HolderDeadlines, needsDeadlines) {
		for i := range t.Workers {
			c.Uint(&t.Workers[i].MinHeldFor)
			c.Uint(&t.Workers[i].TakeID)
		}
	}
}

// Taken is the result of KindTake.
type Taken struct {
	Group  uint64
	Token  uint64
	Paused bool
	More   bool // the command hit a limit, so messages may remain for workers that got none
	Slots  []Delivery
}

// Delivery describes one delivery of a take.
type Delivery struct {
	Priority uint64
	ID       stored.ID
	Attempt  uint64 // 1 for the first delivery
	Worker   uint64 // the receiver's index in Take.Workers
	HeldFor  uint64 // acknowledgement timeout in milliseconds
}

// Fields defines the stored encoding.
func (t *Taken) Fields(c *record.Codec) {
	c.Uint(&t.Group)
	c.Uint(&t.Token)
	c.Bool(&t.Paused)
	c.Bool(&t.More)
	record.List(c, &t.Slots, func(c *record.Codec, s *Delivery) {
		c.Uint(&s.Priority)
		s.ID.Fields(c)
		c.Uint(&s.Attempt)
		c.Uint(&s.Worker)
		c.Uint(&s.HeldFor)
	})
}

// encode is record.Encode with a buffer that rarely has to grow.
func (t *Taken) encode() []byte {
	const headBytes, usualSlotBytes = 32, 12
	return record.Append(make([]byte, 0, headBytes+usualSlotBytes*len(t.Slots)), t)
}

func rankOfPriority(p uint64) byte { return byte(255 - p) }

func applyTake(tx *state.Tx, cmd *command.Command, p Take) ([]byte, error) {
	queue, group, err := topology.FindGroup(tx, p.Queue, p.Group)
	if err != nil {
		return nil, err
	}
	if err := AdmitTake(tx, p.Queue, &queue, group.Number, topology.Client{}); err != nil {
		return nil, err
	}
	NoteConsumer(tx, &queue, group.Number)

	if group.Paused || queue.Paused {
		return record.Encode(&Taken{Group: group.Number, Paused: true}), nil
	}
	if !expireBeforeTake(tx, group.Consumer, uint64(cmd.Time)/1e6) {
		return record.Encode(&Taken{Group: group.Number, More: true}), nil
	}

	t := beginTake(tx, cmd, &queue, group.Number)
	t.consumer = beginConsumerTake(tx, &group)
	t.beginIsolation(&group)
	t.throttle = beginThrottle(tx, queue.Limits, group.Number, len(p.Pollers) > 0 /* isPoll */)
	if err := t.run(p.Workers); err != nil {
		return nil, err
	}
	p.Turn.apply(tx, &t.taken)
	return t.taken.encode(), nil
}

// takeOp is the state of one take or sweep. It merges two sources: the free set of the work index, and a
// scan of Messages from the group's cursors. It always picks the first free message in key order,
// whichever source has it, so the result depends only on the rows.
type takeOp struct {
	tx    *state.Tx
	work  *workIndex
	queue topology.Queue
	group uint64
	count Count
	lease uint64 // the lease of the new holds; 0 gives them a deadline

	consumer  *consumerTake // nil for a group without a Consumer, and in a sweep
	isolation isolation
	throttle  throttle // zero in a sweep

	now          instant
	wall         uint64 // Unix milliseconds
	taken        Taken
	worker       *Worker         // the worker being served; nil in a sweep, which delivers nothing
	workerKeys   map[uint64]bool // ordering keys delivered to worker in this take
	bytes        uint64          // size of the messages picked for worker
	deadLettered int
	cursors      []cursor
	cursorIndex  int // the element of cursors that is being scanned
	rows         *state.Cursor
	next         scannedRow // the scan's lookahead; its row is nil if there is none
	unheldFrom   *slot      // if set: from here to the end of its priority, no message had a hold when the scan began

	pendingTimer timer // not in the index yet

	// These avoid allocations for each delivery.
	scratchEntry Entry
	scratchHold  Hold
	scratchRow   []byte
	encoder      record.Encoder
	arena        arena
}

type scannedRow struct {
	slot
	row []byte
}

func beginTake(tx *state.Tx, cmd *command.Command, queue *topology.Queue, group uint64) takeOp {
	return takeOp{
		tx: tx, work: workIndexOf(tx), queue: *queue, group: group, count: StoredCount(tx, group),
		now: instantOf(tx), wall: uint64(cmd.Time) / 1e6, taken: Taken{Group: group, Token: tx.Next()},
	}
}

// ackTimeout returns the duration of the hold for a delivery attempt, in milliseconds. Attempts count from 1.
func (t *takeOp) ackTimeout(attempt uint64) uint64 {
	if t.worker.HeldFor > 0 {
		return t.worker.HeldFor
	}
	return max(ackTimeoutOf(&t.queue, attempt, t.worker.Holder), t.worker.MinHeldFor)
}

// run serves the workers in order. With nil workers it is a sweep.
func (t *takeOp) run(workers []Worker) error {
	return t.runWith(func() error { return t.serveInOrder(workers) })
}

func (t *takeOp) serveInOrder(workers []Worker) error {
	if workers == nil {
		_, err := t.serve(0)
		return err
	}

	var wanted uint64
	for i := range workers {
		wanted += min(workers[i].MaxMessages, MaxTake)
	}
	t.taken.Slots = slices.Grow(t.taken.Slots, int(min(wanted, t.count.Messages-t.count.Held, MaxTake)))

	for i := range workers {
		t.worker = &workers[i]
		t.workerKeys = map[uint64]bool{}
		t.bytes = 0
		if t.consumer != nil {
			t.consumer.resume = nil
		}
		if more, err := t.serve(uint64(i)); !more || err != nil {
			return err
		}
	}
	return nil
}

// runWith calls serve between the steps that every take and sweep needs.
func (t *takeOp) runWith(serve func() error) error {
	before := t.count
	defer t.end()

	// Free the messages whose holds have expired, and dead-letter those with no delivery left.
	for !t.overBudget() {
		at, final := t.work.expireHolds(t.group, t.now)
		if !final {
			break
		}
		if err := t.deadLetterExhausted(at); err != nil {
			return err
		}
	}

	if err := serve(); err != nil {
		return err
	}

	t.consumer.storePosition(t.tx, t.group)
	t.throttle.charge(t.tx, t.group, uint64(len(t.taken.Slots)))
	t.taken.More = t.overBudget() || len(t.taken.Slots) == MaxTake
	if t.count != before {
		if err := limitDead(t.tx, t.group, &t.count); err != nil {
			return err
		}
		t.count.write(t.tx, t.group)
	}
	return nil
}

// OverBudget reports whether the command has used up its budget of rows or bytes.
func (t *takeOp) overBudget() bool { return t.deadLettered >= MaxRowsPerCommand || t.tx.OverBudget() }

// isFull reports whether the take has as many deliveries as one command and the queue's limits allow.
func (t *takeOp) isFull() bool {
	return uint64(len(t.taken.Slots)) == min(MaxTake, t.throttle.allowance)
}

// serve delivers messages to the current worker, and reports whether any may remain for the next worker.
func (t *takeOp) serve(worker uint64) (more bool, err error) {
	t.restoreSkipped()

	for delivered := uint64(0); !t.overBudget(); {
		if t.worker != nil && (delivered == t.worker.MaxMessages || t.isFull() || t.isPaused()) {
			return !t.isFull(), nil
		}
		at, row, ok := t.pick()
		if !ok {
			return len(t.isolation.skipped) > 0, nil
		}

		entry := &t.scratchEntry
		if err := entry.decode(row); err != nil {
			return false, err
		}
		if t.blockIfKeyBusy(at, entry.Order) { // before the expiry check, because another node's index may skip this message
			continue
		}

		if entry.isExpired(t.tx, t.group, t.wall) {
			if err := t.expire(at, entry); err != nil {
				return false, err
			}
			continue
		}

		if t.worker == nil || (delivered > 0 && t.bytes+entry.Bytes > t.worker.MaxBytes) {
			t.work.free.Set(location{t.group, at}) // the cursor has moved past it, so the index must track it
			return t.worker != nil, nil
		}

		accepted, err := t.offer(location{t.group, at}, entry, worker, delivered)
		if err != nil {
			return false, err
		}
		if accepted {
			delivered++
			t.bytes += entry.Bytes
		} else if len(t.isolation.skipped) >= maxScannedHolds {
			return true, nil
		}
	}
	return false, nil
}

// blockIfKeyBusy marks a message as blocked if its ordering key is busy, and reports whether it did. Keys
// that the current worker got in this take do not block, unless a skipped suspect has them.
func (t *takeOp) blockIfKeyBusy(at slot, hash uint64) bool {
	if hash == 0 {
		return false
	}
	heldElsewhere := !t.workerKeys[hash] && t.work.isBusy(orderingKey{t.group, hash})
	if heldElsewhere || t.isolation.skippedKeys[hash] {
		t.work.blocked.Set(blockedMessage{hash, location{t.group, at}})
		return true
	}
	return false
}

// offer delivers a message to the current worker, or skips a suspect that has to wait for another one.
func (t *takeOp) offer(at location, entry *Entry, worker, delivered uint64) (accepted bool, err error) {
	key := t.arena.entryKey(at)
	hold := &t.scratchHold
	redelivery := false
	*hold = Hold{}
	if t.unheldFrom == nil || at.rank != t.unheldFrom.rank || at.slot.less(*t.unheldFrom) {
		if *hold, redelivery, err = statetable.Read[Hold](t.tx, Held, key); err != nil {
			return false, err
		}
	}
	if redelivery && !hold.Requeued {
		hold.recordFailure(reasonTimedOut)
		if t.isolation.enabled {
			hold.noteLoss(t.count.Held)
		}
	}

	next := candidateOf(t.tx, &t.queue, hold)
	admitted := t.admit(next, delivered)
	if admitted.stage == stageWaiting {
		t.skip(skippedSuspect{at, next, entry.Order})
		return false, nil
	}

	if redelivery && hold.FirstToken == 0 && t.tx.AtLeastVersion(clusterversion.LateAcknowledgements) {
		hold.FirstToken = hold.Token
	}
	if !redelivery {
		t.count.Held++
	}
	hold.Final = admitted.final
	hold.Stage = admitted.stage
	hold.WaitingSince = 0
	t.deliver(at.slot, key, hold, entry, worker)
	t.noteDelivery(at, hold)
	return true, nil
}

// deliver writes the hold that assigns a message to the current worker, and adds the delivery to the result.
func (t *takeOp) deliver(at slot, key []byte, hold *Hold, entry *Entry, worker uint64) {
	hold.Attempts++
	t.recordDelivery(at, hold)
	hold.Token = t.taken.Token
	hold.Member = t.worker.Name
	hold.Holder = t.worker.Holder
	hold.TakeID = t.worker.TakeID
	hold.Since = t.wall
	hold.Requeued = false
	hold.RequeuedAt = 0
	hold.Order = entry.Order
	timeout := t.startHold(location{t.group, at}, hold)
	t.scratchRow = t.encoder.Append(t.scratchRow[:0], hold)
	t.tx.Put(Held, key, t.arena.clone(t.scratchRow))
	if entry.Order != 0 {
		t.workerKeys[entry.Order] = true
		t.work.blocked.Delete(blockedMessage{entry.Order, location{t.group, at}})
		t.work.unblockNext(orderingKey{t.group, entry.Order}) // the same worker may have the next one too
	}

	t.count.Taken++
	t.taken.Slots = append(t.taken.Slots, Delivery{
		Priority: at.priority(),
		ID:       at.ID,
		Attempt:  hold.Attempts,
		Worker:   worker,
		HeldFor:  timeout,
	})
}

// startHold sets the end of a new hold and adds it to the index. It returns the acknowledgement timeout,
// which is 0 under a lease.
func (t *takeOp) startHold(at location, hold *Hold) (timeout uint64) {
	if t.lease != 0 {
		hold.Lease = t.lease
		hold.LeaseDeadline = 0
		hold.WallDeadline = 0
		t.work.addLeased(at, hold)
		return 0
	}

	timeout = t.ackTimeout(hold.Attempts)
	hold.endAfter(t.tx, t.now, timeout)
	t.addTimer(timerOf(at, hold))
	return timeout
}

// addTimer adds a timer to the index. It buffers the timer of an unordered message, so that the following
// messages can share it.
func (t *takeOp) addTimer(next timer) {
	switch {
	case next.hash != 0: // its key is busy from now on
		t.work.addTimer(next)
	case !t.pendingTimer.merge(next):
		t.flushTimer()
		t.pendingTimer = next
	}
}

func (t *takeOp) flushTimer() {
	if t.pendingTimer != (timer{}) {
		t.work.addTimer(t.pendingTimer)
		t.pendingTimer = timer{}
	}
}

// isLastDelivery reports whether an attempt reaches the queue's limit.
func isLastDelivery(tx *state.Tx, queue *topology.Queue, attempt uint64) bool {
	return attempt >= cmp.Or(queue.MaxDeliveries, MaxDeliveries) ||
		(attempt >= topology.QuorumDeliveries && queue.HasDefaultLimit(tx))
}

// popFirstFree returns the first free message in delivery order, and removes it from the free set or
// advances the cursor past it.
func (t *takeOp) popFirstFree() (at slot, row []byte, ok bool) {
	if t.next.row == nil {
		t.next = t.scan()
	}
	free, ok := t.work.firstFree(t.group)
	if ok && (t.next.row == nil || free.slot.less(t.next.slot)) {
		t.work.visited++
		t.work.free.Delete(free)
		row, ok = t.tx.Get(Messages, free.key(t.group))
		return free.slot, row, ok
	}
	if t.next.row == nil {
		return at, nil, false
	}

	at = t.next.slot
	row = t.next.row
	t.cursors[t.cursorIndex].next = stored.ID{Revision: at.Revision, Place: at.Place + 1}
	t.next = scannedRow{}
	return at, row, true
}

// scan returns the next row at or after the cursors that the index does not already track, or the zero
// value at the end.
func (t *takeOp) scan() scannedRow {
	if t.cursors == nil {
		t.cursors = t.loadCursors()
	}
	for t.cursorIndex < len(t.cursors) {
		cur := &t.cursors[t.cursorIndex]
		if t.rows == nil {
			start := slot{cur.rank, cur.next}.key(t.group)
			end := stored.PrefixEnd(start[:stored.PrefixBytes+1])
			t.rows = t.tx.Cursor(Messages, start, end)
			t.unheldFrom = &slot{cur.rank, cur.next}
			t.tx.Scan(Held, start, end, func(_, _ []byte) bool {
				t.unheldFrom = nil
				return false
			})
		}

		key, row, ok := t.rows.Next()
		if !ok {
			t.closeScan()
			t.cursorIndex++
			continue
		}

		t.work.visited++
		at := location{t.group, readSlot(key)}
		if s, covers := t.work.spanBefore(at); covers {
			t.work.spans.Delete(s)
			cur.next = s.last.Next()
			t.rows.Seek(slot{at.rank, cur.next}.key(t.group))
		} else if cur.isHeld(t.tx, at) {
			cur.next = at.Next()
		} else {
			return scannedRow{at.slot, row}
		}
	}
	return scannedRow{}
}

// loadCursors returns the group's cursors. On the first call after a rebuild, it creates a cursor for
// each priority that has messages.
func (t *takeOp) loadCursors() []cursor {
	if _, complete := t.work.cursors.Get(cursorMarker(t.group)); !complete {
		for _, rank := range ranksOf(t.tx, t.group) {
			if _, present := t.work.cursors.Get(cursor{group: t.group, rank: rank}); !present {
				t.work.cursors.Set(cursor{group: t.group, rank: rank})
			}
		}
		t.work.cursors.Set(cursorMarker(t.group))
	}
	return t.work.cursorsOf(t.group)
}

// closeScan makes the next scan begin at the cursor.
func (t *takeOp) closeScan() {
	if t.rows != nil {
		t.rows.Close()
	}
	t.rows = nil
	t.next = scannedRow{}
}

// end stores the buffered timer, the skipped suspects and the advanced cursors in the index.
func (t *takeOp) end() {
	t.flushTimer()
	t.closeScan()
	for _, s := range t.isolation.skipped {
		t.work.free.Set(s.location)
	}
	for _, cur := range t.cursors {
		t.work.cursors.Set(cur)
	}
}

// expire dead-letters a message whose TTL has passed.
func (t *takeOp) expire(at slot, entry *Entry) error {
	t.count.Expired++
	if err := t.deadLetter(at, entry, deathByTTL); err != nil {
		return err
	}
	if t.workerKeys[entry.Order] {
		t.work.unblockNext(orderingKey{t.group, entry.Order})
	}
	return nil
}

// deadLetterExhausted dead-letters a message whose last allowed delivery has timed out.
func (t *takeOp) deadLetterExhausted(at location) error {
	row, ok := t.tx.Get(Messages, at.key(t.group))
	if !ok {
		return nil
	}
	entry, err := DecodeEntry(row)
	if err != nil {
		return err
	}
	return t.deadLetter(at.slot, &entry, death{reason: "delivered too often"})
}

// deadLetter calls deadLetterMessage and counts the row toward the command's budget. The message's timer
// must already be out of the index.
func (t *takeOp) deadLetter(at slot, entry *Entry, why death) error {
	t.deadLettered++
	return deadLetterMessage(t.tx, &t.queue, t.group, &t.count, at, entry, why, t.wall)
}
