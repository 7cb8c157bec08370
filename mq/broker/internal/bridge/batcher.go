package bridge

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// batcher is a bounded queue that passes messages to handle in order. Each batch holds all messages that
// are waiting. Its goroutine runs only while there are messages.
type batcher struct {
	group  *batcherGroup
	handle func([]inbound)
	// release lets the batcher of a deleted topic be garbage collected before the bridge closes.
	release func() bool

	mu      sync.Mutex
	changed *sync.Cond
	waiting []inbound
	bytes   int // the total size of waiting
	running bool
	awaited int // the number of messages that linger waits for, or 0

	added, handled int // numbers of messages
}

// maxBatchMessages and maxBatchBytes limit a batcher's queue, and therefore each batch.
const (
	maxBatchMessages = 1000
	maxBatchBytes    = 8 << 20
)

// batcherGroup is what the batchers of one bridge share, above all a limit on their memory.
type batcherGroup struct {
	ctx      context.Context
	tasks    *taskGroup
	backlogs *backlogTracker
	metrics  *Metrics

	queued    *semaphore.Weighted // bytes of local clients' messages in all batchers
	maxQueued int64               // its capacity
}

func (g *batcherGroup) newBatcher(handle func([]inbound)) *batcher {
	q := &batcher{group: g, handle: handle}
	q.changed = sync.NewCond(&q.mu)
	q.release = context.AfterFunc(g.ctx, q.wake)
	return q
}

func (q *batcher) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.changed.Broadcast()
}

// add enqueues a message. If the queue is full, it blocks when wait is true, and returns false otherwise.
func (q *batcher) add(m inbound, wait bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for (len(q.waiting) >= maxBatchMessages || q.bytes >= maxBatchBytes) && q.group.ctx.Err() == nil {
		if !wait {
			return false
		}
		q.awaitRoom(m)
	}

	q.waiting = append(q.waiting, m)
	q.bytes = q.bytes + m.size()
	q.added++
	if q.awaited > 0 && !q.needsMore() {
		q.changed.Broadcast()
	}
	if !q.running {
		q.running = true
		q.group.tasks.start(q.run)
	}
	return true
}

// awaitRoom waits for the next batch. That throttles a local client, whose input is not read meanwhile.
func (q *batcher) awaitRoom(m inbound) {
	q.group.backlogs.watch(m.Sub)
	start := time.Now()
	q.changed.Wait()

	if m.from != nil {
		q.group.metrics.Throttled.Add(time.Since(start).Seconds())
	}
}

// flush waits until the messages that were added before have been handled. q may be nil.
func (q *batcher) flush() {
	if q == nil {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	for added := q.added; q.handled < added && q.group.ctx.Err() == nil; {
		q.changed.Wait()
	}
}

func (q *batcher) run() {
	q.mu.Lock()
	defer q.mu.Unlock()

	for len(q.waiting) > 0 {
		msgs := q.waiting
		q.waiting = make([]inbound, 0, len(msgs))
		q.bytes = 0
		q.changed.Broadcast()

		q.mu.Unlock()
		start := time.Now()
		q.handle(msgs)
		q.group.unreserve(msgs)
		q.mu.Lock()

		q.handled += len(msgs)
		q.changed.Broadcast()
		q.linger(msgs, min(time.Since(start)/2, maxLinger))
	}
	q.waiting = nil
	q.running = false
}

const (
	maxLinger        = 3 * time.Millisecond
	minLingerSenders = 8
	// A batch of this size is not worth waiting for more.
	fullBatchMessages = 150
	fullBatchBytes    = 512 << 10
)

// linger waits until most senders that have just got a response have sent their next message. Otherwise
// they would just miss the next batch, and each message would wait for two. A few senders never wait.
func (q *batcher) linger(handled []inbound, timeout time.Duration) {
	senders := len(q.waiting)
	for _, m := range handled {
		if m.Reply != "" {
			senders++
		}
	}
	if senders < minLingerSenders {
		return
	}

	deadline := time.Now().Add(timeout)
	defer time.AfterFunc(timeout, q.wake).Stop()
	for q.awaited = min(senders*4/5, fullBatchMessages); q.needsMore() && time.Now().Before(deadline); {
		q.changed.Wait()
	}
	q.awaited = 0
}

func (q *batcher) needsMore() bool { return len(q.waiting) < q.awaited && q.bytes < fullBatchBytes }

// reserve throttles a local client while the batchers of all topics together are full. It returns the
// share that the batcher releases.
func (g *batcherGroup) reserve(size int) int64 {
	share := min(int64(size), g.maxQueued)
	if g.queued.TryAcquire(share) {
		return share
	}

	start := time.Now()
	if g.queued.Acquire(g.ctx, share) != nil {
		return 0
	}
	g.metrics.Throttled.Add(time.Since(start).Seconds())
	return share
}

func (g *batcherGroup) unreserve(msgs []inbound) {
	var shares int64
	for _, m := range msgs {
		shares += m.reserved
	}
	if shares > 0 {
		g.queued.Release(shares)
	}
}
