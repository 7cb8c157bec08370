// Package fakeclock implements a clock.Clock that a test advances manually.
//
// Like a machine, it has a monotonic clock and a wall clock. Advance moves both, and fires timers. Step
// moves only the wall clock, which affects Now but not timers. Timers fire deterministically: by
// deadline, and for equal deadlines in the order in which they were set. Each delivers its own deadline
// as the time.
//
// A Clock is safe for concurrent use. Only tests import it.
package fakeclock

import (
	"context"
	"slices"
	"sync"
	"time"

	"nekoq/services/clock"
)

// Epoch is the default start time of a Clock.
var Epoch = time.Date(2026, time.January, 2, 3, 4, 5, 0, time.UTC)

// Clock is a fake clock.Clock. Create it with New.
type Clock struct {
	mu         sync.Mutex
	origin     time.Time
	elapsed    time.Duration // the sum of all Advance calls; drives timers
	wallOffset time.Duration // the sum of all Step calls
	seq        uint64
	waiters    []*waiter // sorted by (deadline, seq)
	blocked    []blocked
}

var _ clock.Clock = (*Clock)(nil)

// blocked is a BlockUntil call that waits for n waiters.
type blocked struct {
	n    int
	done chan struct{}
}

// New returns a clock that is set to start, or to Epoch if start is zero.
func New(start time.Time) *Clock {
	if start.IsZero() {
		start = Epoch
	}
	return &Clock{origin: start.Round(0)}
}

// Now returns the wall time. It has no monotonic reading, so Step also affects Time.Sub.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now()
}

func (c *Clock) now() time.Time { return c.origin.Add(c.elapsed + c.wallOffset) }

// Elapsed returns the monotonic time, which is the sum of all Advance calls.
func (c *Clock) Elapsed() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.elapsed
}

// Advance moves time forward by d, and fires the timers and tickers that become due. Like a real ticker
// with a slow reader, a ticker drops ticks: it fires at most once per call.
func (c *Clock) Advance(d time.Duration) {
	if d < 0 {
		panic("fakeclock: time does not pass backwards; use Step to set the wall clock back")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	end := c.elapsed + d
	for len(c.waiters) > 0 && c.waiters[0].deadline <= end {
		w := c.waiters[0]
		c.elapsed = w.deadline
		c.remove(w)
		w.fire(c.now())
		if w.period > 0 {
			// Skip the remaining ticks up to end. They would find the channel full, unless the reader won a race.
			w.deadline += (max(end-w.deadline, 0)/w.period + 1) * w.period
			c.insert(w)
		}
	}
	c.elapsed = end
}

// AdvanceToNext advances to the next deadline, and returns by how much. It returns false if no timer or
// ticker is running.
func (c *Clock) AdvanceToNext() (time.Duration, bool) {
	c.mu.Lock()
	if len(c.waiters) == 0 {
		c.mu.Unlock()
		return 0, false
	}
	d := c.waiters[0].deadline - c.elapsed
	c.mu.Unlock()
	c.Advance(d)
	return d, true
}

// Step sets the wall clock forward, or back for a negative d.
func (c *Clock) Step(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wallOffset += d
}

// Waiters returns the number of running timers and tickers.
func (c *Clock) Waiters() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.waiters)
}

// BlockUntil waits until at least n timers and tickers are running, or ctx ends. A test calls it so as
// not to advance before the code under test has set its timers.
func (c *Clock) BlockUntil(ctx context.Context, n int) error {
	c.mu.Lock()
	if len(c.waiters) >= n {
		c.mu.Unlock()
		return nil
	}
	b := blocked{n: n, done: make(chan struct{})}
	c.blocked = append(c.blocked, b)
	c.mu.Unlock()
	select {
	case <-b.done:
		return nil
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocked = slices.DeleteFunc(c.blocked, func(o blocked) bool { return o.done == b.done })
	return ctx.Err()
}

// NewTimer returns a timer that fires when the clock has advanced by d, or immediately if d is not positive.
func (c *Clock) NewTimer(d time.Duration) clock.Timer {
	w := &waiter{clock: c, c: make(chan time.Time, 1)}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.start(w, d)
	return timer{w}
}

// NewTicker returns a ticker that fires whenever the clock has advanced by d, which must be positive.
func (c *Clock) NewTicker(d time.Duration) clock.Ticker {
	if d <= 0 {
		panic("fakeclock: a ticker needs a positive period")
	}
	w := &waiter{clock: c, c: make(chan time.Time, 1), period: d}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.start(w, d)
	return ticker{w}
}

// start schedules w to fire after d. Like insert, remove and waiter.stop, it requires c.mu.
func (c *Clock) start(w *waiter, d time.Duration) {
	if d <= 0 {
		w.fire(c.now())
		return
	}
	w.deadline = c.elapsed + d
	c.insert(w)
}

func (c *Clock) insert(w *waiter) {
	c.seq++
	w.seq, w.running = c.seq, true
	i, _ := slices.BinarySearchFunc(c.waiters, w, func(a, b *waiter) int {
		if a.deadline != b.deadline {
			return int(min(max(a.deadline-b.deadline, -1), 1))
		}
		return -1 // insert after the waiters with the same deadline
	})
	c.waiters = slices.Insert(c.waiters, i, w)
	c.blocked = slices.DeleteFunc(c.blocked, func(b blocked) bool {
		if len(c.waiters) < b.n {
			return false
		}
		close(b.done)
		return true
	})
}

func (c *Clock) remove(w *waiter) {
	w.running = false
	c.waiters = slices.DeleteFunc(c.waiters, func(o *waiter) bool { return o == w })
}

// waiter is the state of a timer or ticker.
type waiter struct {
	clock    *Clock
	c        chan time.Time
	deadline time.Duration // on the scale of Clock.elapsed
	period   time.Duration // 0 for a timer
	seq      uint64
	running  bool
}

func (w *waiter) fire(now time.Time) {
	select {
	case w.c <- now:
	default: // a slow reader drops the tick
	}
}

// stop stops w and discards an unreceived value, as package time does since Go 1.23. It reports whether w
// was running or had such a value.
func (w *waiter) stop() bool {
	wasActive := w.running
	if wasActive {
		w.clock.remove(w)
	}
	select {
	case <-w.c:
		wasActive = true
	default:
	}
	return wasActive
}

type timer struct{ w *waiter }

func (t timer) C() <-chan time.Time { return t.w.c }

func (t timer) Stop() bool {
	t.w.clock.mu.Lock()
	defer t.w.clock.mu.Unlock()
	return t.w.stop()
}

func (t timer) Reset(d time.Duration) bool {
	t.w.clock.mu.Lock()
	defer t.w.clock.mu.Unlock()
	wasActive := t.w.stop()
	t.w.clock.start(t.w, d)
	return wasActive
}

type ticker struct{ w *waiter }

func (t ticker) C() <-chan time.Time { return t.w.c }

func (t ticker) Stop() {
	t.w.clock.mu.Lock()
	defer t.w.clock.mu.Unlock()
	t.w.stop()
}
