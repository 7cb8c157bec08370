package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/ctxwatch"
	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/services/errs"
)

// Subscription configures [MQ.Subscribe]. Queue and Handle are required.
type Subscription struct {
	Queue string
	// Group is a consumer group of the queue. Each group gets all messages, and its members share them.
	// Empty selects the queue's default group.
	Group string
	// Handle is called for each message. Returning nil acknowledges the message. After an error or a panic it is
	// redelivered when the queue's back_off or ack_wait has passed; see also Reject and RetryAfter.
	//
	// The ack deadline is extended for as long as Handle runs. If that fails, ctx is canceled a fifth of the
	// ack wait before another consumer may get the message, and Handle should return within that time.
	// An error after that or after Grace is no failure: the message is redelivered without the back-off. Nor is the
	// [os/exec.ExitError] of a child process that SIGTERM or SIGINT has ended, if Subscribe's context ends within a second.
	//
	// If Handle returns nil although the deadline has passed, as after a suspension of the process, its work counts
	// and is not repeated, provided that it cannot have seen the cancellation: it has returned before that, or has
	// neither called ctx.Done, itself or through a library, nor got an error from ctx.Err. This does not hold if it has
	// put the message into a transaction or settled it itself. The reference of messaging has the server's conditions.
	//
	// A message keeps the innermost frames of its latest panic, in Message.Stack. ctx has the values of Subscribe's
	// context, and continues the message's trace, if there is one.
	//
	// To receive a typed body, use HandleJSON.
	Handle func(ctx context.Context, m *Message) error
	// Timeout limits each call of Handle. It is the deadline of ctx, and a call that passes it has failed, whatever
	// it returns. If the call is still running a second later, it is abandoned: its worker takes the next message,
	// even one with the same ordering key, and Subscribe does not wait for it. Default: no limit.
	Timeout time.Duration
	// Workers is the number of concurrent calls of Handle. Default 1. Messages with the same ordering key
	// of an order_by topic are handled sequentially.
	Workers int
	// Prefetch is the maximum number of messages that are received but not yet handled, and at least Workers.
	// When no handler has started for a second, the waiting messages are returned to the queue, which uses up
	// none of their deliveries.
	//
	// By default the number adapts: it is what the workers handle in a quarter of a second, up to 256, and messages
	// are also returned once they have waited for a second. It stays at Workers if the queue has max_unacked or a
	// max_deliveries of 1.
	Prefetch int
	// AckWait is how long this consumer may be out of contact before its messages are redelivered. The
	// default is the queue's ack_wait, or at least 15 s if that is the default of 5 s.
	AckWait time.Duration
	// Member is the name shown as the holder of unacknowledged messages. Default: Config.Name and the host name.
	Member string
	// Grace is how long handlers may continue after Subscribe's context has ended, before their own
	// contexts are canceled. Subscribe still waits for a handler that goes on. Default 10 s.
	Grace time.Duration
}

// actionError is a handler's error that specifies how to settle the message.
type actionError struct {
	error
	action string
	delay  time.Duration
}

func (e *actionError) Unwrap() error { return e.error }

var errNoCause = errors.New("the handler gave no reason")

// Reject returns an error with which a handler reports that the message can never be handled. The message
// becomes a dead letter.
func Reject(cause error) error { return &actionError{cmp.Or(cause, errNoCause), api.Reject, 0} }

// RetryAfter returns an error with which a handler requests redelivery after d. A negative d, as from
// time.Until for a time that has passed, means now.
func RetryAfter(d time.Duration, cause error) error {
	return &actionError{cmp.Or(cause, errNoCause), api.Retry, max(d, 0)}
}

const (
	receiveWait    = 20 * time.Second // duration of one long poll
	maxReasonBytes = 256              // limits the handler's error text that is sent to the server
)

// consumerID is the same for all subscriptions of a process, because they crash together.
var consumerID = sync.OnceValue(rand.Text)

