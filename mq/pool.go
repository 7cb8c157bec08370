package mq

import (
	"container/list"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/piggyback"
	"nekoq/internal/wake"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// poolSet runs a pool for each group that has waiting consumers on this node.
type poolSet struct {
	node
	sessions *sessionRegistry
	client   clientSession
	stopCtx  context.Context // cancelled by drain
	stop     context.CancelFunc
	running  sync.WaitGroup

	mu    sync.Mutex
	pools map[groupKey]*pool
}

func newPoolSet(n node, peers Peers, sessions *sessionRegistry) *poolSet {
	ps := &poolSet{node: n, sessions: sessions, pools: map[groupKey]*pool{}}
	ps.stopCtx, ps.stop = context.WithCancel(context.Background())
	ps.client = clientSession{replica: n.replica, peers: peers, stopCtx: ps.stopCtx, opening: make(chan struct{}, 1)}
	return ps
}

// drain fails all waiters, and waits until the pools have stopped.
func (ps *poolSet) drain() {
	ps.mu.Lock()
	ps.stop() // under mu, so that no pool starts afterwards
	ps.mu.Unlock()
	ps.running.Wait()
}

// join adds a waiter to its group's pool, and starts the pool if necessary. The caller calls leave after the wait.
func (ps *poolSet) join(key groupKey, w *waiter) (leave func()) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.stopCtx.Err() != nil {
		w.result <- delivery{err: errStopping}
		return func() {}
	}
	p, ok := ps.pools[key]
	if !ok {
		p = &pool{set: ps, key: key, wake: make(chan struct{}, 1), ready: make(chan struct{}, 1)}
		ps.pools[key] = p
		ps.running.Go(p.run)
	}
	return p.add(w)
}

// maxActiveWaiters bounds the work of a pool's round. One take cannot serve more.
const maxActiveWaiters = queuetable.MaxTake

func (p *pool) add(w *waiter) (leave func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer wake.Notify(p.wake)
	w.wakePool = p.wake
	if len(p.waiters) < maxActiveWaiters && p.overflow.Len() == 0 {
		p.waiters = append(p.waiters, w)
		return func() {}
	}

	queued := p.overflow.PushBack(w)
	activate := func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if queued.Prev() != nil || queued == p.overflow.Front() {
			p.waiters = append(p.waiters, p.overflow.Remove(queued).(*waiter))
			wake.Notify(p.wake)
		}
	}
	timer := time.AfterFunc(w.deadline.Sub(p.set.clock.Now()), activate)
	return func() {
		timer.Stop()
		activate() // the next round discards it
	}
}

// returnMessages requeues messages that did not reach their consumer, without counting the delivery.
func (ps *poolSet) returnMessages(queue string, d delivery) {
	if d.err != nil {
		return
	}

	var receipts []queuetable.Receipt
	for _, item := range d.messages {
		receipts = append(receipts, queuetable.Receipt{Group: d.taken.Group, Priority: item.Priority, ID: item.ID, Token: d.taken.Token})
	}
	ps.returnReceipts(queue, receipts)
}

func (ps *poolSet) returnReceipts(queue string, receipts []queuetable.Receipt) {
	for batch := range slices.Chunk(receipts, queuetable.MaxSettle) {
		settle := queuetable.Settle{Action: queuetable.Return, Receipts: batch}
		if _, err := ps.client.submitOnce(queuetable.KindSettle, record.Encode(&settle), nil /* ticket */, func(error) bool { return false }); err != nil {
			ps.log.Warn("mq: failed to return messages that did not reach their consumer; they will be redelivered when they time out",
				"queue", queue, "messages", len(batch), "error", err)
		}
	}
}

// pool serves the consumers on this node that wait for messages of one group. Its goroutine submits one
// command for all of them, so a thousand idle consumers cost no more than one. poolSet.mu must be locked
// before mu.
type pool struct {
	set   *poolSet
	key   groupKey
	wake  chan struct{} // signalled when a waiter joins or leaves
	ready chan struct{} // signalled by events

	// Only the pool's goroutine uses these.
	group       uint64
	events      *watch.Follower
	turns       turns
	takenAtHold *uint64 // the group's deliveries at the last held take, or else at the first plan

	mu       sync.Mutex
	waiters  []*waiter
	overflow list.List // later waiters, until there is room or their wait ends
}

type groupKey struct{ queue, group string }

// waiter is one pending Take call.
type waiter struct {
	session  *session
	permit   *auth.Permit
	worker   queuetable.Worker
	deadline time.Time // zero for a non-blocking call
	result   chan delivery
	wakePool chan<- struct{} // nil until it has joined

	// Only the pool uses these; see turns.anyPassedOver.
	seen           bool
	takenElsewhere uint64

	claimed  atomic.Bool                   // see claim
	lastTake atomic.Pointer[chan struct{}] // closed when the messages of its last take are delivered or returned
}

