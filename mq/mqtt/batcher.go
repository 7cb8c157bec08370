package mqtt

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

const (
	// batchers is how many commands of a node may be on their way. A connection is in one at a time.
	batchers      = 2
	maxBatchBytes = 1 << 20
	// maxPerBatch leaves room in a command for other connections.
	maxPerBatch  = 256
	failurePause = 100 * time.Millisecond

	// The range of the pause before a publish is repeated.
	minRepeatDelay = 5 * time.Millisecond
	maxRepeatDelay = time.Second
)

// request is an operation of a connection.
type request struct {
	op       mqtttable.Op
	publish  *publish // for a PUBLISH, which needs no operation if it is withdrawn or bypasses the log
	size     int      // of its packet
	reserved int      // of the connection's input
	// done gets the result of anything but a publish. It must not block.
	done func(mqtttable.Result, error)
}

func (r *request) needsCommand() bool { return r.publish == nil || r.op.Publish != nil }

func (r *request) isLoggedPublish() bool { return r.publish != nil && r.op.Publish != nil }

func (r *request) bypassesLog() bool { return r.publish != nil && r.publish.unlogged != nil }

// lane is the queue of one connection's requests. The batcher's lock guards it.
type lane struct {
	queue  []*request
	listed bool // it is in batcher.ready
	busy   bool // it is in a batch, or in an append

	// When a publish must be repeated, the later ones wait behind it and other requests pass. After a
	// pause, it is tried alone.
	paused  bool
	repeats int

	failed bool // a command had no effect; only the batch or append that has the lane uses this field
}

// hasWork reports whether a request can be submitted now.
func (l *lane) hasWork() bool {
	return slices.ContainsFunc(l.queue, func(r *request) bool { return r.publish == nil || !l.paused })
}

// lastAck returns the acknowledgements at the end of the queue, or nil.
func (l *lane) lastAck() *mqtttable.Ack {
	if len(l.queue) == 0 {
		return nil
	}
	return l.queue[len(l.queue)-1].op.Ack
}

// batcher combines the requests of all connections into commands, and keeps the order of each connection's [MQTT-4.6.0-5].
type batcher struct {
	listener *Listener
	woken    chan struct{}

	mu    sync.Mutex
	ready []*connection
}

func startBatcher(l *Listener) *batcher {
	b := &batcher{listener: l, woken: make(chan struct{}, 1)}
	for range batchers {
		l.running.Go(b.run)
	}
	return b
}

func (b *batcher) add(c *connection, r *request) {
	b.mu.Lock()
	defer b.mu.Unlock()

	c.requests.queue = append(c.requests.queue, r)
	b.list(c)
}

// storeAck adds acknowledgements to the connection's last request, or queues one for them.
func (c *connection) storeAck(more mqtttable.Ack) {
	b := c.listener.batcher
	b.mu.Lock()
	defer b.mu.Unlock()

	if c.requests.lastAck() == nil {
		c.requests.queue = append(c.requests.queue, c.newAckRequest())
		b.list(c)
	}

	ack := c.requests.lastAck()
	ack.Received = append(ack.Received, more.Received...)
	ack.Done = append(ack.Done, more.Done...)
	ack.Declined = append(ack.Declined, more.Declined...)
	ack.Heard = max(ack.Heard, more.Heard)
}

func (c *connection) newAckRequest() *request {
	ack := new(mqtttable.Ack)
	return &request{
		op: mqtttable.Op{Backlog: c.backlog, Ack: ack},
		done: func(result mqtttable.Result, err error) {
			if err == nil && result.Outcome == mqtttable.OK {
				c.onAckStored(ack)
			}
		},
	}
}

// isIdle reports whether a connection has no request that waits.
func (b *batcher) isIdle(c *connection) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(c.requests.queue) == 0 && !c.requests.busy
}

// call applies an operation after the connection's earlier requests. If ctx ends first, it may still be applied.
func (c *connection) call(ctx context.Context, op mqtttable.Op) (mqtttable.Result, error) {
	var result mqtttable.Result
	failure := make(chan error, 1)
	done := func(r mqtttable.Result, err error) {
		result = r
		failure <- err
	}
	c.listener.batcher.add(c, &request{op: op, size: c.in.packet, done: done})

	select {
	case err := <-failure:
		return result, err
	case <-ctx.Done():
		return mqtttable.Result{}, context.Cause(ctx)
	}
}

