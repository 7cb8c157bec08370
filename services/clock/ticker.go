package clock

import (
	"sync"
	"time"
)

// An idle node spends most of its CPU time on waking up, however little it does then. So periodic work is
// aligned to the wall clock: the loops of a node share their wake-ups, and so do the calls between nodes.

// beat is the interval at which a node of a cluster wakes up anyway, for Raft's heartbeats.
const beat = 100 * time.Millisecond

// alignments are the intervals of the wall clock to which periodic work is aligned, from the longest down.
var alignments = []time.Duration{time.Second, 500 * time.Millisecond, 200 * time.Millisecond, beat, beat / 2}

// UntilBeat returns the time until the next whole tenth of a second, when aligned tickers wake the node anyway.
func UntilBeat() time.Duration { return untilAligned(time.Now(), beat) }

// UntilTick returns how long a loop with the given period should pause at now, so that it shares the wake-up
// of other loops. The result is positive, and at most period.
func UntilTick(now time.Time, period time.Duration) time.Duration {
	for _, alignment := range alignments {
		if period >= alignment {
			return period - sinceAligned(now.Add(period), alignment)
		}
	}
	return period
}

func sinceAligned(now time.Time, alignment time.Duration) time.Duration {
	return time.Duration(now.Nanosecond()) % alignment
}

func untilAligned(now time.Time, alignment time.Duration) time.Duration {
	return (alignment - sinceAligned(now, alignment)) % alignment
}

// alignedTicker is a Ticker whose ticks fall on multiples of an alignment. To get there, it delays each of
// its first ticks by at most one beat.
type alignedTicker struct {
	c      chan time.Time
	period time.Duration

	mu    sync.Mutex
	next  time.Time     // monotonic, so a step of the wall clock changes nothing
	ahead time.Duration // by how much the ticks must still be delayed
	timer *time.Timer   // nil when stopped
}

func newAlignedTicker(period, alignment time.Duration) *alignedTicker {
	now := time.Now()
	start := now.Add(untilAligned(now, min(alignment, beat)))
	t := &alignedTicker{c: make(chan time.Time, 1), period: period, next: start.Add(period), ahead: untilAligned(start, alignment)}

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
	delay := min(t.ahead, beat)
	t.ahead -= delay
	t.next = t.next.Add((missed+1)*t.period + delay)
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
