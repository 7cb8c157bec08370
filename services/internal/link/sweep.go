package link

import "time"

// Epoch is the time at which Nano is zero.
var Epoch = time.Now()

// Nano returns the monotonic nanoseconds since Epoch. It is unaffected by steps of the wall clock, and
// costs half as much as time.Now.
func Nano() int64 { return int64(time.Since(Epoch)) }

// SweepGrain is how late a deadline may fire, so that nearby deadlines share one sweep.
const SweepGrain = 2 * time.Millisecond

// Sweeper enforces all deadlines of a connection with one timer. It calls Run at most SweepGrain after
// the earliest noted deadline, and resets the timer only for a new earliest deadline. It is guarded by
// its owner's mutex, but Run is called without that mutex.
type Sweeper struct {
	Run       func()
	timer     *time.Timer
	nextSweep int64 // Nano() of the next firing, 0 for none
}

// Schedule ensures that a sweep is scheduled in time for deadline, a Nano reading.
func (s *Sweeper) Schedule(deadline int64) {
	if s.nextSweep != 0 && s.nextSweep <= deadline+int64(SweepGrain) {
		return
	}
	s.nextSweep = deadline + int64(SweepGrain)/2
	wait := time.Duration(max(s.nextSweep-Nano(), 0))
	if s.timer == nil {
		s.timer = time.AfterFunc(wait, s.Run)
		return
	}
	s.timer.Reset(wait)
}

// Armed reports whether a sweep is scheduled.
func (s *Sweeper) Armed() bool { return s.nextSweep != 0 }

// Stop stops the timer.
func (s *Sweeper) Stop() {
	if s.timer != nil {
		s.timer.Stop()
	}
}

// Expire performs a sweep, and is called from s.Run, or earlier, with the owner's mutex held. It calls onExpired for
// each item whose deadline (a Nano reading, 0 for none) has passed, and schedules the next sweep.
// onExpired may delete from items or change the item's deadline.
func Expire[K comparable, T any](s *Sweeper, items map[K]T, deadline func(T) int64, onExpired func(K, T)) {
	s.nextSweep = 0
	now, next := Nano(), int64(0)
	for k, t := range items {
		at := deadline(t)
		if at != 0 && at <= now {
			onExpired(k, t)
			if _, present := items[k]; !present {
				continue // another goroutine may own the item by now
			}
			at = deadline(t)
		}
		if at > now && (next == 0 || at < next) {
			next = at
		}
	}
	if next != 0 {
		s.Schedule(next)
	} else {
		s.Stop() // the sweep may have come before its timer
	}
}
