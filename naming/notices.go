package naming

import (
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/naming/internal/registry"
)

// follow is who waits for changes of a service. The first change is told at once. While changes
// go on, the pause between two notices doubles up to a second: whoever follows gets few lists,
// and the last one.
type follow struct {
	waiting atomic.Int64
	dirty   atomic.Bool

	mu   sync.Mutex
	wake chan struct{} // closed at the next notice

	// Of the notifier:
	last  time.Time
	pause time.Duration
}

// next gives a channel that is closed at the next notice. It comes before the look at the
// answer, so that no change falls between the two.
func (f *follow) next() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.wake == nil {
		f.wake = make(chan struct{})
	}
	return f.wake
}

func (f *follow) ring() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.wake != nil {
		close(f.wake)
		f.wake = nil
	}
}

// notices are the services whose followers have to be told.
type notices struct {
	mu   sync.Mutex
	list []*follow
	kick chan struct{}
}

func (x *notices) init() { x.kick = make(chan struct{}, 1) }

func (x *notices) add(f *follow) {
	if f.waiting.Load() == 0 || f.dirty.Swap(true) {
		return
	}
	x.mu.Lock()
	x.list = append(x.list, f)
	x.mu.Unlock()
	select {
	case x.kick <- struct{}{}:
	default:
	}
}

func (x *notices) take() []*follow {
	x.mu.Lock()
	defer x.mu.Unlock()
	out := x.list
	x.list = nil
	return out
}

// changed hears from the registry of each change that queries can see.
func (s *Service) changed(n *registry.Name) {
	s.changes.Add(1)
	s.notices.add(&answersOf(n).follow)
	s.notices.add(&s.list.follow)
}

const (
	// settle is how long a notice waits for what comes with it, such as the rest of a batch.
	settle = 2 * time.Millisecond
	// longestPause is the most time between two notices.
	longestPause = time.Second
)

// notify tells followers of changes, each service not more often than it may.
func (s *Service) notify() {
	timer := s.clock.NewTimer(time.Hour)
	defer timer.Stop()
	var due []*follow
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.notices.kick:
		case <-timer.C():
		}

		due = append(due, s.notices.take()...)
		now := s.clock.Now()
		wait := time.Hour
		left := due[:0]
		for _, f := range due {
			if in := f.in(now, s.cfg.Load().NotifyInterval); in > 0 {
				wait = min(wait, in)
				left = append(left, f)
				continue
			}
			f.last = now
			f.dirty.Store(false) // what changes from here on is told anew
			f.ring()
		}
		clear(due[len(left):])
		due = left
		timer.Reset(wait)
	}
}

// in gives how long until followers may be told.
func (f *follow) in(now time.Time, shortest time.Duration) time.Duration {
	if f.last.IsZero() || now.Sub(f.last) > 2*longestPause {
		f.last, f.pause = now.Add(settle-shortest), shortest // quiet until now
		return settle
	}
	if left := f.last.Add(f.pause).Sub(now); left > 0 {
		return left
	}
	f.pause = backoff.Delay(f.pause, longestPause, 1)
	return 0
}