// list adds a connection to ready if it has a request for the next batch, unless that needs an append first.
// The caller holds mu.
func (b *batcher) list(c *connection) {
	l := &c.requests
	if l.listed || l.busy || !l.hasWork() {
		return
	}
	if !l.paused && l.queue[0].awaitsAppend() {
		b.startAppend(c)
		return
	}

	l.listed = true
	b.ready = append(b.ready, c)
	wake.Notify(b.woken)
}

func (b *batcher) run() {
	for wake.Wait(b.listener.ctx, b.woken) {
		for turns := b.take(); len(turns) > 0; turns = b.take() {
			results, err := b.submit(turns)
			if err == nil && len(results) > 0 {
				err = b.noteLogged(turns)
			}
			for i := range turns {
				results = b.complete(&turns[i], results, err)
			}
		}
	}
}

// turn is the part of one connection in a batch.
type turn struct {
	conn     *connection
	requests []*request
	isMarked bool // the batch has a mark for it
}

// take returns the next batch, whose connections have the same lease.
func (b *batcher) take() (turns []turn) {
	b.mu.Lock()
	defer b.mu.Unlock()

	count := 0
	bytes := 0
	for len(b.ready) > 0 && count < mqtttable.MaxOps && bytes < maxBatchBytes {
		c := b.ready[0]
		if len(turns) > 0 && c.session.Client().Lease != turns[0].conn.session.Client().Lease {
			break
		}
		b.ready[0] = nil // the array must not keep the connection alive
		b.ready = b.ready[1:]

		requests := c.requests.take(min(maxPerBatch, mqtttable.MaxOps-count))
		for _, r := range requests {
			bytes += max(r.size, r.reserved)
		}
		turns = append(turns, turn{conn: c, requests: requests})
		count += len(requests)
	}

	if len(b.ready) > 0 {
		wake.Notify(b.woken)
	}
	return turns
}

// take removes up to limit requests for a batch.
func (l *lane) take(limit int) (taken []*request) {
	l.listed = false
	l.busy = true

	// The batch ends before a publish that has yet to be appended. A DISCONNECT that passed it would lose it.
	if i := slices.IndexFunc(l.queue[:min(limit, len(l.queue))], (*request).awaitsAppend); i >= 0 && !l.paused {
		limit = i
	}
	if l.repeats == 0 && len(l.queue) <= limit {
		taken = l.queue
		l.queue = nil
		return taken
	}

	publishesLeft := l.maxPublishes(limit)
	kept := l.queue[:0]
	for _, r := range l.queue {
		mustWait := r.publish != nil && publishesLeft == 0
		if mustWait || len(taken) == limit {
			kept = append(kept, r)
			continue
		}

		taken = append(taken, r)
		if r.publish != nil {
			publishesLeft--
		}
	}
	clear(l.queue[len(kept):])
	l.queue = kept
	return taken
}

// maxPublishes returns how many of limit requests may be publishes.
func (l *lane) maxPublishes(limit int) int {
	switch {
	case l.paused:
		return 0
	case l.repeats > 0:
		return 1
	}
	return limit
}

// errBehindFailure refuses a publish that would overtake one that the client has yet to repeat.
var errBehindFailure = errs.New(errs.Unavailable, "an earlier request of the connection has failed; connect again")

// appendOps checks the publishes of a turn again, and appends the operations of the requests that need a command.
func (t *turn) appendOps(ops []mqtttable.Op) []mqtttable.Op {
	c := t.conn
	for _, r := range t.requests {
		switch {
		case !r.isLoggedPublish():
		case r.publish.qos > 0 && c.requests.failed:
			r.withdraw(mqtttable.Denied, errBehindFailure)
		default:
			c.recheck(r)
		}

		if r.needsCommand() {
			r.op.Connection = c.session.Client().Connection
			ops = append(ops, r.op)
		}
	}
	return ops
}

