package amqp

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/internal/heldacks"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// turnTimeout is how long ready messages wait for the node whose turn it is.
const turnTimeout = 100 * time.Millisecond

// listenerConsuming holds the dispatchers of the queues that have consumers on this node.
type listenerConsuming struct {
	mu          sync.Mutex
	dispatchers map[dispatcherKey]*dispatcher
	heldAcks    heldacks.Set
}

type dispatcherKey struct {
	lease, group uint64
	queue        string
}

// dispatcher takes the messages of one queue for all its consumers on this node, one command at a time.
type dispatcher struct {
	dispatcherKey
	listener *Listener
	session  *session.Session // any session of the lease
	refs     int              // guarded by listenerConsuming.mu
	woken    chan struct{}
	closed   chan struct{}
	acks     ackBuffer

	contenders atomic.Int32 // the calls of interrupt that wait for the lock

	// busy is a lock for the remaining fields. It is held during a take, and is granted in order.
	busy      chan struct{}
	events    *watch.Follower
	timer     *time.Timer
	consumers *roster
	drained   bool      // the ready messages wait for their ordering keys, or for the queue's limits
	recheckAt time.Time // when a hold with a deadline may end, or a limit may allow a delivery
	turn      awaitedTurn

	takenAtHold *uint64 // the queue's deliveries at the last held take, or else at the first plan
}

// awaitedTurn measures how long ready messages have waited for another node.
type awaitedTurn struct {
	since time.Time
	taken uint64 // the group's count of deliveries at that time
}

// acquireDispatcher returns the dispatcher of a queue, which runs until each caller has released it.
func (l *Listener) acquireDispatcher(s *session.Session, queue string, group uint64) *dispatcher {
	l.consuming.mu.Lock()
	defer l.consuming.mu.Unlock()

	key := dispatcherKey{s.Client().Lease, group, queue}
	d := l.consuming.dispatchers[key]
	if d == nil {
		d = &dispatcher{
			dispatcherKey: key, listener: l, session: s, consumers: newRoster(),
			woken: make(chan struct{}, 1), closed: make(chan struct{}), busy: make(chan struct{}, 1),
		}
		d.events = watch.FollowNotify(l.deps.Events, watch.Filter{Topic: queuetable.TopicReady, Start: stored.GroupPrefix(group)}, 1, d.wake)
		d.timer = time.NewTimer(0)
		l.consuming.dispatchers[key] = d
		l.running.Go(d.run)
	}
	d.refs++
	return d
}

func (d *dispatcher) release() {
	all := &d.listener.consuming
	all.mu.Lock()
	defer all.mu.Unlock()

	if d.refs--; d.refs == 0 {
		delete(all.dispatchers, d.dispatcherKey)
		close(d.closed)
	}
}

func (d *dispatcher) lock()   { d.busy <- struct{}{} }
func (d *dispatcher) unlock() { <-d.busy }

// interrupt is lock for other goroutines than run. It ends a held take.
func (d *dispatcher) interrupt() {
	d.contenders.Add(1)
	defer d.contenders.Add(-1)
	d.wake()
	d.lock()
}

func (d *dispatcher) wake() { wake.Notify(d.woken) }

func (d *dispatcher) run() {
	defer d.events.Close()
	for {
		select {
		case <-d.woken:
		case <-d.timer.C:
		case <-d.closed:
			return
		case <-d.listener.ctx.Done():
			return
		}

		d.lock()
		d.dispatch(true /* mayHold */)
		d.unlock()
	}
}

// add starts to serve a consumer. It gets the waiting messages before its channel's next method runs.
func (d *dispatcher) add(c *consumer) {
	d.interrupt()
	defer d.unlock()

	d.consumers.add(c)
	d.drained = false
	d.dispatch(false /* mayHold */)
}

