package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// Small concurrent publishes to one topic or queue are batched into one request, which is much cheaper for the
// servers. Each caller still gets its own result or error, and its trace travels in the headers of its messages.
const (
	// maxPublishesInFlight is the number of requests in flight per lane at which batching starts.
	maxPublishesInFlight = 2
	// After a request with manyCallers or more, only one is in flight at a time, because a second would
	// double the servers' disk syncs. With fewer callers, that limit would only make them wait for each
	// other.
	manyCallers = 8
	// batchLinger is the longest that a batch waits for a request in flight to finish.
	batchLinger = 3 * time.Millisecond

	// A batch that reaches either limit is sent immediately. A publish larger than an eighth of a limit
	// is not batched.
	maxBatchMessages = 512
	maxBatchBytes    = 256 << 10

	// maxLanes is the number of lanes at which idle ones are evicted.
	maxLanes = 4096
)

// publisher batches and sends the publishes of one client.
type publisher struct {
	c     *Client
	mu    sync.Mutex // guards lanes, and the batches in them
	lanes map[laneKey]*lane
}

// laneKey identifies the publishes that may share a request.
type laneKey struct {
	topic, queue, producer string
	// A caller without a deadline has no timer of its own and relies on the request's timeout. It must
	// therefore not share a request with a caller whose deadline is later.
	hasDeadline bool
}

// lane holds the batching state for one laneKey.
type lane struct {
	laneKey
	// atomic is true if the last response had a revision, which means that the topic stores all messages
	// of a request or none. Event logs and at_most_once topics do not, so their publishes are not
	// batched.
	atomic   bool
	inFlight int
	pending  *publishBatch // the batch being collected, or nil
	callers  int           // number of callers in the last request
}

// canSend reports whether another request may be sent now.
func (l *lane) canSend() bool {
	return l.inFlight == 0 || (l.inFlight < maxPublishesInFlight && l.callers < manyCallers)
}

// publishBatch is one request for several callers.
type publishBatch struct {
	parts           []batchPart
	messages, bytes int
	deadline        time.Time // the latest among its callers; zero means Config.Timeout
	linger          *time.Timer
	waiting         int                // callers that have not called leaveBatch
	cancel          context.CancelFunc // nil until the batch is sent

	done  chan struct{} // closed when the fields below are set
	resp  Published
	err   error
	split bool // nothing was stored, possibly because of one part; each caller retries alone
}

// batchPart is the publish of one caller.
type batchPart struct {
	messages []NewMessage // nil when the caller left before the batch was sent
	offset   int          // index of the first message in the request
}

// publish sends r, alone or in a batch.
func (p *publisher) publish(ctx context.Context, r *Publication) (Published, error) {
	bytes := r.Size()
	small := len(r.Messages) > 0 && len(r.Messages) <= maxBatchMessages/8 && bytes <= maxBatchBytes/8
	if !small || r.Delay != 0 || !r.At.IsZero() || ctx.Err() != nil {
		return p.sendAlone(ctx, *r)
	}

	deadline, hasDeadline := ctx.Deadline()
	p.mu.Lock()
	l := p.findLaneLocked(laneKey{r.Topic, r.Queue, r.Producer, hasDeadline})
	if !l.atomic || l.canSend() {
		l.inFlight, l.callers = l.inFlight+1, 1
		p.mu.Unlock()
		resp, err := p.sendAlone(ctx, *r)

		p.mu.Lock()
		defer p.mu.Unlock()
		l.atomic = resp.Revision != 0
		p.endRequestLocked(l)
		return resp, err
	}
	b, part := p.joinBatchLocked(l, r.Messages, bytes, deadline)
	p.mu.Unlock()

	select {
	case <-b.done:
		p.leaveBatch(l, b, part)
	case <-ctx.Done():
		if sent := p.leaveBatch(l, b, part); sent {
			return Published{}, errs.New(errs.OutcomeUnknown, "the messages were sent, but no response arrived in time; they may have been stored").
				Wrap(ctx.Err())
		}
		return Published{}, errs.From(ctx.Err())
	}

	switch {
	case b.split:
		return p.sendAlone(ctx, *r)
	case b.err != nil:
		return Published{}, b.err
	}
	return b.resp.Part(b.parts[part].offset, len(r.Messages)), nil
}

func (p *publisher) sendAlone(ctx context.Context, r Publication) (Published, error) {
	if r.Queue != "" {
		return value(Call(ctx, p.c, &api.Enqueue, enqueueRequestOf(&r)))
	}
	return value(Call(ctx, p.c, &api.Publish, &r))
}

func enqueueRequestOf(r *Publication) *api.EnqueueRequest {
	return &api.EnqueueRequest{Queue: r.Queue, Messages: r.Messages, Delay: r.Delay, At: r.At}
}