// Subscribe consumes the messages of a queue until ctx ends, across lost connections and leader changes.
// It returns nil once ctx has ended and all handlers have returned or were abandoned; see Timeout.
// It returns an error only for a permanent failure, such as a missing queue.
func (m MQ) Subscribe(ctx context.Context, s Subscription) error {
	if s.Handle == nil {
		return errs.Invalid("Handle", "nil", "a function")
	}
	if s.Workers < 0 || s.Prefetch < 0 || s.Prefetch > 1000 || s.Workers > 1000 {
		return errs.New(errs.InvalidArgument, "Workers, Prefetch: want 1 to 1000, got %d and %d", s.Workers, s.Prefetch)
	}
	if s.Timeout < 0 {
		return errs.Invalid("Timeout", s.Timeout, "a positive duration, or 0 for no limit")
	}
	s.Workers = cmp.Or(s.Workers, 1)
	s.Member = cmp.Or(s.Member, m.c.cfg.instanceName())
	s.Grace = cmp.Or(s.Grace, defaultGrace)

	c := &consumer{
		mq: m, sub: s, receiver: newReceiver(m, &s), application: ctx,
		window:    window{workers: s.Workers, prefetch: s.Prefetch},
		unsettled: map[string]*delivery{}, byID: map[string]*delivery{}, blocked: map[string][]*delivery{},
		capacityFreed: make(chan struct{}, 1),
		outcomeAdded:  make(chan struct{}, 1), received: make(chan struct{}, 1),
	}
	c.workAdded.L = &c.mu
	c.extended.L = &c.mu
	return c.run(ctx)
}

// consumer is a running subscription. receiveLoop fetches messages, workers handle them, settleLoop
// reports the outcomes, and extendLoop renews ack deadlines and returns stalled messages.
type consumer struct {
	mq       MQ
	sub      Subscription
	receiver *receiver // only receiveLoop uses it, and then run

	application context.Context // the context of Subscribe

	workAdded     sync.Cond     // wakes the workers
	extended      sync.Cond     // wakes the workers that wait for an extension
	capacityFreed chan struct{} // wakes receiveLoop
	outcomeAdded  chan struct{} // wakes settleLoop
	received      chan struct{} // wakes extendLoop

	mu           sync.Mutex
	window       window
	unsettled    map[string]*delivery   // by receipt
	byID         map[string]*delivery   // by message ID, the delivery that a later one finds; see trackLocked
	lateAcks     lateAcks               // to repeat them when their messages arrive again
	unhandled    int                    // deliveries in the phases queued and running
	running      int                    // workers with a message
	returning    int                    // deliveries whose return the server has yet to confirm
	ready        []*delivery            // messages waiting for a worker
	blocked      map[string][]*delivery // messages waiting for a predecessor, by ordering key
	outcomes     []outcome
	waitingSince time.Time // when a handler last started, or messages began to wait
	stopping     bool
	takeReturned bool // the messages of the last take were returned, and settleLoop has yet to see that
}

// phase is the state of a delivery. It only ever grows.
type phase uint8

const (
	waiting       phase = iota // for the result of an earlier delivery of the same message
	queued                     // for a worker, or for a message with the same ordering key
	running                    // its handler has started
	acknowledging              // its handler has returned nil, and the server has not responded yet
	ended
)

// delivery is a message that was received and is not yet settled.
type delivery struct {
	m       Message
	id      string // m.ID, which a handler could change
	phase   phase
	arrived time.Time
	started time.Time // when a worker took it
	follows bool      // it has waited for a message with the same ordering key
	lost    bool      // the receipt is no longer valid

	deadline ackDeadline
	renewAt  time.Time               // when to extend it
	cancel   context.CancelCauseFunc // cancels the handler; nil until it starts
	watchdog *time.Timer             // calls expire, from the start of the handler until the message is settled
	expired  bool                    // the watchdog has fired
	stall    time.Duration           // how late it has fired; see stallSince

	handlerCtx ctxwatch.Context

	later        *delivery // the latest delivery of the same message that has had to wait for this one
	hasTurn      bool      // in the phase waiting: it would otherwise be ready
	completed    bool      // the acknowledgement may count late
	selfSettled  bool      // the application has used the receipt, as in a transaction
	isRepetition bool      // it has no message, and only repeats a late acknowledgement
}

func newDelivery(m *Message, requested, arrived time.Time) *delivery {
	deadline := firstAckDeadline(requested, time.Duration(m.AckWait))
	return &delivery{m: *m, id: m.ID, arrived: arrived, deadline: deadline, renewAt: deadline.extendAt()}
}

type outcome struct {
	d         *delivery
	action    string
	delay     time.Duration
	reason    string
	stack     string
	completed bool // the handler has certainly done all its work
}

