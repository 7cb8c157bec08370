package bridge

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"nekoq/internal/sleep"
)

// NATS has no flow control: a subscription of the bridge buffers messages that the state machine cannot
// accept yet, and drops them when its buffer is full. A node with a backlog therefore notifies all nodes,
// which stop reading from the clients that publish to that subject. TCP passes the backpressure on to
// those clients. Messages that the listener hands over need none of this, because their reader blocks.

const (
	PauseSubject = "$NEKOQ.PAUSE" // in the system account

	// Publishers are paused far below the buffer's 512 Ki messages and 64 MiB, because more messages are in flight.
	backlogMessages = 20_000
	backlogBytes    = 8 << 20

	backlogPoll = 10 * time.Millisecond
	PauseTime   = 3 * backlogPoll // renewed while the backlog lasts
)

// backlogTracker tracks the subscriptions that have fallen behind.
type backlogTracker struct {
	ctx     context.Context
	link    *link
	tasks   *taskGroup
	metrics *Metrics

	mu      sync.Mutex
	watched map[*nats.Subscription]bool
	counted map[*nats.Subscription]int // drops already added to the metric
}

// watch starts a goroutine that throttles the publishers of a subscription and counts its dropped
// messages, until the subscription has caught up.
func (t *backlogTracker) watch(sub *nats.Subscription) {
	if sub == nil || !t.begin(sub) {
		return
	}

	t.tasks.start(func() {
		for t.ctx.Err() == nil {
			messages, size, _ := sub.Pending() // negative once sub is closed
			if t.link.SystemConn != nil && (messages > backlogMessages || size > backlogBytes) {
				_ = t.link.SystemConn.Publish(PauseSubject, []byte(sub.Subject)) // fails only if the connection is closed
			}
			if n := t.takeDrops(sub, messages <= 0); n > 0 {
				t.metrics.drop(droppedBacklog, sub.Subject, n, nats.ErrSlowConsumer)
			}
			if messages <= 0 {
				return
			}
			sleep.For(t.ctx, backlogPoll)
		}
	})
}

// begin marks a subscription as watched. It returns false if it was watched already.
func (t *backlogTracker) begin(sub *nats.Subscription) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.watched[sub] {
		return false
	}

	if t.watched == nil {
		t.watched = map[*nats.Subscription]bool{}
		t.counted = map[*nats.Subscription]int{}
	}
	maps.DeleteFunc(t.counted, func(sub *nats.Subscription, _ int) bool { return !sub.IsValid() })
	t.watched[sub] = true
	return true
}

// takeDrops returns how many messages were dropped since the previous call. If last is true, it also ends the watch.
func (t *backlogTracker) takeDrops(sub *nats.Subscription, last bool) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last {
		delete(t.watched, sub)
	}

	total, err := sub.Dropped()
	if err != nil {
		return 0
	}
	n := total - t.counted[sub]
	t.counted[sub] = total
	return n
}
