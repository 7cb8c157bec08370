package clock

import (
	"sync"
	"time"
)

// alignments are the wall-clock intervals to which tickers are aligned if their period is a multiple of
// one. Aligned tickers share their wake-ups, on which an idle node spends most of its CPU time.
var alignments = []time.Duration{100 * time.Millisecond, 50 * time.Millisecond}

// UntilBeat returns the time until the next whole tenth of a second, when aligned tickers wake the node anyway.
func UntilBeat() time.Duration { return untilAligned(time.Now(), 100*time.Millisecond) }

func untilAligned(now time.Time, alignment time.Duration) time.Duration {
	return (alignment - time.Duration(now.Nanosecond())%alignment) % alignment
}

// alignedTicker is a Ticker that delays its first tick so that all ticks fall on multiples of an alignment.
type alignedTicker struct {
	c      chan time.Time
	period time.Duration

	mu    sync.Mutex
	next  time.Time   // monotonic, so a step of the wall clock changes nothing
	timer *time.Timer // nil when stopped
}

func newAlignedTicker(period, alignment time.Duration) *alignedTicker {
	now := time.Now()
	t := &alignedTicker{c: make(chan time.Time, 1), period: period, next: now.Add(untilAligned(now, alignment)).Add(period)}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(time.Until(t.next), t.tick)
	return t
}

func (t *alignedTicker) tick() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer == nil {
		return
	}

	now := time.Now()
	select {
	case t.c <- now:
	default:
	}

	missed := now.Sub(t.next) / t.period
	t.next = t.next.Add((missed + 1) * t.period)
	t.timer.Reset(time.Until(t.next))
}

func (t *alignedTicker) C() <-chan time.Time { return t.c }

func (t *alignedTicker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}

	select {
	case <-t.c: // as in package time, no tick is received after Stop
	default:
	}
}
