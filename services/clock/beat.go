package clock

import (
	"sync"
	"time"
)

// An idle node spends most of its processor time on waking up. So tickers whose period is a multiple
// of a beat tick on whole beats of the wall clock, and share their wake-ups.
var beats = []time.Duration{100 * time.Millisecond, 50 * time.Millisecond}

// UntilBeat gives the time until the next tenth of a second, when the node wakes up anyway.
func UntilBeat() time.Duration { return untilBeat(time.Now(), 100*time.Millisecond) }

func untilBeat(now time.Time, beat time.Duration) time.Duration {
	return (beat - time.Duration(now.Nanosecond())%beat) % beat
}

// beatTicker is a ticker whose first tick is put off to the next beat.
type beatTicker struct {
	c      chan time.Time
	period time.Duration

	mu    sync.Mutex
	next  time.Time   // monotonic, so a step of the wall clock changes nothing
	timer *time.Timer // nil when stopped
}

func newBeatTicker(period, beat time.Duration) *beatTicker {
	now := time.Now()
	t := &beatTicker{c: make(chan time.Time, 1), period: period, next: now.Add(untilBeat(now, beat)).Add(period)}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(time.Until(t.next), t.tick)
	return t
}

func (t *beatTicker) tick() {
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

func (t *beatTicker) C() <-chan time.Time { return t.c }

func (t *beatTicker) Stop() {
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