// remove waits for a take that may include the stopped consumer, and returns what it has not received to the queue.
func (d *dispatcher) remove(c *consumer) {
	defer d.release()
	d.interrupt()
	defer d.unlock()

	d.consumers.remove(c)
	var receipts []queuetable.Receipt
	for _, slot := range c.unsent.Slots {
		receipts = append(receipts, receiptOf(&c.unsent, slot))
	}
	d.listener.endHolds(d.session, queuetable.Return, receipts)
	c.unreserve(c.reserved)
	d.acks.drain(d.ack)
	d.listener.consuming.heldAcks.Flush(d.group)
}

func (d *dispatcher) ack(receipts []queuetable.Receipt) {
	d.listener.endHolds(d.session, queuetable.Ack, receipts)
}

// dispatch submits at most one take. If that fails for good, the consumers' channels get the error.
func (d *dispatcher) dispatch(mayHold bool) {
	err := protect(func() error { return d.takeAndSend(mayHold) })
	if err == nil {
		return
	}

	d.acks.drain(d.ack)
	switch {
	case d.session.Context().Err() != nil:
	case errs.From(err).Retryable() || errs.Has(err, errs.StorageFull):
		d.timer.Reset(commandRetryDelay)
	default:
		for _, c := range d.consumers.all {
			c.fail(err)
		}
	}
}

func (d *dispatcher) takeAndSend(mayHold bool) (err error) {
	hasAcks := !d.acks.isEmpty() // later ones may bring credit that the plan misses
	for _, c := range d.consumers.admitMarked() {
		resumeErr := d.resume(c) // also after an error, since the consumer is no longer marked
		err = cmp.Or(err, resumeErr)
	}
	if err != nil {
		return err
	}

	next, err := d.plan(mayHold)
	if next.take == nil {
		areHeld := hasAcks && next.caughtUp && d.holdAcks()
		if hasAcks && !areHeld {
			d.acks.drain(d.ack)
		}
		return err
	}
	defer func() {
		for _, c := range next.receivers {
			c.trimReservation()
		}
	}()
	if next.isHeld {
		return d.holdTake(next.take, next.receivers)
	}

	result, err := d.submit(next.take, next.receivers)
	if err != nil {
		return err
	}
	d.drained = result.Drained
	defer d.wake()
	return d.distribute(&result.Taken, next.receivers)
}

// distribute sends the messages of a take to its receivers.
func (d *dispatcher) distribute(taken *queuetable.Taken, receivers []*consumer) error {
	for _, slot := range taken.Slots {
		d.consumers.moveToBack(receivers[slot.Worker])
	}
	return d.send(taken, func(slot queuetable.Delivery) *consumer { return receivers[slot.Worker] })
}

// authorize fails a receiver that has lost its access. If there is none, it returns the context for their take.
func (d *dispatcher) authorize(receivers []*consumer) (ctx context.Context, permitted bool) {
	ctx = d.listener.asNode()
	if policy := d.listener.policy; policy != nil {
		node := auth.FromContext(ctx)
		node.Guard = policy.Guard() // before the checks, which hold as long as it does
		ctx = auth.NewContext(ctx, node)
	}
	return ctx, !slices.ContainsFunc(receivers, (*consumer).failIfDenied)
}

// isOutdated reports whether a take has failed because the rules have changed since authorize.
func (d *dispatcher) isOutdated(err error) bool {
	return d.listener.policy != nil && d.listener.policy.Outdated(err)
}

// submit applies a take and the buffered acknowledgements, in one command if they fit. It takes nothing
// if a receiver has lost its access, or the rules change meanwhile.
func (d *dispatcher) submit(take *amqptable.Deliver, receivers []*consumer) (result queuetable.Delivered, err error) {
	ctx, permitted := d.authorize(receivers)
	if !permitted {
		return result, nil
	}

	d.acks.drain(func(receipts []queuetable.Receipt) {
		take.Acks = receipts[:min(len(receipts), queuetable.MaxSettle)]
		if result, err = session.SubmitFor[queuetable.Delivered](ctx, d.session, amqptable.KindDeliver, take); err == nil {
			receipts = receipts[len(take.Acks):]
		}
		d.ack(receipts)
	})
	if d.isOutdated(err) {
		return result, nil
	}
	return result, err
}

