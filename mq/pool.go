package mq

import (
	"cmp"
	"context"
	"encoding/base64"
	"slices"
	"strconv"
	"sync"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/watch"
)

// mostTakeBytes bounds what one request gets; a single message may be larger.
const mostTakeBytes = 4 << 20

// Take gives messages of a group to a worker, and waits for the first one.
func (s *Service) Take(ctx context.Context, r *api.TakeRequest) (*api.Taken, error) {
	if r.Max < 0 || r.Max > table.MaxTake {
		return nil, errs.Invalid("max", r.Max, "1 to "+text(table.MaxTake))
	}
	if most := s.cfg.Load().MaxWait; r.Wait < 0 || time.Duration(r.Wait) > most {
		return nil, errs.Invalid("wait", r.Wait, "0s to mq.max_wait = "+most.String())
	}
	if r.AckWait < 0 {
		return nil, errs.Invalid("ack_wait", r.AckWait, "0s or more")
	}

	w := &waiter{ctx: ctx, got: make(chan delivery, 1), worker: table.Worker{
		Name: r.Member, Most: uint64(cmp.Or(r.Max, 1)), MostBytes: mostTakeBytes, HeldFor: millis(time.Duration(r.AckWait)),
	}}
	if r.Wait > 0 {
		w.until = s.clock.Now().Add(time.Duration(r.Wait))
	}
	key := poolKey{r.Queue, r.Group}
	var direct *directReceiver
	var rebound <-chan struct{}
	var questions <-chan *api.Message
	if r.Wait > 0 {
		direct, rebound = s.acquireReceiver(key)
		member := s.beginWait(key, r.Member, auth.FromContext(ctx).Addr)
		defer s.endWait(member)
		questions = member.requests
	}
	defer func() { s.releaseReceiver(key, direct) }()
	s.join(key, w)

	for {
		select {
		case d := <-w.got:
			if d.err != nil {
				return nil, d.err
			}
			return s.deliver(ctx, r.Queue, &d)
		case m := <-direct.incoming():
			return s.takeDirect(ctx, r.Queue, w, direct, m, cmp.Or(r.Max, 1))
		case m := <-questions:
			return s.takeDirect(ctx, r.Queue, w, nil, m, cmp.Or(r.Max, 1))
		case <-rebound:
			s.releaseReceiver(key, direct)
			direct, rebound = s.acquireReceiver(key)
		case <-ctx.Done():
			// What was taken for a caller who has left goes to somebody else at once.
			if !w.leave() {
				go s.giveBack(r.Queue, <-w.got)
			}
			return nil, ctx.Err()
		}
	}
}

// pool is the workers of this node that wait for messages of one group. They take them with
// one command for all, so a thousand idle workers cost no more than one.
type pool struct {
	s    *Service
	key  poolKey
	wake chan struct{} // somebody has joined

	mu      sync.Mutex
	waiters []*waiter
}

type poolKey struct{ queue, group string }

type waiter struct {
	ctx    context.Context
	worker table.Worker
	until  time.Time // zero does not wait
	got    chan delivery

	mu   sync.Mutex
	gone bool // nothing must be taken for it any more
}

// delivery is what a waiter gets: once.
type delivery struct {
	taken *table.Taken
	slots []table.Slot
	err   error
}

// leave takes a waiter out. It gives false when a delivery is on its way.
func (w *waiter) leave() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	left := !w.gone
	w.gone = true
	return left
}

func (w *waiter) waits() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.gone
}

// join adds a worker to the pool of its group, which runs as long as it has any.
func (s *Service) join(key poolKey, w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended.Err() != nil {
		w.got <- delivery{err: errStopping}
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

// idlePool is how long a pool without workers stays: the next request mostly comes soon.
const idlePool = 5 * time.Second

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
		waiting := p.collect()
		if len(waiting) == 0 {
			if !p.rest() {
				return
			}
			continue
		}

		// Events are followed before the group is looked at, so none is missed.
		number, found := p.number()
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

		until, err := p.serve(waiting, group, found)
		if err != nil {
			p.fail(waiting, err)
			continue
		}
		p.wait(ready, until)
	}
}