// delivery is the result of a waiter, which gets at most one.
type delivery struct {
	taken    *queuetable.Taken
	messages []queuetable.Delivery
	err      error
}

// claim ends the wait, and reports whether this call was the first to do so. The pool and Take race for
// it. If the pool wins, it sends exactly one delivery on w.result; if Take wins, none is sent.
func (w *waiter) claim() bool { return !w.claimed.Swap(true) }

func (w *waiter) isWaiting() bool { return !w.claimed.Load() }
func (w *waiter) hasLeft() bool   { return w.claimed.Load() }

// poolIdleTimeout is how long a pool without waiters keeps running, because the next request usually follows soon.
const poolIdleTimeout = 5 * time.Second

// run serves the waiters until the pool has been idle for poolIdleTimeout or the service stops.
func (p *pool) run() {
	defer p.unsubscribe()

	for {
		waiting := p.activeWaiters(maxActiveWaiters)
		if len(waiting) == 0 {
			if !p.awaitWaiter() {
				return
			}
			continue
		}

		recheckIn, err := p.serve(waiting)
		if err != nil {
			p.fail(waiting, err)
			continue
		}
		p.wait(recheckIn)
	}
}

// subscribe follows the events of the group, whose number changes if it is recreated. It must precede a
// read of the group's state, so that no event is missed.
func (p *pool) subscribe() (found bool) {
	g, found := p.set.topology().GetGroup(p.key.queue, p.key.group)
	if found && (p.events == nil || g.Number != p.group) {
		p.unsubscribe()
		p.group, p.turns = g.Number, turns{node: p.set.replica.NodeID()}
		p.takenAtHold = nil
		p.events = watch.FollowNotify(p.set.events, watch.Filter{Topic: queuetable.TopicReady, Start: stored.GroupPrefix(p.group)}, 1, func() { wake.Notify(p.ready) })
	}
	if p.events != nil {
		_, _, _ = p.events.Poll() // renews a subscription that has lagged; fails only when the node stops
	}
	return found
}

func (p *pool) unsubscribe() {
	if p.events != nil {
		p.events.Close()
	}
}

// activeWaiters removes the claimed waiters from the pool and returns a copy of the rest, filled up to limit.
func (p *pool) activeWaiters(limit int) []*waiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiters = slices.DeleteFunc(p.waiters, (*waiter).hasLeft)
	for len(p.waiters) < limit && p.overflow.Len() > 0 {
		p.waiters = append(p.waiters, p.overflow.Remove(p.overflow.Front()).(*waiter))
	}
	return slices.Clone(p.waiters)
}

// awaitWaiter blocks until a waiter joins or the node's turn may have come. After poolIdleTimeout or at
// shutdown, it unregisters the pool and returns false.
func (p *pool) awaitWaiter() (keepRunning bool) {
	var ready <-chan struct{}
	if p.turns.entry != 0 {
		p.yieldTurn()
		ready = p.ready
	}

	timer := time.NewTimer(poolIdleTimeout)
	defer timer.Stop()
	select {
	case <-p.wake:
		return true
	case <-ready:
		return true
	case <-timer.C:
	case <-p.set.stopCtx.Done():
	}

	p.set.mu.Lock()
	defer p.set.mu.Unlock()
	waiting := p.activeWaiters(math.MaxInt)
	if len(waiting) > 0 && p.set.stopCtx.Err() == nil {
		return true
	}
	p.fail(waiting, errStopping)
	delete(p.set.pools, p.key)
	return false
}

// yieldTurn leaves the rotation if messages wait for this node, which has no waiter. If that fails, the
// other nodes skip it.
func (p *pool) yieldTurn() {
	p.subscribe()
	g, err := p.readGroup()
	if err == nil && g.isActive && p.turns.locate(g.Rotation, p.set.clock.Now()) == 0 && g.ready {
		_, _ = p.take(nil, nil, queuetable.TurnChange{Turn: queuetable.Turn{Node: p.turns.node}}, nil /* ticket */)
	}
}

var errStopping = errs.New(errs.ShuttingDown, "the server is shutting down; try another node")

// minRenewInterval limits the commands with which waiting consumers keep a queue with x-expires alive.
const minRenewInterval = 100 * time.Millisecond

