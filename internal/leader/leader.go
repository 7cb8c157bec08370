// Package leader runs the background loops of services.
//
// A loop repeats one step, which reads the state, acts on it and says when it is next due. This
// package does the waiting in between. It subscribes before each step reads, so a change that a
// step has not seen always causes another step, and changes that arrive together share one.
//
// A service runs its loop in the function that it passes to replica.Leadership.OnLeader. That
// function's context ends with the leadership, and its variables hold the state of one term.
// Run itself does not check who leads, so it also serves a loop that runs on every node.
// Steps and event handlers run on the goroutine that calls Run.
package leader

import (
	"context"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/clock"
	"nekoq/services/watch"
)

// Loop declares what wakes a loop. All fields are optional, except that waiting for time needs a Clock.
type Loop struct {
	Clock clock.Clock

	// Interval is the period of a ticker. A step may change it. Prefer it for frequent polling,
	// because the tickers of a node share their wake-ups and its timers do not.
	Interval time.Duration

	// Events is the source of the Subscriptions.
	Events        watch.Source
	Subscriptions []Subscription

	// Changed returns a channel that is closed at the next change of something that has no
	// events, such as permissions. It is called before each step.
	Changed func() <-chan struct{}

	// Signal lets other goroutines wake the loop.
	Signal Signal

	// First says when the first step runs. The default is at once.
	First Next
}

// Subscription wakes a loop for the events of one topic.
type Subscription struct {
	Topic watch.Topic

	// Handle, if set, receives the pending events before each step. It must not modify them.
	// If missed is true, events were lost to a full buffer or a snapshot.
	Handle func(events []watch.Event, missed bool)

	// Buffer is how many events are kept between two steps. The default of 1 is enough for a loop
	// that does not read them.
	Buffer int
}

// Signal wakes a loop from any goroutine. Its channel has a capacity of 1.
type Signal chan struct{}

// NewSignal returns a Signal for one loop.
func NewSignal() Signal { return make(Signal, 1) }

// Notify requests a step that begins after this call. It never blocks.
func (s Signal) Notify() { wake.Notify(s) }

// Wakeup tells a step what has happened since the previous step began.
type Wakeup struct {
	Event   bool // a subscription received or missed events
	Changed bool // the channel from Loop.Changed was closed
	Signal  bool // Loop.Signal was notified
	Timer   bool // a tick or a timeout ended the wait
}

// Next says when the next step runs. The zero value equals Again().
type Next struct {
	mode  mode
	delay time.Duration
}

type mode uint8

const (
	modeAgain mode = iota
	modeWait
	modeSleep
	modeStop
)

// Again runs the next step at once, because there may be more work.
func Again() Next { return Next{} }

// Wait runs the next step when something wakes the loop.
func Wait() Next { return Next{mode: modeWait} }

// WaitAtMost is like Wait, but runs the next step after d at the latest.
func WaitAtMost(d time.Duration) Next { return after(modeWait, d) }

// Sleep runs the next step after d and no earlier. Use it to retry after an error, so that a
// stream of changes cannot make a failing step spin.
func Sleep(d time.Duration) Next { return after(modeSleep, d) }

// Stop ends the loop.
func Stop() Next { return Next{mode: modeStop} }

func after(m mode, d time.Duration) Next {
	if d <= 0 {
		return Again()
	}
	return Next{mode: m, delay: d}
}

// Run repeats step until ctx ends, the event source closes or step returns Stop.
func (l *Loop) Run(ctx context.Context, step func(Wakeup) Next) {
	w := newWaiter(l)
	defer w.close()

	for next := l.First; next.mode != modeStop; {
		w.setInterval(l.Interval)
		wakeup, err := w.collect(w.wait(ctx, next))
		if err != nil || ctx.Err() != nil {
			return
		}
		if next == Wait() && wakeup == (Wakeup{}) {
			continue // The hub announced events that the previous step had already received.
		}
		next = step(wakeup)
	}
}

// Every calls step at the end of each interval, until ctx ends.
func Every(ctx context.Context, c clock.Clock, interval time.Duration, step func()) {
	loop := Loop{Clock: c, Interval: interval, First: Wait()}
	loop.Run(ctx, func(Wakeup) Next {
		step()
		return Wait()
	})
}
