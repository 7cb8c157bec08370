package leader

import (
	"context"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/clock"
	"nekoq/services/watch"
)

// waiter holds the subscriptions and the ticker of a running Loop.
type waiter struct {
	loop      *Loop
	followers []*watch.Follower // one for each of loop.Subscriptions
	pending   Signal            // a follower may have events
	changed   <-chan struct{}   // the latest result of loop.Changed
	interval  time.Duration
	ticker    clock.Ticker // nil without an interval
}

func newWaiter(l *Loop) *waiter {
	w := &waiter{loop: l}
	if len(l.Subscriptions) > 0 {
		w.pending = NewSignal()
	}
	for _, s := range l.Subscriptions {
		f := watch.FollowNotify(l.Events, watch.Filter{Topic: s.Topic}, max(s.Buffer, 1), w.pending.Notify)
		w.followers = append(w.followers, f)
	}
	if l.Changed != nil {
		w.changed = l.Changed()
	}
	return w
}

func (w *waiter) close() {
	w.setInterval(0)
	for _, f := range w.followers {
		f.Close()
	}
}

// setInterval replaces the ticker if its period differs from d.
func (w *waiter) setInterval(d time.Duration) {
	if d == w.interval {
		return
	}
	if w.ticker != nil {
		w.ticker.Stop()
	}

	w.interval, w.ticker = d, nil
	if d > 0 {
		w.ticker = w.loop.Clock.NewTicker(d)
	}
}

// wait blocks until the next step is due or ctx ends. It reports the tick, timeout or signal that it consumed.
func (w *waiter) wait(ctx context.Context, next Next) (wakeup Wakeup) {
	switch next.mode {
	case modeAgain:
		return Wakeup{}
	case modeSleep:
		return Wakeup{Timer: sleep.On(ctx, w.loop.Clock, next.delay)}
	}

	var tick, timeout <-chan time.Time
	if w.ticker != nil {
		tick = w.ticker.C()
	}
	if next.delay > 0 {
		timer := w.loop.Clock.NewTimer(next.delay)
		defer timer.Stop()
		timeout = timer.C()
	}

	select {
	case <-tick:
		wakeup.Timer = true
	case <-timeout:
		wakeup.Timer = true
	case <-w.loop.Signal:
		wakeup.Signal = true
	case <-w.pending:
	case <-w.changed:
	case <-ctx.Done():
	}
	return wakeup
}

// collect adds every pending change to wakeup, so that one step serves them all. It fails if the
// event source is closed.
func (w *waiter) collect(wakeup Wakeup) (Wakeup, error) {
	wakeup.Signal = tryReceive(w.loop.Signal) || wakeup.Signal

	// Get the new channel before checking the old one, or a change between the two would go unreported.
	if w.loop.Changed != nil {
		previous := w.changed
		w.changed = w.loop.Changed()
		wakeup.Changed = tryReceive(previous)
	}

	// The hub notifies only when an event enters an empty buffer, so each buffer must be drained.
	tryReceive(w.pending)
	for i, f := range w.followers {
		found, err := drain(f, w.loop.Subscriptions[i].Handle)
		if err != nil {
			return Wakeup{}, err
		}
		wakeup.Event = wakeup.Event || found
	}
	return wakeup, nil
}

// drain passes the pending events of f to handle, and reports whether any had arrived or were missed.
func drain(f *watch.Follower, handle func([]watch.Event, bool)) (found bool, err error) {
	for {
		events, missed, err := f.Poll()
		if err != nil || (len(events) == 0 && !missed) {
			return found, err
		}

		found = true
		if handle != nil {
			handle(events, missed)
		}
	}
}

func tryReceive(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