// serve delivers the available messages, and sends an empty result to the waiters whose deadline has
// passed. It returns how long the pool may sleep if no event arrives.
func (p *pool) serve(waiting []*waiter) (recheckIn time.Duration, err error) {
	found := p.subscribe()
	next, err := p.plan(waiting)
	if err != nil {
		return 0, err
	}

	// For an unknown group, submit the command anyway: the applier returns the right error.
	// A queue with x-expires needs the command too, as proof that it is in use.
	queue, _ := p.set.topology().GetQueue(p.key.queue)
	expires := record.Duration(queue.Expires())
	mayDeliver := next.ready && next.quota > 0
	needsCommand := next.turn.Join || !found || expires > 0
	takesNow := mayDeliver || needsCommand || p.anyNonBlocking(waiting)
	if takesNow {
		if more, err := p.take(waiting, next.workers(waiting), next.turn, nil /* ticket */); err != nil || more {
			return 0, err
		}
		if !slices.ContainsFunc(waiting, (*waiter).isWaiting) {
			return 0, nil
		}

		// A take may emit no event, so read again when the new holds expire, and whether another node was faster.
		skipped := next.turn.Skip
		if next, err = p.plan(waiting); err != nil {
			return 0, err
		}
		if next.turn.Join || next.turn.Skip != skipped {
			next.recheckIn = 0
		} else if skipped != 0 { // there was nothing to take, so the other node is not late
			p.turns.awaited = awaitedTurn{}
		}
	}

	recheckIn = next.recheckIn
	if expires > 0 {
		recheckIn = min(recheckIn, max(expires/3, minRenewInterval))
	}

	now := p.set.clock.Now()
	for _, w := range waiting {
		if left := w.deadline.Sub(now); left <= 0 && w.claim() {
			w.result <- delivery{taken: &queuetable.Taken{}}
		} else if left > 0 {
			recheckIn = min(recheckIn, left)
		}
	}

	switch {
	case expires > 0 || !p.mayHoldTake(&next):
		return recheckIn, nil
	case takesNow || slices.ContainsFunc(waiting, (*waiter).hasLeft): // plan again for those that remain
		return 0, nil
	}
	return 0, p.holdTake(waiting, &next, recheckIn)
}

// groupState is what this node's state, which may be stale, says about a group.
type groupState struct {
	queuetable.Supply
	ready     bool          // there may be deliverable messages
	caughtUp  bool          // see queuetable.Outlook.IsCaughtUp
	isActive  bool          // see queuetable.Outlook.IsActive
	recheckIn time.Duration // when to read again if no event arrives
	deadline  holderDeadline
}

func (p *pool) readGroup() (groupState, error) {
	view, err := p.set.view(p.set.stopCtx, true /* stale */)
	if err != nil {
		return groupState{}, err
	}
	defer view.Release()

	outlook := queuetable.ReadOutlook(view, p.group, uint64(p.set.clock.Now().UnixMilli()))
	ready, recheckMillis := outlook.Deliverable()
	g := groupState{ready: ready, caughtUp: outlook.IsCaughtUp(), recheckIn: time.Minute, deadline: p.readDeadline(view)}
	if !outlook.IsActive() {
		return g, nil
	}

	if recheckMillis > 0 {
		g.recheckIn = record.Duration(recheckMillis)
	}
	g.isActive = true
	g.Supply, err = outlook.Supply()
	return g, err
}

// readDeadline leaves the timeout to the applier if this node does not know the group yet.
func (p *pool) readDeadline(view *state.View) holderDeadline {
	topo := topology.Read(view)
	group, found := topo.GetGroup(p.key.queue, p.key.group)
	if !found {
		return holderDeadline{}
	}

	queue, _ := topo.GetQueue(p.key.queue)
	queue = group.Consumer.Tune(queue)
	return holderDeadlineOf(&queue)
}

// takePlan describes the take that a pool may submit now.
type takePlan struct {
	groupState
	quota uint64 // messages
	turn  queuetable.TurnChange
}

func (p *pool) plan(waiting []*waiter) (takePlan, error) {
	g, err := p.readGroup()
	if err != nil || !g.isActive {
		return takePlan{groupState: g, quota: noQuota}, err
	}

	now := p.set.clock.Now()
	quota, turn, overdueIn := p.turns.plan(&g, waiting, now)
	if overdueIn > 0 {
		g.recheckIn = min(g.recheckIn, overdueIn)
	}
	if slices.ContainsFunc(waiting, func(w *waiter) bool { return !w.deadline.After(now) }) {
		quota = noQuota // it has no time to wait for a turn
	}
	return takePlan{g, quota, turn}, nil
}

// spareWorkers is how many waiters a take includes for redeliveries and for messages that arrive meanwhile.
const spareWorkers = 16

// workers returns the requests of the first waiters. It omits those that are unlikely to get a message, so
// that idle consumers do not enlarge the log.
func (t *takePlan) workers(waiting []*waiter) (workers []queuetable.Worker) {
	quota := t.quota
	for _, w := range waiting[:min(uint64(len(waiting)), 2*t.Available+spareWorkers)] {
		if quota == 0 {
			break
		}
		worker := w.worker
		worker.MaxMessages = min(worker.MaxMessages, quota)
		t.deadline.applyTo(&worker)
		workers, quota = append(workers, worker), quota-worker.MaxMessages
	}
	return workers
}

