package watch

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// These errors end a subscription. To continue, the reader subscribes again and reads the missed events
// from its service's history.
var (
	// ErrLagged means that events were dropped because the reader or the dispatcher fell too far behind.
	ErrLagged = errs.New(errs.WatcherTooSlow, "the watcher fell behind the server's event buffer; resume from the last revision seen")
	// ErrReset means that the state was replaced by a snapshot.
	ErrReset = errs.New(errs.WatchReset, "the state was replaced by a snapshot; read it again and resume from there")
	// ErrClosed means that the hub or the subscription was closed.
	ErrClosed = errs.New(errs.ShuttingDown, "the watch is closed")
)

// Defaults of Options.
const (
	DefaultRingEvents = 1 << 16
	DefaultBuffer     = 4096
	// chunkEvents is roughly how many events the dispatcher delivers before it releases index.mu, so that
	// Subscribe never waits for the whole queue.
	chunkEvents = 1024
)

// Options configure a Hub. The zero value selects the defaults.
type Options struct {
	// RingEvents limits the events in the dispatcher's queue.
	RingEvents int
	// Buffer is the default number of events buffered for each subscription.
	Buffer     int
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Hub distributes the events of one process. Publish and Reset must be called by one goroutine; the other
// methods are safe for concurrent use.
//
// Batches are never split. As long as no revision spans two batches, Next returns whole revisions, so a
// reader that lags can resume from the last revision it saw.
//
// Lock order: index.mu, then Hub.mu, then Sub.mu.
type Hub struct {
	opts    Options
	metrics metrics
	index   index

	mu              sync.Mutex
	queue           [][]Event // batches not yet taken by the dispatcher
	firstSeq        uint64    // sequence number of the first batch in queue
	nextSeq         uint64    // sequence number of the next batch
	queued          int       // events in queue
	subscriberCount map[Topic]int
	dropped         map[Topic]uint64 // sequence number of each topic's last dropped batch
	epoch           uint64           // incremented by Reset
	closed          bool
	// published and dispatched are the store revisions up to which events have been received and
	// delivered. dispatching is true while the dispatcher delivers batches that it has taken from the
	// queue.
	published, dispatched uint64
	dispatching           bool

	wake chan struct{}
	quit chan struct{} // closed by Close
	done chan struct{} // closed when the dispatcher has ended
}

var (
	_ Publisher = (*Hub)(nil)
	_ Source    = (*Hub)(nil)
)

// NewHub returns a hub and starts its dispatcher goroutine, which Close stops.
func NewHub(opts Options) *Hub {
	if opts.RingEvents <= 0 {
		opts.RingEvents = DefaultRingEvents
	}
	if opts.Buffer <= 0 {
		opts.Buffer = DefaultBuffer
	}
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))

	h := &Hub{
		opts:            opts,
		subscriberCount: make(map[Topic]int),
		dropped:         make(map[Topic]uint64),
		nextSeq:         1, firstSeq: 1,
		wake: make(chan struct{}, 1),
		quit: make(chan struct{}),
		done: make(chan struct{}),
	}
	h.index.topics = make(map[Topic]*topicIndex)
	h.metrics = newMetrics(opts.Registerer)

	go h.dispatch()
	return h
}

// Publish queues a batch without waiting for subscribers. It copies the events whose topic has
// subscribers, so the caller may reuse the slice, but must not modify keys or data.
func (h *Hub) Publish(batch []Event) {
	if len(batch) == 0 {
		return
	}

	h.mu.Lock()
	h.published = batch[len(batch)-1].Revision
	n := 0
	for i := range batch {
		if h.subscriberCount[batch[i].Topic] > 0 {
			n++
		}
	}

	if n == 0 || h.closed {
		h.mu.Unlock()
		h.metrics.published.Add(float64(len(batch)))
		return
	}

	kept := make([]Event, 0, n)
	for i := range batch {
		if h.subscriberCount[batch[i].Topic] > 0 {
			kept = append(kept, batch[i])
		}
	}

	if h.queued > 0 && h.queued+n > h.opts.RingEvents {
		h.dropQueue()
	}
	for i := range kept {
		if _, ok := kept[i].Data.(Gap); ok {
			h.dropped[kept[i].Topic] = h.nextSeq
		}
	}
	h.queue = append(h.queue, kept)
	h.queued += n
	h.nextSeq++
	h.mu.Unlock()

	h.metrics.published.Add(float64(len(batch)))
	h.signal()
}

// Reached implements Publisher.
func (h *Hub) Reached(revision uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.published = revision
}

// dropQueue discards the full queue and records which topics lost events. The caller holds h.mu.
func (h *Hub) dropQueue() {
	for i, b := range h.queue {
		for j := range b {
			h.dropped[b[j].Topic] = h.firstSeq + uint64(i)
		}
	}
	h.metrics.overruns.Inc()
	h.opts.Logger.Warn("watch: the dispatcher fell behind, subscribers must catch up from history",
		"events", h.queued, "limit", h.opts.RingEvents)
	h.clearQueue()
}

