package client

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Subscription says whose messages to handle and how. Queue and Handle are needed.
type Subscription struct {
	Queue string
	// Group is a subscribe group of the queue. Each group gets all messages, and its members
	// share them. Empty is the queue's own.
	Group string
	// Handle is called with each message. After nil the message is done. After an error it comes
	// again when the queue's back_off or ack_wait is over, see also Reject and RetryAfter. While
	// Handle runs, the message stays with this program, however long that takes; ctx ends if
	// another one has got it all the same, since this one was cut off.
	Handle func(ctx context.Context, m *Message) error
	// Workers is how many messages are handled at a time. Default 1. Those that an order_by topic
	// keeps in order are handled one after the other.
	Workers int
	// Prefetch is how many messages this program may have at a time. More than Workers speeds up
	// short handlers; of long ones other programs could have had the rest. Default Workers.
	Prefetch int
	// AckWait is after what time without a word from this program others get its messages.
	// Default is the queue's.
	AckWait time.Duration
	// Member names this program for people who look who has a message. Default: the client's name
	// and the host's.
	Member string
	// Grace is how long handlers may go on after Subscribe's context has ended. Then theirs ends
	// too. Default 10 s.
	Grace time.Duration
}

// verdict is an error of a handler that says what is to become of the message.
type verdict struct {
	error
	action string
	delay  time.Duration
}

func (v *verdict) Unwrap() error { return v.error }

// Reject as the error of a handler says that the message can't ever be handled: it becomes a
// dead letter.
func Reject(why error) error { return &verdict{why, api.Reject, 0} }

// RetryAfter as the error of a handler says when the message is to come again.
func RetryAfter(d time.Duration, why error) error { return &verdict{why, api.Retry, max(d, 0)} }

const (
	takeWait   = 20 * time.Second // of one request for messages
	mostReason = 256              // bytes
)

// Subscribe handles the messages of a queue until ctx ends. It goes on over lost connections
// and changes of the leader, and returns nil after ctx has ended and the handlers are through,
// or an error that waiting does not cure, such as that there is no such queue.
func (m MQ) Subscribe(ctx context.Context, s Subscription) error {
	if s.Handle == nil {
		return errs.Invalid("Handle", "nil", "a function")
	}
	if s.Workers < 0 || s.Prefetch < 0 || s.Prefetch > 1000 || s.Workers > 1000 {
		return errs.New(errs.InvalidArgument, "Workers, Prefetch: want 1 to 1000, got %d and %d", s.Workers, s.Prefetch)
	}
	s.Workers = cmp.Or(s.Workers, 1)
	s.Prefetch = max(s.Prefetch, s.Workers)
	s.Member = cmp.Or(s.Member, m.c.cfg.instanceName())
	s.Grace = cmp.Or(s.Grace, 10*time.Second)

	c := &consumer{
		mq: m, s: s, held: map[string]*delivery{}, lanes: map[string][]*delivery{},
		ready: make(chan *delivery, s.Prefetch), room: make(chan struct{}, 1), settled: make(chan struct{}, 1), taken: make(chan struct{}, 1),
	}
	return c.run(ctx)
}

// consumer is one subscription that runs.
type consumer struct {
	mq MQ
	s  Subscription

	ready   chan *delivery // to the workers; has room for all that may be here
	room    chan struct{}  // a worker has become free
	settled chan struct{}  // outcomes wait to be sent
	taken   chan struct{}  // new messages are here, whose time runs

	mu       sync.Mutex
	held     map[string]*delivery   // all that this program has, by receipt
	open     int                    // those of them that are not handled yet
	idle     int                    // workers without a message
	lanes    map[string][]*delivery // those that wait for the one before them, by order
	outcomes []outcome
	stopping bool
}

// delivery is a message that this program has.
type delivery struct {
	m      Message
	renew  time.Time          // when to ask for more time
	cancel context.CancelFunc // of its handler, nil before it runs
	lost   bool               // another worker has it
}

type outcome struct {
	d      *delivery
	action string
	delay  time.Duration
	reason string
}

func (c *consumer) run(ctx context.Context) error {
	// Handlers outlive ctx by the grace, and the sending of outcomes outlives the handlers.
	handling, stopHandling := context.WithCancel(context.WithoutCancel(ctx))
	defer stopHandling()
	sending, stopSending := context.WithCancel(context.WithoutCancel(ctx))
	defer stopSending()

	var workers, upkeep sync.WaitGroup
	for range c.s.Workers {
		workers.Go(func() { c.work(handling) })
	}
	done := make(chan struct{})
	upkeep.Go(func() { c.settle(sending, done) })
	upkeep.Go(func() { c.extend(sending, done) })

	err := c.take(ctx)
	c.returnQueued()
	close(c.ready)
	grace := time.AfterFunc(c.s.Grace, stopHandling)
	workers.Wait()
	grace.Stop()

	close(done)
	last := time.AfterFunc(c.mq.c.cfg.Timeout, stopSending)
	upkeep.Wait()
	last.Stop()
	return err
}