func (p *publisher) findLaneLocked(key laneKey) *lane {
	if l := p.lanes[key]; l != nil {
		return l
	}

	if len(p.lanes) >= maxLanes {
		maps.DeleteFunc(p.lanes, func(_ laneKey, l *lane) bool { return l.inFlight == 0 })
	}
	l := &lane{laneKey: key}
	p.lanes[key] = l
	return l
}

// joinBatchLocked adds messages to the pending batch, and returns the batch and the index of their part.
func (p *publisher) joinBatchLocked(l *lane, messages []NewMessage, bytes int, deadline time.Time) (*publishBatch, int) {
	if l.pending == nil {
		p.openBatchLocked(l)
	}

	b := l.pending
	b.parts = append(b.parts, batchPart{messages: messages})
	b.messages, b.bytes, b.waiting = b.messages+len(messages), b.bytes+bytes, b.waiting+1
	if deadline.After(b.deadline) {
		b.deadline = deadline
	}

	if b.messages >= maxBatchMessages || b.bytes >= maxBatchBytes {
		p.flushLocked(l)
	}
	return b, len(b.parts) - 1
}

func (p *publisher) openBatchLocked(l *lane) {
	b := &publishBatch{done: make(chan struct{})}
	b.linger = time.AfterFunc(batchLinger, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if l.pending == b {
			p.flushLocked(l)
		}
	})
	l.pending = b
}

// leaveBatch removes a caller from a batch, and reports whether its messages were sent. A request counts
// as in flight until its last caller has left, so that callers who publish again immediately share the
// next batch.
func (p *publisher) leaveBatch(l *lane, b *publishBatch, part int) (sent bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b.waiting--
	if b.cancel == nil {
		b.parts[part].messages = nil
		return false
	}

	if b.waiting == 0 {
		b.cancel()
		p.endRequestLocked(l)
	}
	return true
}

// endRequestLocked marks a request as finished, and sends the pending batch if that is now allowed.
func (p *publisher) endRequestLocked(l *lane) {
	l.inFlight--
	if l.pending != nil && l.canSend() {
		p.flushLocked(l)
	}
}

// flushLocked sends the pending batch. It encodes the batch under the lock, because a caller that has
// left may modify its messages.
func (p *publisher) flushLocked(l *lane) {
	b := l.pending
	l.pending = nil
	b.linger.Stop()
	if b.waiting == 0 {
		return
	}

	request, err := b.encode(l.laneKey)
	if err != nil { // a part has text that is not UTF-8, and only its caller may fail
		b.split = true
		close(b.done)
		return
	}

	ctx, cancel := context.WithCancel(p.c.ctx)
	b.cancel = cancel
	l.inFlight, l.callers = l.inFlight+1, b.waiting
	if !p.c.spawn(func() { p.sendBatch(ctx, l, b, request) }) {
		b.err = errClosed
		close(b.done)
	}
}

// encode joins the parts into one request, and records their offsets.
func (b *publishBatch) encode(key laneKey) (wire.Request, error) {
	r := Publication{Topic: key.topic, Queue: key.queue, Producer: key.producer, Messages: make([]NewMessage, 0, b.messages)}
	for i := range b.parts {
		b.parts[i].offset = len(r.Messages)
		r.Messages = append(r.Messages, b.parts[i].messages...)
	}

	if r.Queue == "" {
		return wire.Request{Method: api.Publish.Method, Payload: r.Append(nil), Deadline: b.deadline}, nil
	}
	payload, err := encodeRequest(enqueueRequestOf(&r))
	return wire.Request{Method: api.Enqueue.Method, Payload: payload, Deadline: b.deadline}, err
}

// splitBatchCodes are the errors that a single message, or the size of a batch, may have caused.
var splitBatchCodes = []errs.Code{errs.InvalidArgument, errs.TooLarge, errs.QuotaExceeded, errs.TooManyRequests}

func (p *publisher) sendBatch(ctx context.Context, l *lane, b *publishBatch, request wire.Request) {
	r := retrier{c: p.c, req: request, write: true}
	resp, err := r.runInSession(ctx)
	if err == nil {
		err = b.resp.Decode(resp)
	}

	// Parts that are retried alone get new request IDs, so splitting is safe only if no earlier attempt
	// can have taken effect.
	b.err, b.split = err, err != nil && slices.Contains(splitBatchCodes, errs.CodeOf(err))
	if b.split && r.maybeApplied {
		b.err, b.split = errs.New(errs.OutcomeUnknown,
			"the messages were sent, no response arrived, and the retry was rejected; they may have been stored").
			Wrap(err), false
	}

	p.mu.Lock()
	l.atomic = b.resp.Revision != 0
	p.mu.Unlock()
	close(b.done)
}
