package broker

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"nekoq/internal/sleep"
)

// NATS has no flow control: a subscription of the bridge buffers messages that the state machine cannot
// accept yet, and drops them when its buffer is full. A node with a backlog therefore notifies all nodes,
// which stop reading from the clients that publish to that subject. TCP passes the backpressure on to
// those clients. Messages that the listener hands over need none of this, because their reader blocks.

const (
	pauseSubject = "$NEKOQ.PAUSE" // in the system account

	// Publishers are paused far below the buffer's 512 Ki messages and 64 MiB, because more messages are in flight.
	backlogMessages = 20_000
	backlogBytes    = 8 << 20

	backlogPoll = 10 * time.Millisecond
	pauseTime   = 3 * backlogPoll // renewed while the backlog lasts
)

// backlogTracker tracks the subscriptions that have fallen behind.
type backlogTracker struct {
	mu      sync.Mutex
	watched map[*nats.Subscription]bool
	counted map[*nats.Subscription]int // drops already added to the metric
}

// onAsyncError replaces the client library's handler, which writes to standard error.
func (b *bridge) onAsyncError(_ *nats.Conn, sub *nats.Subscription, err error) {
	if errors.Is(err, nats.ErrSlowConsumer) {
		b.watchBacklog(sub)
	} else if b.ctx.Err() == nil {
		b.log.Warn("nats: error on an internal connection", "error", err)
	}
}

// watchBacklog starts a goroutine that throttles the publishers of a subscription and counts its dropped
// messages, until the subscription has caught up.
func (b *bridge) watchBacklog(sub *nats.Subscription) {
	if sub == nil || !b.backlogs.begin(sub) {
		return
	}

	b.start(func() {
		for b.ctx.Err() == nil {
			messages, size, _ := sub.Pending() // negative once sub is closed
			if b.systemConn != nil && (messages > backlogMessages || size > backlogBytes) {
				_ = b.systemConn.Publish(pauseSubject, []byte(sub.Subject)) // fails only if the connection is closed
			}
			if n := b.backlogs.takeDrops(sub, messages <= 0); n > 0 {
				b.metrics.drop(droppedBacklog, sub.Subject, n, nats.ErrSlowConsumer)
			}
			if messages <= 0 {
				return
			}
			sleep.For(b.ctx, backlogPoll)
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
		t.watched, t.counted = map[*nats.Subscription]bool{}, map[*nats.Subscription]int{}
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

// throttle delays the input of clients that publish to a paused subject. It searches the input and does
// not parse it, so it costs nothing while there is no pause. A payload that looks like such a publish
// delays its sender too.
type throttle struct {
	mu     sync.Mutex // serializes updates of pauses
	pauses atomic.Pointer[[]subjectPause]
}

type subjectPause struct {
	operation []byte // the text that identifies a PUB or HPUB to the subject
	until     time.Time
}

// pause throttles the publishers of subject for the duration d. The subject may contain wildcards.
func (t *throttle) pause(subject string, d time.Duration) {
	literal, _, hasWildcard := strings.Cut(strings.ReplaceAll(subject, ">", "*"), "*")
	if !hasWildcard {
		literal += " "
	}
	t.update(subjectPause{[]byte("PUB " + literal), time.Now().Add(d)})
}

// update adds pauses and removes those that have ended.
func (t *throttle) update(pauses ...subjectPause) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if prev := t.pauses.Load(); prev != nil {
		pauses = append(pauses, *prev...)
	}

	now := time.Now()
	if pauses = slices.DeleteFunc(pauses, func(p subjectPause) bool { return !p.until.After(now) }); len(pauses) > 0 {
		t.pauses.Store(&pauses)
	} else {
		t.pauses.Store(nil)
	}
}

// delayOf returns how long the current pauses delay input.
func (t *throttle) delayOf(input []byte) time.Duration {
	pauses := t.pauses.Load()
	if pauses == nil {
		return 0
	}

	for _, p := range *pauses { // the newest first
		remaining := time.Until(p.until)
		if remaining <= 0 {
			t.update()
			break
		}
		if bytes.Contains(input, p.operation) {
			return remaining
		}
	}
	return 0
}

// throttleInput blocks until a client's input may be passed to the server, or its connection is closed.
func (l *listener) throttleInput(input []byte, closed <-chan struct{}) {
	for delay := l.throttle.delayOf(input); delay > 0; delay = l.throttle.delayOf(input) {
		l.metrics.throttled.Add(delay.Seconds())
		if !sleep.Unless(closed, delay) {
			return
		}
	}
}