func (c *consumer) run(ctx context.Context) error {
	// Handlers outlive ctx by the grace period, and the sending of outcomes outlives the handlers.
	handlerCtx, stopHandling := context.WithCancel(handlerBase(ctx))
	defer stopHandling()
	sendCtx, stopSending := context.WithCancel(context.WithoutCancel(ctx))
	defer stopSending()

	activeConsumers.Store(c, nil)
	defer activeConsumers.Delete(c)

	var workers, background sync.WaitGroup
	for range c.sub.Workers {
		workers.Go(func() { c.work(handlerCtx, &workers) })
	}
	done := make(chan struct{})
	background.Go(func() { c.settleLoop(sendCtx, done) })
	background.Go(func() { c.extendLoop(sendCtx, done) })

	err := c.receiveLoop(ctx)
	c.returnQueued()
	grace := time.AfterFunc(c.sub.Grace, stopHandling)
	if err == nil {
		c.returnLastTake(sendCtx)
	}
	workers.Wait()
	grace.Stop()

	close(done)
	sendTimeout := time.AfterFunc(c.mq.c.cfg.Timeout, stopSending)
	background.Wait()
	sendTimeout.Stop()
	return err
}

// receiveLoop fetches messages within the prefetch limit, until ctx ends or a permanent error occurs.
func (c *consumer) receiveLoop(ctx context.Context) error {
	retry := backoff.Backoff{Min: retryMin, Max: c.mq.c.cfg.BackoffMax}
	for {
		limit := c.awaitCapacity(ctx)
		if ctx.Err() != nil {
			return nil
		}

		requested := time.Now()
		taken, err := c.receiver.take(ctx, limit)

		switch {
		case err == nil:
			c.noteTake(limit, &taken)
			c.dispatch(taken.Messages, requested)
			retry.Reset()
		case ctx.Err() != nil:
			return nil
		case !errs.From(err).Retryable() && !isTransient(err):
			c.mq.c.reportDenial(err) // Subscribe returns only when the handlers have ended
			return err
		default:
			c.mq.c.cfg.Logger.Debug("cannot receive messages; retrying", "queue", c.sub.Queue, "error", err)
			if c.mq.c.sleep(ctx, backoff.Jitter(retry.Next())) != nil && c.mq.c.closed.Load() {
				return errClosed
			}
		}
	}
}

// dispatch passes the messages of a take to the workers. requested is when the take was sent.
func (c *consumer) dispatch(messages []Message, requested time.Time) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.unhandled == c.running {
		c.waitingSince = now
	}

	for i := range messages {
		d := newDelivery(&messages[i], requested, now)
		c.unsettled[d.m.Receipt] = d
		c.trackLocked(d)
		if d.phase == queued {
			c.unhandled++
		}

		c.lineUpLocked(d)
	}

	wake.Notify(c.received)
}

// lineUpLocked gives a new delivery its turn, or holds it back while an earlier one with the same ordering key is
// unhandled.
func (c *consumer) lineUpLocked(d *delivery) {
	order := d.m.Order
	if line, isBusy := c.blocked[order]; isBusy {
		d.follows = true
		c.blocked[order] = append(line, d)
		return
	}

	if order != "" {
		c.blocked[order] = nil // the key is busy from now on
	}
	c.addReadyLocked(d)
}

// addReadyLocked gives a delivery its turn. One that waits for an earlier delivery of its message keeps the turn, so
// that no other message with its ordering key overtakes it.
func (c *consumer) addReadyLocked(d *delivery) {
	if d.phase == waiting {
		d.hasTurn = true
		return
	}
	c.ready = append(c.ready, d)
	c.workAdded.Signal()
}

// work handles messages until the consumer stops. If a handler ends the goroutine, another replaces it.
func (c *consumer) work(ctx context.Context, workers *sync.WaitGroup) {
	var d *delivery
	defer func() {
		if d != nil {
			workers.Go(func() { c.work(ctx, workers) })
		}
	}()

	for d = c.next(); d != nil; d = c.next() {
		c.handle(ctx, d)
	}
}

// next waits for a message to handle. It returns nil when the consumer stops.
func (c *consumer) next() *delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.ready) == 0 {
		if c.stopping {
			return nil
		}
		c.workAdded.Wait()
	}

	d := c.ready[0]
	c.ready[0], c.ready = nil, c.ready[1:]
	d.started = time.Now()
	c.running, c.waitingSince = c.running+1, d.started
	return d
}

