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

// NATS has no flow control: a subscription of the bridge buffers what the state machine cannot take yet,
// and drops what exceeds its buffer. So the node that has a backlog tells all nodes, which stop reading
// from the clients that publish to that subject. TCP passes the pressure on to them.

const (
	pauseSubject = "$NEKOQ.PAUSE" // in the system account

	// A backlog begins far below the buffer's 512 Ki messages and 64 MiB, since more is under way.
	backlogMessages = 20_000
	backlogBytes    = 8 << 20

	backlogPoll = 10 * time.Millisecond
	pauseTime   = 3 * backlogPoll // renewed while the backlog lasts
)

// backlogs are the subscriptions that have fallen behind.
type backlogs struct {
	mu      sync.Mutex
	watched map[*nats.Subscription]bool
	counted map[*nats.Subscription]int // drops that are in the metric
}

// onAsyncError replaces the client library's handler, which writes to standard error.
func (b *bridge) onAsyncError(_ *nats.Conn, sub *nats.Subscription, err error) {
	if errors.Is(err, nats.ErrSlowConsumer) {
		b.watchBacklog(sub)
	} else if b.ctx.Err() == nil {
		b.door.log.Warn("nats: error on an internal connection", "error", err)
	}
}

// watchBacklog holds the publishers of a subscription back and counts its drops, until it has caught up.
func (b *bridge) watchBacklog(sub *nats.Subscription) {
	if sub == nil || !b.backlogs.begin(sub) {
		return
	}

	b.start(func() {
		for b.ctx.Err() == nil {
			messages, size, _ := sub.Pending() // negative once it is closed
			if b.calls != nil && (messages > backlogMessages || size > backlogBytes) {
				_ = b.calls.Publish(pauseSubject, []byte(sub.Subject)) // fails only where the connection is gone
			}
			if n := b.backlogs.takeDrops(sub, messages <= 0); n > 0 {
				b.door.metrics.drop(droppedBacklog, sub.Subject, n, nats.ErrSlowConsumer)
			}
			if messages <= 0 {
				return
			}
			sleep.For(b.ctx, backlogPoll)
		}
	})
}

// begin reports false if the subscription is watched already.
func (l *backlogs) begin(sub *nats.Subscription) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watched[sub] {
		return false
	}

	if l.watched == nil {
		l.watched, l.counted = map[*nats.Subscription]bool{}, map[*nats.Subscription]int{}
	}
	maps.DeleteFunc(l.counted, func(sub *nats.Subscription, _ int) bool { return !sub.IsValid() })
	l.watched[sub] = true
	return true
}

// takeDrops returns how many messages were dropped since the last call. With last, the watch ends.
func (l *backlogs) takeDrops(sub *nats.Subscription, last bool) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last {
		delete(l.watched, sub)
	}

	all, err := sub.Dropped()
	if err != nil {
		return 0
	}
	n := all - l.counted[sub]
	l.counted[sub] = all
	return n
}

// throttle delays the input of clients that publish to a paused subject. It searches the input and does
// not parse it, so it costs nothing while there is no pause. A payload that looks like such a publish
// delays its sender too.
type throttle struct {
	mu     sync.Mutex // of writers
	pauses atomic.Pointer[[]paused]
}

type paused struct {
	operation []byte // how a PUB or HPUB of the subject begins
	until     time.Time
}

// pause holds the publishers of a subject back, which may have wildcards.
func (t *throttle) pause(subject string, d time.Duration) {
	literal, _, hasWildcard := strings.Cut(strings.ReplaceAll(subject, ">", "*"), "*")
	if !hasWildcard {
		literal += " "
	}
	t.update(paused{[]byte("PUB " + literal), time.Now().Add(d)})
}

// update adds pauses and removes those that have ended.
func (t *throttle) update(pauses ...paused) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if before := t.pauses.Load(); before != nil {
		pauses = append(pauses, *before...)
	}

	now := time.Now()
	if pauses = slices.DeleteFunc(pauses, func(p paused) bool { return !p.until.After(now) }); len(pauses) > 0 {
		t.pauses.Store(&pauses)
	} else {
		t.pauses.Store(nil)
	}
}

// delayOf returns how long an input has to wait, as far as is known now.
func (t *throttle) delayOf(input []byte) time.Duration {
	pauses := t.pauses.Load()
	if pauses == nil {
		return 0
	}

	for _, p := range *pauses { // the newest first
		left := time.Until(p.until)
		if left <= 0 {
			t.update()
			break
		}
		if bytes.Contains(input, p.operation) {
			return left
		}
	}
	return 0
}

// holdBack returns when a client's input may go on to the server, or its connection is closed.
func (d *Door) holdBack(input []byte, closed <-chan struct{}) {
	for delay := d.throttle.delayOf(input); delay > 0; delay = d.throttle.delayOf(input) {
		d.metrics.throttled.Add(delay.Seconds())
		if !sleep.Unless(closed, delay) {
			return
		}
	}
}