// take asks for messages while there is room for them, until ctx ends.
func (c *consumer) take(ctx context.Context) error {
	retry := backoff.Backoff{Min: retryMin, Max: c.mq.c.cfg.BackoffMax}
	for {
		most := c.awaitRoom(ctx)
		if ctx.Err() != nil {
			return nil
		}

		messages, err := c.mq.Take(ctx, TakeMessages{
			Queue: c.s.Queue, Group: c.s.Group, Max: most, Wait: operation.Duration(takeWait), AckWait: operation.Duration(c.s.AckWait), Member: c.s.Member,
		})

		switch {
		case err == nil:
			c.add(messages)
			retry.Reset()
		case ctx.Err() != nil:
			return nil
		case !errs.From(err).Retryable() && !isTransient(err):
			return err
		default:
			c.mq.c.cfg.Logger.Debug("cannot receive messages; retrying", "queue", c.s.Queue, "error", err)
			if c.mq.c.sleep(ctx, backoff.Jitter(retry.Next())) != nil && c.mq.c.closed.Load() {
				return errClosed
			}
		}
	}
}

// awaitRoom waits until a worker is idle or half of the messages are handled, and gives how many
// more may come.
func (c *consumer) awaitRoom(ctx context.Context) int {
	for {
		c.mu.Lock()
		room, idle := c.s.Prefetch-c.open, c.idle > len(c.ready)
		c.mu.Unlock()
		if room > 0 && (idle || 2*room >= c.s.Prefetch) {
			return room
		}
		select {
		case <-c.room:
		case <-ctx.Done():
			return 0
		}
	}
}

// add hands messages to the workers. One whose order another has waits for that one.
func (c *consumer) add(messages []Message) {
	now := time.Now()
	c.mu.Lock()
	for i := range messages {
		d := &delivery{m: messages[i]}
		d.renewAfter(now)
		c.held[d.m.Receipt] = d
		c.open++
		if order := d.m.Order; order != "" {
			if before, busy := c.lanes[order]; busy {
				c.lanes[order] = append(before, d)
				continue
			}
			c.lanes[order] = nil
		}
		c.ready <- d
	}
	c.mu.Unlock()
	notify(c.taken)
}