// number gives the group's number as this node knows it.
func (p *pool) number() (uint64, bool) {
	g, ok := p.s.topology().GetGroup(p.key.queue, p.key.group)
	return g.Number, ok
}

// collect gives those who still wait, and answers those whose time is over.
func (p *pool) collect() []*waiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	still := p.waiters[:0]
	for _, w := range p.waiters {
		if w.waits() {
			still = append(still, w)
		}
	}
	clear(p.waiters[len(still):])
	p.waiters = still
	return append([]*waiter(nil), still...)
}

// rest waits for a worker and ends the pool when none comes.
func (p *pool) rest() (goOn bool) {
	timer := time.NewTimer(idlePool)
	defer timer.Stop()
	select {
	case <-p.wake:
		return true
	case <-timer.C:
	case <-p.s.ended.Done():
	}

	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.waiters) > 0 && p.s.ended.Err() == nil {
		return true
	}
	for _, w := range p.waiters {
		if w.leave() {
			w.got <- delivery{err: errStopping}
		}
	}
	delete(p.s.pools, p.key)
	return false
}

var errStopping = errs.New(errs.ShuttingDown, "the server is shutting down; try another node")

// serve takes what is there for those who wait, and answers who doesn't wait any longer. It
// tells when there is something to do again.
func (p *pool) serve(waiting []*waiter, group uint64, found bool) (until time.Duration, err error) {
	ready, until, err := p.look(group)
	if err != nil {
		return 0, err
	}

	// The command says what is wrong with a group that isn't there.
	if ready || !found || p.anyAtOnce(waiting) {
		if more, err := p.take(waiting); err != nil || more {
			return 0, err
		}
		// A take has no event, so those who still wait learn here when its holds end.
		if slices.ContainsFunc(waiting, (*waiter).waits) {
			if _, until, err = p.look(group); err != nil {
				return 0, err
			}
		}
	}

	now := p.s.clock.Now()
	for _, w := range waiting {
		if left := w.until.Sub(now); left <= 0 && w.leave() {
			w.got <- delivery{taken: &table.Taken{}}
		} else if left > 0 {
			until = min(until, left)
		}
	}
	return until, nil
}

// look reports whether a group may have messages to take, and when to look again.
func (p *pool) look(group uint64) (ready bool, until time.Duration, err error) {
	view, err := p.s.view(p.s.ended, true)
	if err != nil {
		return false, 0, err
	}
	defer view.Release()

	ready, held := table.Deliverable(view, group, uint64(p.s.clock.Now().UnixMilli()))
	if g, _ := table.ReadTopology(view).GetGroupByNumber(group); held == 0 || g.Paused { // resuming has an event
		return ready, time.Minute, nil
	}
	return ready, duration(held), nil
}

// anyAtOnce tells whether somebody doesn't wait. This node may be behind, so the answer that
// there is nothing must come from the state.
func (p *pool) anyAtOnce(waiting []*waiter) bool {
	for _, w := range waiting {
		if w.until.IsZero() {
			return true
		}
	}
	return false
}

// take carries out one command for all who wait. more tells that another one is needed before
// anybody can be told that there is nothing.
func (p *pool) take(waiting []*waiter) (more bool, err error) {
	command := table.Take{Queue: p.key.queue, Group: p.key.group}
	for _, w := range waiting {
		command.Workers = append(command.Workers, w.worker)
	}
	ctx, cancel := context.WithTimeout(p.s.ended, 10*time.Second)
	defer cancel()
	taken, _, err := replica.SubmitFor[table.Taken](replica.AsNode(ctx, "mq"), p.s.replica, table.KindTake, &command)
	if err != nil {
		return false, err
	}

	slots := taken.Slots
	for i, w := range waiting {
		n := 0
		for n < len(slots) && slots[n].Worker == uint64(i) {
			n++
		}
		mine := slots[:n]
		slots = slots[n:]
		if n == 0 && !taken.Paused {
			continue
		}
		if taken.Paused && !w.until.IsZero() {
			continue // until somebody resumes the group
		}
		d := delivery{taken: &taken, slots: mine}
		if w.leave() {
			w.got <- d
		} else {
			go p.s.giveBack(p.key.queue, d)
		}
	}
	return taken.More, nil
}