func (c *consumer) handle(ctx context.Context, d *delivery) {
	traceparent, tracestate := d.m.Headers.Trace()
	ctx, cancel := context.WithCancelCause(WithTraceparent(ctx, traceparent, tracestate))
	defer cancel(nil)

	if !c.admit(d, cancel) {
		c.finish(outcome{d: d, action: api.Return}) // the server either rejects the receipt or releases the message
		return
	}
	if c.sub.Timeout > 0 {
		c.finish(c.handleWithTimeout(ctx, d))
		return
	}

	watched := d.handlerCtx.Watch(ctx)
	c.mq.c.runHandler(func() error { return c.sub.Handle(watched, &d.m) }, func(err error) { c.finish(c.outcomeOf(watched, d, err)) })
}

// outcomeOf converts the result of a handler. A handler that was interrupted has not failed.
func (c *consumer) outcomeOf(ctx *ctxwatch.Context, d *delivery, err error) outcome {
	switch {
	case err == nil:
		return outcome{d: d, action: api.Ack, completed: !ctx.MayHaveNoticed()}
	case ctx.Err() != nil, isShutdownError(c.application, err):
		return outcome{d: d, action: api.Retry, reason: reasonLost}
	default:
		return c.failureOf(d, err)
	}
}

// failureOf converts the error of a handler, and logs it.
func (c *consumer) failureOf(d *delivery, err error) outcome {
	o := outcome{d: d, action: api.Retry, delay: -1, reason: truncate(err.Error(), maxReasonBytes)}
	if e, ok := errors.AsType[*actionError](err); ok {
		o.action, o.delay = e.action, e.delay
	}
	if e, ok := err.(*panicError); ok {
		o.stack = e.stack
	}
	c.mq.c.cfg.Logger.Warn("the message handler failed", "queue", c.sub.Queue,
		"id", d.m.ID, "attempt", d.m.Attempt, "becomes", o.action, "error", err)
	return o
}

func truncate(text string, limit int) string {
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}

// finish frees the worker that has handled a message.
func (c *consumer) finish(o outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
	if o.action != api.Return { // otherwise no handler has run
		c.window.noteHandler(time.Since(o.d.started))
	}
	c.recordLocked(o)
}

// recordLocked records the outcome of a message, and unblocks the next one with the same ordering key.
func (c *consumer) recordLocked(o outcome) {
	d := o.d
	c.addOutcomeLocked(o)

	isFinal := o.action == api.Ack || o.action == api.Reject
	c.passTurnLocked(d, isFinal && !d.lost && !d.expired && d.later == nil)
	if d.phase == ended {
		c.releaseLaterLocked(d)
	}
}

// passTurnLocked unblocks the successor of a message that has an ordering key. Unless the message is gone for good,
// all its successors are returned to the queue instead, which keeps them in order.
func (c *consumer) passTurnLocked(d *delivery, isGone bool) {
	order := d.m.Order
	if order == "" {
		return
	}

	next := c.blocked[order]
	if len(next) > 0 && !c.stopping && isGone {
		c.blocked[order] = next[1:]
		c.addReadyLocked(next[0])
		return
	}
	delete(c.blocked, order)
	for _, successor := range next {
		c.addOutcomeLocked(outcome{d: successor, action: api.Return})
	}
}

func (c *consumer) addOutcomeLocked(o outcome) {
	if o.d.phase != waiting {
		c.unhandled--
	}
	o.d.phase, o.d.completed = ended, o.completed
	if o.action == api.Ack {
		o.d.phase = acknowledging
	}
	if o.action == api.Return {
		c.returning++
	}

	c.outcomes = append(c.outcomes, o)
	wake.Notify(c.outcomeAdded)
	wake.Notify(c.capacityFreed)
}

// returnQueued stops the idle workers, and returns to the queue the messages that none has started.
func (c *consumer) returnQueued() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range c.ready {
		c.recordLocked(outcome{d: d, action: api.Return})
	}
	c.ready, c.stopping = nil, true
	c.workAdded.Broadcast()
	c.extended.Broadcast()
}

// returnLastTake returns the messages of a canceled take to the queue; see repeatRefusedLocked.
func (c *consumer) returnLastTake(ctx context.Context) {
	c.receiver.returnUnanswered(ctx)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.takeReturned = true
	wake.Notify(c.outcomeAdded)
}