func (h *Hub) clearQueue() {
	clear(h.queue)
	h.queue = h.queue[:0]
	h.queued = 0
	h.firstSeq = h.nextSeq
}

func (h *Hub) signal() { wake.Notify(h.wake) }

// Reset ends all subscriptions with ErrReset and discards undelivered events.
func (h *Hub) Reset() {
	h.index.mu.Lock()
	defer h.index.mu.Unlock()
	h.mu.Lock()
	h.clearQueue()
	clear(h.dropped)
	h.epoch++
	h.published, h.dispatched = 0, 0 // the new state may have a lower revision
	h.mu.Unlock()
	h.endAll(ErrReset)
}

// Close ends all subscriptions with ErrClosed and waits for the dispatcher. Afterwards Publish does
// nothing, and new subscriptions fail with ErrClosed.
func (h *Hub) Close() {
	h.index.mu.Lock()
	h.mu.Lock()
	alreadyClosed := h.closed
	h.closed = true
	h.clearQueue()
	h.mu.Unlock()
	h.endAll(ErrClosed)
	h.index.mu.Unlock()
	if !alreadyClosed {
		close(h.quit)
	}
	<-h.done
}

// endAll ends all subscriptions with err. The caller holds index.mu.
func (h *Hub) endAll(err error) {
	var all []*Sub
	for _, t := range h.index.topics {
		all = t.appendSubs(all)
	}
	h.endSubs(all, err)
}

// endSubs removes subs from the index and ends them with err. The caller holds index.mu.
func (h *Hub) endSubs(subs []*Sub, err error) {
	if len(subs) == 0 {
		return
	}
	h.mu.Lock()
	for _, s := range subs {
		if h.subscriberCount[s.filter.Topic]--; h.subscriberCount[s.filter.Topic] == 0 {
			delete(h.subscriberCount, s.filter.Topic)
		}
	}
	h.mu.Unlock()
	for _, s := range subs {
		h.index.remove(s)
		s.finish(err)
	}
	h.metrics.subscribers.Sub(float64(len(subs)))
}

// Subscribe implements Source.
func (h *Hub) Subscribe(f Filter, buffer int) Subscription {
	return h.SubscribeNotify(f, buffer, nil)
}

// Dispatched returns the store revision up to which every published event has reached the buffers of the
// matching subscriptions.
func (h *Hub) Dispatched() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.dispatching || len(h.queue) > 0 || len(h.dropped) > 0 {
		return h.dispatched
	}
	return h.published
}

// SubscribeNotify implements Source. notify is called with index.mu held, usually by the dispatcher.
func (h *Hub) SubscribeNotify(f Filter, buffer int, notify func()) Subscription {
	if buffer <= 0 {
		buffer = h.opts.Buffer
	}
	f.Start, f.End = bytes.Clone(f.Start), bytes.Clone(f.End)
	s := &Sub{hub: h, filter: f, limit: buffer, wake: make(chan struct{}, 1), slot: -1, notify: notify}

	h.index.mu.Lock()
	defer h.index.mu.Unlock()
	h.mu.Lock()
	if h.closed {
		h.mu.Unlock()
		s.finish(ErrClosed)
		return s
	}
	h.subscriberCount[f.Topic]++
	s.startSeq = h.nextSeq
	h.mu.Unlock()

	h.index.add(s)
	h.metrics.subscribers.Inc()
	return s
}

// dispatch is the dispatcher goroutine. It repeatedly takes the whole queue and delivers it.
func (h *Hub) dispatch() {
	defer close(h.done)
	var (
		batches [][]Event
		dropped map[Topic]uint64
	)
	for {
		select {
		case <-h.wake:
		case <-h.quit:
			return
		}
		for {
			var firstSeq, epoch, upTo uint64
			h.mu.Lock()
			if len(h.queue) == 0 && len(h.dropped) == 0 {
				h.mu.Unlock()
				break
			}
			upTo, h.dispatching = h.published, true
			clear(batches)
			batches, h.queue = h.queue, batches[:0]
			firstSeq, epoch = h.firstSeq, h.epoch
			h.firstSeq, h.queued = h.nextSeq, 0
			dropped = nil
			if len(h.dropped) > 0 {
				dropped, h.dropped = h.dropped, make(map[Topic]uint64)
			}
			h.mu.Unlock()

			h.endLagged(dropped)
			h.deliver(batches, firstSeq, epoch)

			h.mu.Lock()
			if h.epoch == epoch {
				h.dispatched = upTo
			}
			h.dispatching = false
			h.mu.Unlock()
		}
	}
}

// endLagged ends the subscriptions that may have lost events when the queue overflowed.
func (h *Hub) endLagged(dropped map[Topic]uint64) {
	if len(dropped) == 0 {
		return
	}

	h.index.mu.Lock()
	defer h.index.mu.Unlock()

	var lagged []*Sub
	for topic, lastDropped := range dropped {
		t := h.index.topics[topic]
		if t == nil {
			continue
		}
		for _, s := range t.appendSubs(nil) {
			if s.startSeq <= lastDropped {
				lagged = append(lagged, s)
			}
		}
	}

	h.endSubs(lagged, ErrLagged)
	h.metrics.lagged.Add(float64(len(lagged)))
}

