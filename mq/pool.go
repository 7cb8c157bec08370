package mq

import (
	"context"
	"slices"
	"sync"
	"time"

	"nekoq/mq/internal/table"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/watch"
)

// pool serves the consumers on this node that wait for messages of one group. Its goroutine submits one
// command for all of them, so a thousand idle consumers cost no more than one. Service.mu must be locked
// before mu.
type pool struct {
	s    *Service
	key  groupKey
	wake chan struct{} // signalled when a waiter joins

	mu      sync.Mutex
	waiters []*waiter
}

type groupKey struct{ queue, group string }

// waiter is one pending Take call.
type waiter struct {
	ctx      context.Context
	session  *session
	worker   table.Worker
	deadline time.Time // zero for a non-blocking call
	result   chan delivery

	mu      sync.Mutex
	claimed bool // see claim
}

// delivery is the result of a waiter, which gets at most one.
type delivery struct {
	taken    *table.Taken
	messages []table.Delivery
	err      error
}

// claim ends the wait, and reports whether this call was the first to do so. The pool and Take race for
// it. If the pool wins, it sends exactly one delivery on w.result; if Take wins, none is sent.
func (w *waiter) claim() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	won := !w.claimed
	w.claimed = true
	return won
}

func (w *waiter) isWaiting() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.claimed
}

// joinPool adds a waiter to its group's pool, and starts the pool if necessary.
func (s *Service) joinPool(key groupKey, w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopCtx.Err() != nil {
		w.result <- delivery{err: errStopping}
		return
	}
	p, ok := s.pools[key]
	if !ok {
		p = &pool{s: s, key: key, wake: make(chan struct{}, 1)}
		s.pools[key] = p
		s.running.Go(p.run)
	}
	p.mu.Lock()
	p.waiters = append(p.waiters, w)
	p.mu.Unlock()
	signal(p.wake)
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// poolIdleTimeout is how long a pool without waiters keeps running, because the next request usually follows soon.
const poolIdleTimeout = 5 * time.Second

// run serves the waiters until the pool has been idle for poolIdleTimeout or the service stops.
func (p *pool) run() {
	ready := make(chan struct{}, 1)
	var sub *watch.Follower
	var group uint64
	defer func() {
		if sub != nil {
			sub.Close()
		}
	}()

	for {
		waiting := p.activeWaiters()
		if len(waiting) == 0 {
			if !p.awaitWaiter() {
				return
			}
			continue
		}

		// Subscribe before reading the group's state, so that no event is missed.
		number, found := p.groupNumber()
		if found && (sub == nil || number != group) {
			if sub != nil {
				sub.Close()
			}
			group = number
			sub = watch.FollowNotify(p.s.events, watch.Filter{Topic: table.TopicReady, Start: table.GroupPrefix(group)}, 1, func() { signal(ready) })
		}
		if sub != nil {
			_, _, _ = sub.Poll() // renews a subscription that has lagged; fails only when the node stops
		}

		recheckIn, err := p.serve(waiting, group, found)
		if err != nil {
			p.fail(waiting, err)
			continue
		}
		p.wait(ready, recheckIn)
	}
}

// groupNumber looks up the group in this node's topology. The number changes if the group is recreated.
func (p *pool) groupNumber() (uint64, bool) {
	g, ok := p.s.topology().GetGroup(p.key.queue, p.key.group)
	return g.Number, ok
}

// activeWaiters removes the claimed waiters from the pool and returns a copy of the rest.
func (p *pool) activeWaiters() []*waiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	active := p.waiters[:0]
	for _, w := range p.waiters {
		if w.isWaiting() {
			active = append(active, w)
		}
	}
	clear(p.waiters[len(active):])
	p.waiters = active
	return append([]*waiter(nil), active...)
}

// awaitWaiter blocks until a waiter joins. After poolIdleTimeout or at shutdown, it unregisters the pool
// and returns false.
func (p *pool) awaitWaiter() (keepRunning bool) {
	timer := time.NewTimer(poolIdleTimeout)
	defer timer.Stop()
	select {
	case <-p.wake:
		return true
	case <-timer.C:
	case <-p.s.stopCtx.Done():
	}

	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.waiters) > 0 && p.s.stopCtx.Err() == nil {
		return true
	}
	for _, w := range p.waiters {
		if w.claim() {
			w.result <- delivery{err: errStopping}
		}
	}
	delete(p.s.pools, p.key)
	return false
}