// submit returns the results for a prefix of the requests that need a command.
func (b *batcher) submit(turns []turn) (mqtttable.Results, error) {
	s := b.listener.service
	lease := turns[0].conn.session
	caller := auth.Principal{Name: "client", Door: accessName}
	if s.policy != nil {
		caller.Guard = s.policy.Guard() // before the checks, which hold as long as it does
	}

	batch := mqtttable.Batch{Lease: lease.Client().Lease, Limits: s.cfg.limits(), Shares: s.shares()}
	batch.Mark = b.listener.bypass.prepare(turns)
	for i := range turns {
		batch.Ops = turns[i].appendOps(batch.Ops)
	}
	if len(batch.Ops) == 0 {
		return nil, nil
	}

	ctx := auth.NewContext(context.Background(), caller)
	results, err := session.SubmitFor[mqtttable.Results](ctx, lease, mqtttable.KindBatch, &batch)
	if errors.Is(err, session.ErrStorageFull) {
		results, err = submitWhatFits(ctx, s.deps.Replica, lease, batch)
	}
	if err == nil {
		return results, nil
	}

	if s.policy != nil && s.policy.Outdated(err) { // without results, all requests are checked and submitted again
		return nil, nil
	}
	sleep.For(lease.Context(), failurePause)
	return results, err
}

// noteLogged records that a batch is in the log, so that the next messages of its connections follow it.
func (b *batcher) noteLogged(turns []turn) error {
	position, err := b.listener.readPosition(b.listener.ctx)
	if err != nil {
		return err
	}

	for _, t := range turns {
		if t.isMarked {
			t.conn.unmarkedTopics.Store(0)
		}
		if slices.ContainsFunc(t.requests, (*request).isLoggedPublish) {
			t.conn.logged.Store(position)
		}
	}
	return nil
}

// remainder is what a turn leaves to its lane.
type remainder struct {
	requests        []*request // they go back to the front of the queue
	finishedPublish bool
	repeatsPublish  bool
}

// complete passes a connection its results, queues again what is left, and returns the results of the next ones.
func (b *batcher) complete(t *turn, results mqtttable.Results, err error) mqtttable.Results {
	var left remainder
	if err != nil {
		left = t.fail(err)
	} else {
		left, results = t.finish(results)
	}
	b.requeue(t.conn, left)
	return results
}

// finish passes the requests their results, and returns the results that belong to later turns.
func (t *turn) finish(results mqtttable.Results) (left remainder, later mqtttable.Results) {
	c := t.conn
	for i, r := range t.requests {
		var result mqtttable.Result
		if r.needsCommand() {
			if len(results) == 0 { // the command has stopped before this request
				left.requests = append(left.requests, t.requests[i:]...)
				break
			}
			result = results[0]
			results = results[1:]
		}

		if r.publish == nil {
			r.done(result, nil)
			c.in.release(r.reserved)
			continue
		}

		// Once a publish must be repeated, so must all later ones [MQTT-4.6.0-5].
		if !left.repeatsPublish {
			left.repeatsPublish = !c.finishPublish(r, result.Outcome)
		}
		if left.repeatsPublish {
			left.requests = append(left.requests, r)
			continue
		}
		left.finishedPublish = true
		c.in.release(r.reserved)
	}
	return left, results
}

// fail closes the connection after a failed command. Its publishes get no acknowledgement.
func (t *turn) fail(err error) (left remainder) {
	c := t.conn
	c.requests.failed = true
	c.fail(err)

	for _, r := range t.requests {
		// A disconnect is repeated as long as the lease lasts, or the session would stay online.
		if r.op.Disconnect != nil && c.session.Context().Err() == nil {
			left.requests = append(left.requests, r)
			continue
		}

		if r.publish == nil {
			r.done(mqtttable.Result{}, err)
		} else {
			left.finishedPublish = true
		}
		c.in.release(r.reserved)
	}
	return left
}

// requeue ends the turn of a connection. If a publish must be repeated, it pauses the lane.
func (b *batcher) requeue(c *connection, left remainder) {
	b.mu.Lock()
	defer b.mu.Unlock()

	l := &c.requests
	if len(left.requests) > 0 {
		l.queue = append(left.requests, l.queue...)
	}

	if left.finishedPublish && l.repeats > 0 {
		l.repeats = 0
		c.in.memory.EndWait()
	}
	if left.repeatsPublish {
		c.in.memory.BeginWait() // the requests behind it may hold their memory for long
		pause := backoff.Delay(minRepeatDelay, maxRepeatDelay, l.repeats)
		time.AfterFunc(pause, func() { b.unpause(c) })
		l.paused = true
		l.repeats++
	}

	l.busy = false
	b.list(c)
}

func (b *batcher) unpause(c *connection) {
	b.mu.Lock()
	defer b.mu.Unlock()

	c.requests.paused = false
	b.list(c)
}