// deliver passes batches to the subscribers in chunks. firstSeq is the sequence number of the first batch.
func (h *Hub) deliver(batches [][]Event, firstSeq, epoch uint64) {
	for len(batches) > 0 {
		n, events := 0, 0
		for n < len(batches) && (n == 0 || events+len(batches[n]) <= chunkEvents) {
			events += len(batches[n])
			n++
		}

		h.index.mu.Lock()
		h.mu.Lock()
		stale := h.epoch != epoch || h.closed
		h.mu.Unlock()
		if stale { // Reset or Close has invalidated these batches
			h.index.mu.Unlock()
			return
		}
		h.deliverChunk(batches[:n], firstSeq)
		h.index.mu.Unlock()

		batches = batches[n:]
		firstSeq += uint64(n)
	}
}

// deliverChunk finds the groups that match each event, and then pushes one shared slice to all
// subscribers of a group. The caller holds index.mu.
func (h *Hub) deliverChunk(batches [][]Event, firstSeq uint64) {
	touched := h.index.touched[:0]
	for i, b := range batches {
		for j := range b {
			t := h.index.topics[b[j].Topic]
			if t == nil {
				continue
			}
			touched = t.match(&b[j], firstSeq+uint64(i), touched)
		}
	}

	var (
		lagged    []*Sub
		delivered int
	)

	for _, g := range touched {
		events := make([]Event, len(g.pending)) // shared by the group, so never reused
		copy(events, g.pending)
		for _, s := range g.subs {
			visible := events
			if s.startSeq > g.batchSeqs[0] { // skip batches published before s subscribed
				k, _ := slices.BinarySearch(g.batchSeqs, s.startSeq)
				visible = events[k:]
			}
			if len(visible) == 0 {
				continue
			}
			if !s.push(visible) {
				lagged = append(lagged, s)
				continue
			}
			delivered += len(visible)
		}
		g.reset()
	}

	clear(touched)
	h.index.touched = touched[:0]
	h.endSubs(lagged, ErrLagged)
	h.metrics.delivered.Add(float64(delivered))
	h.metrics.lagged.Add(float64(len(lagged)))
}

// Sub is a subscription of a Hub.
type Sub struct {
	hub      *Hub
	filter   Filter
	startSeq uint64 // sequence number of the first batch to deliver
	limit    int

	group *group // guarded by index.mu
	slot  int    // index in group.subs; guarded by index.mu

	mu     sync.Mutex
	queue  [][]Event
	head   int
	queued int // events in queue
	err    error

	wake   chan struct{}
	notify func() // if set, called instead of signalling wake
}

// push buffers events, and returns false if they do not fit. An empty buffer accepts any number, so that
// a batch larger than the limit can be delivered.
func (s *Sub) push(events []Event) bool {
	s.mu.Lock()
	if s.queued > 0 && s.queued+len(events) > s.limit {
		s.mu.Unlock()
		return false
	}
	wasEmpty := s.queued == 0
	s.queue = append(s.queue, events)
	s.queued += len(events)
	s.mu.Unlock()
	if wasEmpty {
		s.signal()
	}
	return true
}

func (s *Sub) signal() {
	if s.notify != nil {
		s.notify()
		return
	}
	wake.Notify(s.wake)
}

// finish ends the subscription and discards its buffer. Only the first error is kept.
func (s *Sub) finish(err error) {
	s.mu.Lock()
	if s.err == nil {
		s.err = err
		s.queue, s.head, s.queued = nil, 0, 0
	}
	s.mu.Unlock()
	s.signal()
}

// Next returns the matching events of one or more whole batches. The slice is shared with other readers
// and must not be modified.
func (s *Sub) Next(ctx context.Context) ([]Event, error) {
	for {
		if events, err := s.Poll(); len(events) > 0 || err != nil {
			return events, err
		}
		if !wake.Wait(ctx, s.wake) {
			return nil, ctx.Err()
		}
	}
}

// Poll is like Next, but returns nil instead of blocking.
func (s *Sub) Poll() ([]Event, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return nil, s.err
	}
	if s.queued == 0 {
		return nil, nil
	}

	events := s.queue[s.head]
	s.queue[s.head] = nil
	s.queued -= len(events)
	if s.head++; s.head == len(s.queue) {
		s.queue, s.head = s.queue[:0], 0
	} else if s.head >= 64 && s.head*2 >= len(s.queue) {
		s.queue, s.head = slices.Delete(s.queue, 0, s.head), 0
	}
	return events, nil
}

// Close ends the subscription. A blocked Next returns ErrClosed.
func (s *Sub) Close() {
	s.hub.index.mu.Lock()
	defer s.hub.index.mu.Unlock()
	if s.group != nil {
		s.hub.endSubs([]*Sub{s}, ErrClosed)
	}
}