var errStopping = errs.New(errs.ShuttingDown, "the server is shutting down; try another node")

// minRenewInterval limits the commands with which waiting consumers keep a queue with x-expires alive.
const minRenewInterval = 100 * time.Millisecond

// serve delivers the available messages, and sends an empty result to the waiters whose deadline has
// passed. It returns how long the pool may sleep if no event arrives.
func (p *pool) serve(waiting []*waiter, group uint64, found bool) (recheckIn time.Duration, err error) {
	ready, recheckIn, err := p.checkReady(group)
	if err != nil {
		return 0, err
	}

	// For an unknown group, submit the command anyway: the applier returns the right error.
	// A queue with x-expires needs the command too, as proof that it is in use.
	queue, _ := p.s.topology().GetQueue(p.key.queue)
	expires := duration(queue.Expires())
	if ready || !found || expires > 0 || p.anyNonBlocking(waiting) {
		if more, err := p.take(waiting); err != nil || more {
			return 0, err
		}
		// A take emits no event, so read again when the new holds expire, for the remaining waiters.
		if slices.ContainsFunc(waiting, (*waiter).isWaiting) {
			if _, recheckIn, err = p.checkReady(group); err != nil {
				return 0, err
			}
		}
	}

	if expires > 0 {
		recheckIn = min(recheckIn, max(expires/3, minRenewInterval))
	}

	now := p.s.clock.Now()
	for _, w := range waiting {
		if left := w.deadline.Sub(now); left <= 0 && w.claim() {
			w.result <- delivery{taken: &table.Taken{}}
		} else if left > 0 {
			recheckIn = min(recheckIn, left)
		}
	}
	return recheckIn, nil
}

// checkReady reports whether a group may have deliverable messages, and when to check again.
func (p *pool) checkReady(group uint64) (ready bool, recheckIn time.Duration, err error) {
	view, err := p.s.view(p.s.stopCtx, true /* stale */)
	if err != nil {
		return false, 0, err
	}
	defer view.Release()

	ready, holdMillis := table.Deliverable(view, group, uint64(p.s.clock.Now().UnixMilli()))
	if g, _ := table.ReadTopology(view).GetGroupByNumber(group); holdMillis == 0 || g.Paused { // resuming a group emits an event
		return ready, time.Minute, nil
	}
	return ready, duration(holdMillis), nil
}

// anyNonBlocking reports whether any waiter needs an immediate result. This node's state may be stale, so
// only a command can confirm that the group is empty.
func (p *pool) anyNonBlocking(waiting []*waiter) bool {
	for _, w := range waiting {
		if w.deadline.IsZero() {
			return true
		}
	}
	return false
}

// take submits one KindTake command for all waiters and distributes the messages. more reports that the
// command hit a limit, so that another is needed before any waiter may get an empty result.
func (p *pool) take(waiting []*waiter) (more bool, err error) {
	command := table.Take{Queue: p.key.queue, Group: p.key.group}
	for _, w := range waiting {
		command.Workers = append(command.Workers, w.worker)
	}
	taken, err := p.submit(&command)
	if err != nil {
		return false, err
	}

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
			p.s.sessions.record(w.session, d)
			w.result <- d
		} else {
			go p.s.returnMessages(p.key.queue, d)
		}
	}
	return taken.More, nil
}

// submit applies a take. An outage that outlasts an election fails the waiters, but the pool still waits
// for the result, because it must return the messages.
func (p *pool) submit(take *table.Take) (table.Taken, error) {
	result, err := p.s.submitOnce(table.KindTake, record.Encode(take), func(err error) bool {
		p.fail(p.activeWaiters(), err)
		return true
	})
	switch {
	case err == nil:
		return record.Decode[table.Taken](result)
	case p.s.stopCtx.Err() != nil:
		return table.Taken{}, errStopping
	}
	return table.Taken{}, err
}

func (p *pool) fail(waiting []*waiter, err error) {
	for _, w := range waiting {
		if w.claim() {
			w.result <- delivery{err: err}
		}
	}
}

func (p *pool) wait(ready <-chan struct{}, timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-ready:
	case <-p.wake:
	case <-timer.C:
	case <-p.s.stopCtx.Done():
		p.fail(p.activeWaiters(), errStopping)
	}
}