// renewAfter says when to ask for more time: after half of it.
func (d *delivery) renewAfter(now time.Time) {
	d.renew = now.Add(max(time.Duration(d.m.AckWait)/2, 10*time.Millisecond))
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (c *consumer) work(ctx context.Context) {
	for {
		c.mu.Lock()
		c.idle++
		c.mu.Unlock()
		notify(c.room)
		d, more := <-c.ready
		if !more {
			return
		}
		c.mu.Lock()
		c.idle--
		c.mu.Unlock()
		c.handle(ctx, d)
	}
}

func (c *consumer) handle(ctx context.Context, d *delivery) {
	traceparent, tracestate := d.m.Headers.Trace()
	ctx, cancel := context.WithCancel(WithTraceparent(ctx, traceparent, tracestate))
	defer cancel()
	c.mu.Lock()
	d.cancel = cancel
	lost := d.lost
	c.mu.Unlock()

	o := outcome{d: d, action: api.Ack}
	if lost {
		o.action = api.Return // which is refused, or frees it
	} else if err := c.s.Handle(ctx, &d.m); err != nil {
		o.action, o.delay, o.reason = api.Retry, -1, shorten(err.Error(), mostReason)
		if v, ok := errors.AsType[*verdict](err); ok {
			o.action, o.delay = v.action, v.delay
		}
		c.mq.c.cfg.Logger.Warn("the message handler failed", "queue", c.s.Queue, "id", d.m.ID, "attempt", d.m.Attempt, "becomes", o.action, "error", err)
	}
	c.finish(o)
}

func shorten(text string, most int) string {
	if len(text) > most {
		text = text[:most]
	}
	return strings.ToValidUTF8(text, "")
}

// finish notes what became of a message, and lets the next one of its order pass. When it is to
// come again, those after it have to come again too.
func (c *consumer) finish(o outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteLocked(o)
	order := o.d.m.Order
	if order == "" {
		return
	}

	next := c.lanes[order]
	if len(next) > 0 && !c.stopping && (o.action == api.Ack || o.action == api.Reject) {
		c.lanes[order] = next[1:]
		c.ready <- next[0]
		return
	}
	delete(c.lanes, order)
	for _, d := range next {
		c.noteLocked(outcome{d: d, action: api.Return})
	}
}

func (c *consumer) noteLocked(o outcome) {
	c.open--
	c.outcomes = append(c.outcomes, o)
	notify(c.settled)
	notify(c.room)
}

// returnQueued gives back what no worker has begun.
func (c *consumer) returnQueued() {
	c.mu.Lock()
	c.stopping = true
	c.mu.Unlock()
	for {
		select {
		case d := <-c.ready:
			c.finish(outcome{d: d, action: api.Return})
		default:
			return
		}
	}
}

// settle tells the server what became of messages, all that has gathered with one request for
// each kind of outcome. It ends after done, when nothing is left to tell.
func (c *consumer) settle(ctx context.Context, done <-chan struct{}) {
	for {
		c.mu.Lock()
		outcomes := c.outcomes
		c.outcomes = nil
		c.mu.Unlock()
		for len(outcomes) > 0 {
			var same []*delivery
			first, others := outcomes[0], outcomes[:0]
			for _, o := range outcomes {
				if o.action == first.action && o.delay == first.delay && o.reason == first.reason && len(same) < 1000 {
					same = append(same, o.d)
				} else {
					others = append(others, o)
				}
			}
			c.send(ctx, SettleMessages{Queue: c.s.Queue, Action: first.action, Delay: operation.Duration(first.delay), Reason: first.reason}, same)
			outcomes = others
		}

		select {
		case <-c.settled:
			continue
		default:
		}
		select {
		case <-c.settled:
		case <-done:
			if len(c.settled) == 0 {
				return
			}
		}
	}
}

// send settles messages. It tries until it is told the outcome: the receipts count until another
// worker has the messages.
func (c *consumer) send(ctx context.Context, r SettleMessages, messages []*delivery) {
	for _, d := range messages {
		r.Receipts = append(r.Receipts, d.m.Receipt)
	}
	refused, err := c.insist(ctx, r)
	if err != nil {
		c.mq.c.cfg.Logger.Warn("cannot report the outcome of messages; they will be redelivered", "queue", r.Queue, "messages", len(messages), "outcome", r.Action, "error", err)
	}
	for _, one := range refused {
		if errs.Code(one.Code) == errs.StaleToken && r.Action == api.Ack {
			c.mq.c.cfg.Logger.Warn("a message handled here was also delivered to another consumer, because this client was disconnected for too long", "queue", r.Queue, "receipt", one.Receipt)
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range messages {
		delete(c.held, d.m.Receipt)
	}
}

func (c *consumer) insist(ctx context.Context, r SettleMessages) ([]RefusedReceipt, error) {
	retry := backoff.Backoff{Min: retryMin, Max: c.mq.c.cfg.BackoffMax}
	for {
		refused, err := c.mq.Settle(ctx, r)
		if code := errs.CodeOf(err); len(r.Receipts) == 1 && (code == errs.StaleToken || code == errs.NotFound) {
			return []RefusedReceipt{{Receipt: r.Receipts[0], Code: string(code)}}, nil
		}
		if err == nil || !errs.From(err).Retryable() && !isTransient(err) {
			return refused, err
		}
		if c.mq.c.sleep(ctx, backoff.Jitter(retry.Next())) != nil {
			return nil, err
		}
	}
}

// extend asks for more time for what is still here when half of it is over.
func (c *consumer) extend(ctx context.Context, done <-chan struct{}) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-c.taken:
		case <-done:
			return
		}
		for longer, due := range c.due(time.Now()) {
			c.extendAll(ctx, longer, due)
		}
		timer.Reset(c.untilRenewal(time.Now()))
	}
}

// due gives the messages that need more time, by how much they get.
func (c *consumer) due(now time.Time) map[operation.Duration][]*delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	due := map[operation.Duration][]*delivery{}
	for _, d := range c.held {
		if !d.lost && !d.renew.After(now) {
			due[d.m.AckWait] = append(due[d.m.AckWait], d)
		}
	}
	return due
}

func (c *consumer) untilRenewal(now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	until := time.Hour
	for _, d := range c.held {
		if !d.lost {
			until = min(until, d.renew.Sub(now))
		}
	}
	return max(until, 0)
}

func (c *consumer) extendAll(ctx context.Context, longer operation.Duration, due []*delivery) {
	r := SettleMessages{Queue: c.s.Queue, Action: api.Extend, Delay: longer}
	for _, d := range due {
		r.Receipts = append(r.Receipts, d.m.Receipt)
	}
	at := time.Now()
	refused, err := c.mq.Settle(ctx, r)
	if code := errs.CodeOf(err); len(due) == 1 && (code == errs.StaleToken || code == errs.NotFound) {
		refused, err = []RefusedReceipt{{Receipt: r.Receipts[0]}}, nil
	}
	if err != nil {
		at = at.Add(-time.Duration(longer) * 2 / 5) // again after a tenth of the time
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range due {
		d.renewAfter(at)
	}
	for _, one := range refused {
		if d := c.held[one.Receipt]; d != nil {
			d.lost = true
			if d.cancel != nil {
				d.cancel()
			}
		}
	}
}