func (p *pool) fail(waiting []*waiter, err error) {
	for _, w := range waiting {
		if w.leave() {
			w.got <- delivery{err: err}
		}
	}
}

func (p *pool) wait(ready <-chan struct{}, until time.Duration) {
	timer := time.NewTimer(until)
	defer timer.Stop()
	select {
	case <-ready:
	case <-p.wake:
	case <-timer.C:
	case <-p.s.ended.Done():
		p.fail(p.collect(), errStopping)
	}
}

// giveBack frees messages whose taker has left.
func (s *Service) giveBack(queue string, d delivery) {
	if d.err != nil || len(d.slots) == 0 {
		return
	}
	settle := table.Settle{Action: table.Return}
	for _, slot := range d.slots {
		settle.Receipts = append(settle.Receipts, table.Receipt{Group: d.taken.Group, Priority: slot.Priority, ID: slot.ID, Token: d.taken.Token})
	}
	ctx, cancel := context.WithTimeout(s.ended, 10*time.Second)
	defer cancel()
	if _, _, err := replica.SubmitFor[table.Settled](replica.AsNode(ctx, "mq"), s.replica, table.KindSettle, &settle); err != nil {
		s.log.Warn("mq: failed to return the messages of a disconnected consumer; they will be redelivered after ack_wait", "queue", queue, "messages", len(d.slots), "error", err)
	}
}

// deliver reads the messages that were taken, and returns them to the queue if the caller has left.
func (s *Service) deliver(ctx context.Context, queue string, d *delivery) (*api.Taken, error) {
	taken, err := s.readDelivery(ctx, d)
	if err != nil && ctx.Err() != nil {
		go s.giveBack(queue, *d)
	}
	return taken, err
}

// readDelivery gives the messages that were taken, from this node's state: it has applied the
// command.
func (s *Service) readDelivery(ctx context.Context, d *delivery) (*api.Taken, error) {
	answer := &api.Taken{Messages: make([]api.Message, 0, len(d.slots)), Paused: d.taken.Paused}
	if len(d.slots) == 0 {
		return answer, nil
	}

	view, err := s.view(ctx, true)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	reserved := false
	err = table.ScanTaken(view, d.taken.Group, d.slots, func(slot table.Slot, entry *table.Entry, stored []byte) error {
		// The memory is reserved at once, so that the request can wait for it.
		if len(stored)*len(d.slots) > memory.Small && !reserved {
			if err := memory.Reserve(ctx, min(len(stored)*len(d.slots), max(len(stored), mostTakeBytes))); err != nil {
				return err
			}
			reserved = true
		}

		message, err := toAPIMessage(slot.ID, entry, stored)
		if err != nil {
			return err
		}
		message.Attempt, message.Priority, message.AckWait = slot.Attempt, int(slot.Priority), operation.Duration(duration(slot.HeldFor))
		message.Receipt = formatReceipt(table.Receipt{Group: d.taken.Group, Priority: slot.Priority, ID: slot.ID, Token: d.taken.Token})
		if entry.Order != 0 {
			message.Order = strconv.FormatUint(entry.Order, 36)
		}
		answer.Messages = append(answer.Messages, *message)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return answer, nil
}

func formatReceipt(r table.Receipt) string {
	return base64.RawURLEncoding.EncodeToString(table.AppendReceipt(make([]byte, 0, 32), r))
}

func parseReceipt(text string) (table.Receipt, error) {
	raw, err := base64.RawURLEncoding.DecodeString(text)
	r, ok := table.ReadReceipt(raw)
	if err != nil || !ok {
		return r, errs.Invalid("receipts", text, "the receipt of a received message")
	}
	return r, nil
}
