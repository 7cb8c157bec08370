package naming

import (
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/leader"
	"nekoq/internal/wake"
	"nekoq/naming/internal/registry"
)

// notifier wakes the watchers of a service or of the service list. The first change is signalled almost
// at once. While changes continue, the pause between notifications doubles up to a second, so watchers
// get few lists but always the final one.
type notifier struct {
	wake.Broadcast
	watchers atomic.Int64
	queued   atomic.Bool

	// Only notifyLoop uses these fields.
	lastNotified time.Time
	pause        time.Duration
}

// notifyQueue passes the notifiers with pending changes to notifyLoop.
type notifyQueue struct {
	mu    sync.Mutex
	list  []*notifier
	added leader.Signal
}

func (q *notifyQueue) add(n *notifier) {
	if n.watchers.Load() == 0 || n.queued.Swap(true) {
		return
	}
	q.mu.Lock()
	q.list = append(q.list, n)
	q.mu.Unlock()
	q.added.Notify()
}

func (q *notifyQueue) drain() []*notifier {
	q.mu.Lock()
	defer q.mu.Unlock()
	out := q.list
	q.list = nil
	return out
}

// onRegistryChange is called, with the registry's lock held, for each change that queries can see.
func (s *Service) onRegistryChange(n *registry.Name) {
	s.changes.Add(1)
	s.notifyQueue.add(&cacheOf(n).notifier)
	s.notifyQueue.add(&s.list.notifier)
}

const (
	// notifyDelay delays the first notification so that it covers related changes, such as the rest of a batch.
	notifyDelay = 2 * time.Millisecond
	// maxNotifyPause is the longest pause between notifications while changes continue.
	maxNotifyPause = time.Second
)

// notifyLoop wakes the watchers of each queued notifier as soon as its pause has elapsed.
func (s *Service) notifyLoop() {
	timer := s.clock.NewTimer(time.Hour)
	defer timer.Stop()
	var pending []*notifier
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.notifyQueue.added:
		case <-timer.C():
		}

		pending = append(pending, s.notifyQueue.drain()...)
		now := s.clock.Now()
		wait := time.Hour
		remaining := pending[:0]
		for _, n := range pending {
			if delay := n.nextDelay(now, s.cfg.Load().NotifyInterval); delay > 0 {
				wait = min(wait, delay)
				remaining = append(remaining, n)
				continue
			}
			n.lastNotified = now
			n.queued.Store(false) // a later change queues the notifier again
			n.Notify()
		}
		clear(pending[len(remaining):])
		pending = remaining
		timer.Reset(wait)
	}
}

// nextDelay returns the time until the watchers may be notified. When it returns 0, it also doubles the next pause.
func (n *notifier) nextDelay(now time.Time, minPause time.Duration) time.Duration {
	if n.lastNotified.IsZero() || now.Sub(n.lastNotified) > 2*maxNotifyPause {
		n.lastNotified, n.pause = now.Add(notifyDelay-minPause), minPause // first change after a quiet period
		return notifyDelay
	}
	if remaining := n.lastNotified.Add(n.pause).Sub(now); remaining > 0 {
		return remaining
	}
	n.pause = backoff.Delay(n.pause, maxNotifyPause, 1)
	return 0
}