// anyNonBlocking reports whether any waiter needs an immediate result. This node's state may be stale, so
// only a command can confirm that the group is empty.
func (p *pool) anyNonBlocking(waiting []*waiter) bool {
	return slices.ContainsFunc(waiting, func(w *waiter) bool { return w.deadline.IsZero() })
}

// take submits one KindTake command with the requests of the first waiters, and distributes the messages.
// more reports that messages may remain, so that no waiter may get an empty result yet. ticket may be nil.
func (p *pool) take(waiting []*waiter, workers []queuetable.Worker, turn queuetable.TurnChange, ticket *piggyback.Ticket) (more bool, err error) {
	done := make(chan struct{})
	defer close(done)
	var returns sync.WaitGroup
	defer returns.Wait()

	// A waiter that leaves from now on waits for done. For one that has left, nothing may be taken.
	for _, w := range waiting[:len(workers)] {
		w.lastTake.Store(&done)
		if !w.isWaiting() {
			return true, nil
		}
	}

	guard, permitted := p.authorize(waiting[:len(workers)])
	if !permitted {
		return true, nil
	}

	taken, err := p.submit(guard, ticket, &queuetable.Take{
		Queue: p.key.queue, Group: p.key.group, Workers: workers, Turn: turn, Pollers: p.pollers(waiting[:len(workers)]),
	})
	isOutdated := err != nil && slices.ContainsFunc(waiting, func(w *waiter) bool { return w.permit.Outdated(err) })
	if isOutdated || errors.Is(err, piggyback.ErrWithdrawn) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	p.turns.record(&turn, &taken)

	messages := taken.Slots
	for i, w := range waiting {
		n := 0
		for n < len(messages) && messages[n].Worker == uint64(i) {
			n++
		}
		assigned := messages[:n]
		messages = messages[n:]
		if n == 0 && !taken.Paused {
			continue
		}
		if taken.Paused && !w.deadline.IsZero() {
			continue // keep waiting for the group to be resumed
		}
		d := delivery{taken: &taken, messages: assigned}
		if w.claim() {
			p.set.sessions.record(w.session, d)
			w.result <- d
		} else {
			returns.Go(func() { p.set.returnMessages(p.key.queue, d) })
		}
	}

	servedLast := len(taken.Slots) > 0 && taken.Slots[len(taken.Slots)-1].Worker == uint64(len(workers)-1)
	return taken.More || (servedLast && len(workers) < len(waiting)), nil
}

// pollers returns the indexes of the waiters that need an immediate result, if the queue has a rate. An SDK's
// consumer is no poller, although its first request does not wait.
func (p *pool) pollers(waiting []*waiter) (indexes []uint64) {
	for i, w := range waiting {
		if w.deadline.IsZero() && w.worker.Holder == 0 {
			indexes = append(indexes, uint64(i))
		}
	}
	if len(indexes) == 0 {
		return nil
	}

	if queue, _ := p.set.topology().GetQueue(p.key.queue); queue.Limits.Rate == 0 {
		return nil
	}
	return indexes
}

// authorize fails the waiters that have lost their access. If there are none, it returns the guard for their take.
func (p *pool) authorize(waiting []*waiter) (guard *command.Guard, permitted bool) {
	permitted = true
	for i, w := range waiting {
		if guard == nil {
			guard = w.permit.Guard()
		}
		if err := w.permit.Check(); err != nil {
			p.fail(waiting[i:i+1], err)
			permitted = false
		}
	}
	return guard, permitted
}

// submit applies a take. An outage that outlasts an election fails the waiters, but the pool still waits
// for the result, because it must return the messages.
func (p *pool) submit(guard *command.Guard, ticket *piggyback.Ticket, take *queuetable.Take) (queuetable.Taken, error) {
	cmd := guard.Over(command.Command{Kind: queuetable.KindTake, Payload: record.Encode(take)})
	result, err := p.set.client.submitOnce(cmd.Kind, cmd.Payload, ticket, func(err error) bool {
		p.fail(p.activeWaiters(math.MaxInt), err)
		return true
	})
	switch {
	case err == nil:
		return record.Decode[queuetable.Taken](result)
	case p.set.stopCtx.Err() != nil:
		return queuetable.Taken{}, errStopping
	}
	return queuetable.Taken{}, err
}

func (p *pool) fail(waiting []*waiter, err error) {
	for _, w := range waiting {
		if w.claim() {
			w.result <- delivery{err: err}
		}
	}
}

func (p *pool) wait(timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-p.ready:
	case <-p.wake:
	case <-timer.C:
	case <-p.set.stopCtx.Done():
		p.fail(p.activeWaiters(math.MaxInt), errStopping)
	}
}