// takePlan is the next step of a dispatcher.
type takePlan struct {
	take      *amqptable.Deliver // nil if there is nothing to do now
	receivers []*consumer        // their credit is reserved
	isHeld    bool               // the take waits for the next publish
	caughtUp  bool               // see queuetable.Outlook.IsCaughtUp
}

func (d *dispatcher) plan(mayHold bool) (takePlan, error) {
	events, missed, _ := d.events.Poll() // before the view, so that no change is missed; fails only when the node stops
	d.drained = d.drained && len(events) == 0 && !missed

	view, _, err := d.listener.deps.Replica.View(d.listener.ctx, replica.Stale)
	if err != nil {
		return takePlan{}, err
	}
	defer view.Release()

	group, _ := topology.Read(view).GetGroup(d.queue, topology.DefaultGroup)
	if group.Number != d.group {
		for _, c := range d.consumers.all {
			c.cancelFromServer()
		}
		return takePlan{}, nil
	}
	outlook := queuetable.ReadOutlook(view, d.group, uint64(d.listener.deps.Clock.Now().UnixMilli()))
	if !outlook.IsActive() {
		return takePlan{}, nil
	}
	list, err := amqptable.ReadWaitlist(view, d.group)
	if err != nil {
		return takePlan{}, err
	}

	use := queuetable.ReadUse(view, d.group)
	shared := use.Active == queuetable.ConsumerID{} && use.Consumers > uint64(len(d.consumers.all))
	take := &amqptable.Deliver{Queue: d.queue, Group: d.group, Client: topology.Client{Lease: d.lease}}
	position := list.Index(d.lease)
	if shared || position >= 0 {
		take.Waiter = d.waiterFor(d.consumers.next(use.Active, queuetable.MaxTake))
	}

	ready := uint64(0)
	if len(d.consumers.next(use.Active, 1)) > 0 {
		ready = d.countReady(view, &outlook)
	}
	if ready == 0 || position <= 0 || list.Share(position, ready) > 0 {
		d.turn = awaitedTurn{}
	} else if take.Overtake = d.awaitTurn(view); !take.Overtake {
		ready = 0
	}

	if ready > 0 && queuetable.MayHaveSuspects(view, d.group) { // only the applier knows who can take them
		ready = max(ready, uint64(len(d.consumers.all)))
	}
	if ready > 0 && d.mayAskAhead(use.Active) {
		ready += spareMessages
	}
	candidates := d.consumers.next(use.Active, int(min(ready, queuetable.MaxTake)))
	receivers := assign(take, candidates, ready)
	if len(receivers) == 0 && len(candidates) > 0 && ready > 0 {
		d.wake() // another queue has just used their channel's credit
	}
	if len(receivers) > 0 || (take.Waiter != nil && !list.IsCurrent(*take.Waiter)) {
		return takePlan{take: take, receivers: receivers}, nil
	}

	caughtUp := outlook.IsCaughtUp()
	if mayHold && caughtUp && position <= 0 {
		if receivers = d.planHeld(view, take, use.Active); len(receivers) > 0 {
			return takePlan{take: take, receivers: receivers, isHeld: true}, nil
		}
	}
	return takePlan{caughtUp: caughtUp}, nil
}

// spareMessages is how many messages a take asks for beyond the ready ones. They may be in the log before it already.
const spareMessages = 16

// mayAskAhead reports whether a take may reserve credit for messages that do not exist yet. A channel's shared credit
// would be missed by its other queues, and a consumer of higher priority may get credit meanwhile.
func (d *dispatcher) mayAskAhead(active queuetable.ConsumerID) bool {
	return d.consumers.prioritized == 0 && !slices.ContainsFunc(d.consumers.next(active, spareMessages), (*consumer).sharesCredit)
}

