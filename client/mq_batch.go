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

// Small publishes that goroutines make to one topic at the same time share a request, which costs
// the servers a fraction. Each caller still gets its own answer, and its own refusal.
const (
	// publishesInFlight is how many requests to a topic are under way before publishes gather.
	publishesInFlight = 2
	// After a request with manyCallers, only one is under way at a time: a second one would double
	// the syncs of the servers. A few callers would only wait for each other.
	manyCallers = 8
	// batchLinger is the longest that a batch waits for one of those to end.
	batchLinger = 3 * time.Millisecond

	// A batch with so much goes at once, and a publish with an eighth of it goes alone.
	batchMessages = 512
	batchBytes    = 256 << 10

	// maxLanes is the number of lanes at which the idle ones are forgotten.
	maxLanes = 4096
)

// publisher sends the publishes of one client.
type publisher struct {
	c     *Client
	mu    sync.Mutex // guards lanes, and the batches in them
	lanes map[laneKey]*lane
}

// laneKey is what publishes have in common that may share a request.
type laneKey struct {
	topic, producer string
	// Callers without a deadline have no timer of their own. They end with their request, which
	// must not have the later deadline of somebody else.
	hasDeadline bool
}

type lane struct {
	laneKey
	// atomic says that the last answer had a revision: the topic takes all messages of a request or
	// none. Event logs and at_most_once topics don't, so nothing is gathered for them.
	atomic    bool
	inFlight  int
	gathering *publishBatch // nil while nobody waits
	callers   int           // of the last request
}

// hasRoom tells whether another request may go now.
func (l *lane) hasRoom() bool {
	return l.inFlight == 0 || l.inFlight < publishesInFlight && l.callers < manyCallers
}

// publishBatch is one request for several callers.
type publishBatch struct {
	parts           []batchPart
	messages, bytes int
	deadline        time.Time // the latest of its callers; zero is Config.Timeout
	linger          *time.Timer
	waiting         int                // callers that have not left
	cancel          context.CancelFunc // nil until it is sent

	done   chan struct{} // closed when the rest is set
	answer Published
	err    error
	split  bool // nothing was stored, perhaps because of one part: each tries alone
}

// batchPart is the publish of one caller.
type batchPart struct {
	messages []NewMessage // nil when the caller left before the batch was sent
	first    int          // their place in the request
}

// publish sends r, alone or with others.
func (p *publisher) publish(ctx context.Context, r *Publication) (Published, error) {
	bytes := r.Size()
	small := len(r.Messages) > 0 && len(r.Messages) <= batchMessages/8 && bytes <= batchBytes/8
	if !small || r.Delay != 0 || !r.At.IsZero() || ctx.Err() != nil {
		return p.sendAlone(ctx, *r)
	}

	deadline, hasDeadline := ctx.Deadline()
	p.mu.Lock()
	l := p.findLaneLocked(laneKey{r.Topic, r.Producer, hasDeadline})
	if !l.atomic || l.hasRoom() {
		l.inFlight, l.callers = l.inFlight+1, 1
		p.mu.Unlock()
		answer, err := p.sendAlone(ctx, *r)

		p.mu.Lock()
		defer p.mu.Unlock()
		l.atomic = answer.Revision != 0
		p.endRequestLocked(l)
		return answer, err
	}
	b, part := p.joinBatchLocked(l, r.Messages, bytes, deadline)
	p.mu.Unlock()

	select {
	case <-b.done:
		p.leaveBatch(l, b, part)
	case <-ctx.Done():
		if sent := p.leaveBatch(l, b, part); sent {
			return Published{}, errs.New(errs.OutcomeUnknown, "the messages were sent, but no response arrived in time; they may have been stored").Wrap(ctx.Err())
		}
		return Published{}, errs.From(ctx.Err())
	}

	switch {
	case b.split:
		return p.sendAlone(ctx, *r)
	case b.err != nil:
		return Published{}, b.err
	}
	return b.answer.Part(b.parts[part].first, len(r.Messages)), nil
}

func (p *publisher) sendAlone(ctx context.Context, r Publication) (Published, error) {
	return value(Call(ctx, p.c, &api.Publish, &r))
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

// joinBatchLocked adds messages to the batch that gathers, and gives the number of their part.
func (p *publisher) joinBatchLocked(l *lane, messages []NewMessage, bytes int, deadline time.Time) (*publishBatch, int) {
	if l.gathering == nil {
		p.openBatchLocked(l)
	}

	b := l.gathering
	b.parts = append(b.parts, batchPart{messages: messages})
	b.messages, b.bytes, b.waiting = b.messages+len(messages), b.bytes+bytes, b.waiting+1
	if deadline.After(b.deadline) {
		b.deadline = deadline
	}

	if b.messages >= batchMessages || b.bytes >= batchBytes {
		p.flushLocked(l)
	}
	return b, len(b.parts) - 1
}

func (p *publisher) openBatchLocked(l *lane) {
	b := &publishBatch{done: make(chan struct{})}
	b.linger = time.AfterFunc(batchLinger, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if l.gathering == b {
			p.flushLocked(l)
		}
	})
	l.gathering = b
}

// leaveBatch takes a caller out, and tells whether its messages were sent. A request counts as under way
// until its last caller has left, so those who publish again at once share the next one.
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

// endRequestLocked makes room for the batch that has gathered meanwhile.
func (p *publisher) endRequestLocked(l *lane) {
	l.inFlight--
	if l.gathering != nil && l.hasRoom() {
		p.flushLocked(l)
	}
}

// flushLocked sends the batch that has gathered. It is encoded under the lock, since a caller that
// has left may change its messages.
func (p *publisher) flushLocked(l *lane) {
	b := l.gathering
	l.gathering = nil
	b.linger.Stop()
	if b.waiting == 0 {
		return
	}

	r := Publication{Topic: l.topic, Producer: l.producer, Messages: make([]NewMessage, 0, b.messages)}
	for i := range b.parts {
		b.parts[i].first = len(r.Messages)
		r.Messages = append(r.Messages, b.parts[i].messages...)
	}
	request := wire.Request{Method: api.Publish.Method, Payload: r.Append(nil), Deadline: b.deadline}

	ctx, cancel := context.WithCancel(p.c.ctx)
	b.cancel = cancel
	l.inFlight, l.callers = l.inFlight+1, b.waiting
	if !p.c.spawn(func() { p.sendBatch(ctx, l, b, request) }) {
		b.err = errClosed
		close(b.done)
	}
}

// ownFaults are the refusals that one message, or the size of a batch, may have caused.
var ownFaults = []errs.Code{errs.InvalidArgument, errs.TooLarge, errs.QuotaExceeded, errs.TooManyRequests}

func (p *publisher) sendBatch(ctx context.Context, l *lane, b *publishBatch, request wire.Request) {
	t := retrier{c: p.c, req: request, write: true}
	answer, err := t.runInSession(ctx)
	if err == nil {
		err = b.answer.Decode(answer)
	}

	// Parts that try alone have new request ids, so no earlier attempt may be in doubt.
	b.err, b.split = err, err != nil && slices.Contains(ownFaults, errs.CodeOf(err))
	if b.split && t.maybeApplied {
		b.err, b.split = errs.New(errs.OutcomeUnknown, "the messages were sent, no response arrived, and the retry was rejected; they may have been stored").Wrap(err), false
	}

	p.mu.Lock()
	l.atomic = b.answer.Revision != 0
	p.mu.Unlock()
	close(b.done)
}
