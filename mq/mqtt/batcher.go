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
	"nekoq/services/replica"
)

const (
	// batchers is how many commands of a node may be on their way. A connection is in one at a time.
	batchers      = 2
	maxBatchBytes = 1 << 20
	// maxPerBatch leaves room in a command for other connections.
	maxPerBatch  = 256
	failurePause = 100 * time.Millisecond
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

// lane is the queue of one connection's requests. The batcher's lock guards it.
type lane struct {
	queue        []*request
	listed, busy bool // it is in batcher.ready, or in a batch

	// When a publish must be repeated, the later ones wait behind it and other requests pass. After a
	// pause, it is tried alone.
	paused  bool
	repeats int

	failed bool // a command had no effect; only the batch that has the lane uses this field
}

// batcher combines the requests of all connections into commands, and keeps the order of each connection's.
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

	if q := c.requests.queue; len(q) == 0 || q[len(q)-1].op.Ack == nil {
		ack := new(mqtttable.Ack)
		c.requests.queue = append(q, &request{op: mqtttable.Op{Backlog: c.backlog, Ack: ack}, done: func(result mqtttable.Result, err error) {
			if err == nil && result.Outcome == mqtttable.OK {
				c.onAckStored(ack)
			}
		}})
		b.list(c)
	}

	last := c.requests.queue[len(c.requests.queue)-1].op.Ack
	last.Received = append(last.Received, more.Received...)
	last.Done = append(last.Done, more.Done...)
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
	c.listener.batcher.add(c, &request{op: op, size: c.in.packet, done: func(r mqtttable.Result, err error) {
		result = r
		failure <- err
	}})

	select {
	case err := <-failure:
		return result, err
	case <-ctx.Done():
		return mqtttable.Result{}, context.Cause(ctx)
	}
}

func (b *batcher) list(c *connection) {
	l := &c.requests
	if !l.listed && !l.busy && slices.ContainsFunc(l.queue, func(r *request) bool { return r.publish == nil || !l.paused }) {
		l.listed = true
		b.ready = append(b.ready, c)
		wake.Notify(b.woken)
	}
}

func (b *batcher) run() {
	for wake.Wait(b.listener.ctx, b.woken) {
		for turns := b.take(); len(turns) > 0; turns = b.take() {
			results, err := b.submit(turns)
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
		b.ready[0], b.ready = nil, b.ready[1:]

		requests := c.requests.take(min(maxPerBatch, mqtttable.MaxOps-count))
		for _, r := range requests {
			bytes += max(r.size, r.reserved)
		}
		turns = append(turns, turn{c, requests})
		count = count + len(requests)
	}

	if len(b.ready) > 0 {
		wake.Notify(b.woken)
	}
	return turns
}

func (l *lane) take(limit int) (taken []*request) {
	l.listed = false
	l.busy = true
	if l.repeats == 0 && len(l.queue) <= limit {
		taken = l.queue
		l.queue = nil
		return taken
	}

	mayPublish := !l.paused
	l.queue = slices.DeleteFunc(l.queue, func(r *request) bool {
		if len(taken) == limit || (r.publish != nil && !mayPublish) {
			return false
		}
		taken = append(taken, r)
		mayPublish = mayPublish && (r.publish == nil || l.repeats == 0)
		return true
	})
	return taken
}

// errBehindFailure refuses a publish that would overtake one that the client has yet to repeat.
var errBehindFailure = errs.New(errs.Unavailable, "an earlier request of the connection has failed; connect again")

// submit returns the results for a prefix of the requests that need a command.
func (b *batcher) submit(turns []turn) (mqtttable.Results, error) {
	s := b.listener.service
	lease := turns[0].conn.session
	caller := auth.Principal{Name: "client", Door: accessName}
	if s.policy != nil {
		caller.Guard = s.policy.Guard() // before the checks, which hold as long as it does
	}

	batch := mqtttable.Batch{Lease: lease.Client().Lease, Limits: s.cfg.limits()}
	for _, t := range turns {
		for _, r := range t.requests {
			if r.op.Publish != nil && r.publish.qos > 0 && t.conn.requests.failed {
				r.withdraw(mqtttable.Denied, errBehindFailure)
			}
			if r.op.Publish != nil {
				t.conn.recheck(r)
			}
			if r.needsCommand() {
				r.op.Connection = t.conn.session.Client().Connection
				batch.Ops = append(batch.Ops, r.op)
			}
		}
	}
	if len(batch.Ops) == 0 {
		return nil, nil
	}

	ctx := auth.NewContext(context.Background(), caller)
	results, err := session.SubmitFor[mqtttable.Results](ctx, lease, mqtttable.KindBatch, &batch)
	if errors.Is(err, session.ErrStorageFull) {
		results, err = submitWithoutPublishes(ctx, lease, batch)
	}
	if err != nil && s.policy != nil && s.policy.Outdated(err) {
		return nil, nil
	}
	if err != nil {
		sleep.For(lease.Context(), failurePause)
	}
	return results, err
}

// submitWithoutPublishes lets clients connect and drain their backlogs while the disk is full.
func submitWithoutPublishes(ctx context.Context, lease *session.Session, batch mqtttable.Batch) (results mqtttable.Results, err error) {
	all := batch.Ops
	batch.Ops = slices.DeleteFunc(slices.Clone(all), func(op mqtttable.Op) bool { return op.Publish != nil })
	var others mqtttable.Results
	if len(batch.Ops) > 0 {
		others, err = session.SubmitFor[mqtttable.Results](replica.Essential(ctx), lease, mqtttable.KindBatch, &batch)
	}

	for _, op := range all {
		switch {
		case op.Publish != nil:
			results = append(results, mqtttable.Result{Outcome: mqtttable.DiskFull})
		case len(others) == 0:
			return results, err
		default:
			results = append(results, others[0])
			others = others[1:]
		}
	}
	return results, err
}

// complete passes a connection its results, queues again what is left, and returns the results of the next ones.
func (b *batcher) complete(t *turn, results mqtttable.Results, err error) mqtttable.Results {
	c := t.conn
	if err != nil {
		c.requests.failed = true
		c.fail(err)
	}

	var left []*request
	isCut := false
	repeats := false
	published := false
	for _, r := range t.requests {
		var result mqtttable.Result
		if r.needsCommand() && err == nil {
			isCut = len(results) == 0
			if !isCut {
				result = results[0]
				results = results[1:]
			}
		}

		switch {
		case isCut, r.publish != nil && repeats,
			err != nil && r.op.Disconnect != nil && c.session.Context().Err() == nil: // or the session would stay online
			left = append(left, r)
			continue
		case r.publish == nil:
			r.done(result, err)
		case err == nil && !c.finishPublish(r, result.Outcome):
			left = append(left, r)
			repeats = true
			continue
		default:
			published = true
		}
		c.in.release(r.reserved)
	}

	b.requeue(c, left, repeats, published)
	return results
}

func (b *batcher) requeue(c *connection, left []*request, repeats, published bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	l := &c.requests
	if len(left) > 0 {
		l.queue = append(left, l.queue...)
	}
	if published && l.repeats > 0 {
		l.repeats = 0
		c.in.stall.End()
	}
	if repeats {
		c.in.stall.Begin()
		time.AfterFunc(backoff.Delay(5*time.Millisecond, time.Second, l.repeats), func() { b.unpause(c) })
		l.paused = true
		l.repeats = l.repeats + 1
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
