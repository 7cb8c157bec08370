package broker

import (
	"context"
	"sync"
	"time"
)

// batcher is a bounded queue that passes messages to handle in order. Each batch holds all messages that
// are waiting. Its goroutine runs only while there are messages.
type batcher struct {
	bridge *bridge
	handle func([]inbound)
	// release lets the batcher of a deleted topic be garbage collected before the bridge closes.
	release func() bool

	mu      sync.Mutex
	changed *sync.Cond
	waiting []inbound
	bytes   int // the total size of waiting
	running bool

	added, handled int // numbers of messages
}

// maxBatchMessages and maxBatchBytes limit a batcher's queue, and therefore each batch.
const (
	maxBatchMessages = 1000
	maxBatchBytes    = 8 << 20
)

func newBatcher(b *bridge, handle func([]inbound)) *batcher {
	q := &batcher{bridge: b, handle: handle}
	q.changed = sync.NewCond(&q.mu)
	q.release = context.AfterFunc(b.ctx, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.changed.Broadcast()
	})
	return q
}

// add enqueues a message. If the queue is full, it blocks when wait is true, and returns false otherwise.
func (q *batcher) add(m inbound, wait bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for (len(q.waiting) >= maxBatchMessages || q.bytes >= maxBatchBytes) && q.bridge.ctx.Err() == nil {
		if !wait {
			return false
		}
		q.awaitRoom(m)
	}

	q.waiting, q.bytes = append(q.waiting, m), q.bytes+m.size()
	q.added++
	if !q.running {
		q.running = true
		q.bridge.start(q.run)
	}
	return true
}

// awaitRoom waits for the next batch. That throttles a local client, whose input is not read meanwhile.
func (q *batcher) awaitRoom(m inbound) {
	q.bridge.watchBacklog(m.Sub)
	start := time.Now()
	q.changed.Wait()

	if m.from != nil {
		q.bridge.broker.metrics.throttled.Add(time.Since(start).Seconds())
	}
}

// flush waits until the messages that were added before have been handled. q may be nil.
func (q *batcher) flush() {
	if q == nil {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	for added := q.added; q.handled < added && q.bridge.ctx.Err() == nil; {
		q.changed.Wait()
	}
}

func (q *batcher) run() {
	var msgs []inbound
	for {
		q.mu.Lock()
		q.handled += len(msgs)
		clear(msgs)
		msgs, q.waiting, q.bytes = q.waiting, msgs[:0], 0
		if q.running = len(msgs) > 0; !q.running {
			q.waiting = nil
		}
		q.changed.Broadcast()
		q.mu.Unlock()

		if len(msgs) == 0 {
			return
		}
		q.handle(msgs)
	}
}