// waiterFor returns the entry in the waitlist for consumers that compete with those of other nodes.
func (d *dispatcher) waiterFor(candidates []*consumer) *amqptable.Waiter {
	waiter := &amqptable.Waiter{Lease: d.lease}
	for _, c := range candidates {
		waiter.Priority = c.priority
		waiter.Credit = min(waiter.Credit+uint64(c.credit()), queuetable.MaxTake)
	}
	waiter.Consumers = min(uint64(len(candidates)), waiter.Credit)
	return waiter
}

// countReady returns how many messages a take may find. The holds of other protocols end without an
// event, and so does the wait for a queue's rate, so it sets the timer for them.
func (d *dispatcher) countReady(view *state.View, outlook *queuetable.Outlook) uint64 {
	now := time.Now()
	if !d.recheckAt.IsZero() && !now.Before(d.recheckAt) {
		d.drained = false
	}

	deliverable, recheckIn := outlook.Deliverable()
	d.recheckAt = time.Time{}
	if wait := time.Duration(recheckIn) * time.Millisecond; wait > 0 {
		d.recheckAt = now.Add(wait)
		d.timer.Reset(wait)
	}

	if !deliverable || d.drained {
		return 0
	}
	allowance, _ := outlook.Allowance()
	return max(min(queuetable.ReadyMessages(view, d.group), allowance), 1)
}

// awaitTurn reports whether the nodes ahead have taken nothing for turnTimeout, and otherwise sets the timer.
func (d *dispatcher) awaitTurn(view *state.View) (overdue bool) {
	if taken := queuetable.ReadCount(view, d.group).Taken; d.turn.since.IsZero() || d.turn.taken != taken {
		d.turn = awaitedTurn{time.Now(), taken}
	}

	left := turnTimeout - time.Since(d.turn.since)
	if left > 0 {
		d.timer.Reset(left)
	}
	return left <= 0
}

// assign reserves credit for the ready messages in round robin, and adds the consumers that got any to the take.
func assign(take *amqptable.Deliver, candidates []*consumer, ready uint64) (receivers []*consumer) {
	for left := min(ready, queuetable.MaxTake); left > 0 && len(candidates) > 0; {
		next := candidates[:0]
		for _, c := range candidates {
			if left == 0 || !c.reserve() {
				continue
			}
			if c.reserved++; c.reserved == 1 {
				receivers = append(receivers, c)
			}
			next, left = append(next, c), left-1
		}
		candidates = next
	}

	for _, c := range receivers {
		take.Receivers = append(take.Receivers, queuetable.Receiver{
			Name: c.tag, MaxMessages: uint64(c.reserved), MaxBytes: uint64(c.room()), Holder: c.ch.conn.holder,
		})
	}
	return receivers
}

// resume sends the messages that a consumer's connection had no room for.
func (d *dispatcher) resume(c *consumer) error {
	if len(c.unsent.Slots) == 0 || c.ctx.Err() != nil || c.room() == 0 || c.failIfDenied() {
		return nil
	}
	defer c.trimReservation()

	taken := c.unsent
	c.unsent = queuetable.Taken{}
	return d.send(&taken, func(queuetable.Delivery) *consumer { return c })
}

// send passes taken messages to their consumers. What cannot be sent now is added to consumer.unsent,
// where it needs no memory for its content.
func (d *dispatcher) send(taken *queuetable.Taken, receiver func(queuetable.Delivery) *consumer) error {
	unread := taken.Slots
	defer func() {
		for _, slot := range unread {
			receiver(slot).postpone(taken, slot)
			d.consumers.mark(receiver(slot))
		}
	}()

	err := d.listener.scanTaken(d.listener.ctx, taken, func(slot queuetable.Delivery, entry *queuetable.Entry, stored []byte) error {
		c, receipt := receiver(slot), receiptOf(taken, slot)
		if !c.offer(slot, receipt, entry, stored) {
			c.postpone(taken, slot)
		} else if c.noAck {
			d.acks.add(receipt)
			d.wake()
		}
		unread = unread[slices.Index(unread, slot)+1:]
		return nil
	})
	if err == nil {
		unread = nil // they were removed from the queue
	}
	return err
}
