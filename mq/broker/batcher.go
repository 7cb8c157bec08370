package broker

import (
	"context"
	"sync"

	"github.com/nats-io/nats.go"
)

// batcher is a bounded queue that passes messages to handle in order. Each batch holds all messages that
// are waiting. Its goroutine runs only while there are messages.
type batcher struct {
	bridge *bridge
	handle func([]*nats.Msg)
	// release lets the batcher of a deleted topic be garbage collected before the bridge closes.
	release func() bool

	mu      sync.Mutex
	notFull *sync.Cond
	waiting []*nats.Msg
	bytes   int // the total size of waiting
	running bool
}

// maxBatchMessages and maxBatchBytes limit a batcher's queue, and therefore each batch.
const (
	maxBatchMessages = 1000
	maxBatchBytes    = 8 << 20
)

func newBatcher(b *bridge, handle func([]*nats.Msg)) *batcher {
	q := &batcher{bridge: b, handle: handle}
	q.notFull = sync.NewCond(&q.mu)
	q.release = context.AfterFunc(b.ctx, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.notFull.Broadcast()
	})
	return q
}

// add enqueues a message. If the queue is full, it blocks when wait is true, and returns false otherwise.
func (q *batcher) add(m *nats.Msg, wait bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for (len(q.waiting) >= maxBatchMessages || q.bytes >= maxBatchBytes) && q.bridge.ctx.Err() == nil {
		if !wait {
			return false
		}
		q.bridge.watchBacklog(m.Sub)
		q.notFull.Wait()
	}
	q.waiting, q.bytes = append(q.waiting, m), q.bytes+m.Size()
	if !q.running {
		q.running = true
		q.bridge.start(q.run)
	}
	return true
}

func (q *batcher) run() {
	for {
		q.mu.Lock()
		msgs := q.waiting
		q.waiting, q.bytes = nil, 0
		q.running = len(msgs) > 0
		q.notFull.Broadcast()
		q.mu.Unlock()
		if len(msgs) == 0 {
			return
		}
		q.handle(msgs)
	}
}
