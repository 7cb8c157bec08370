// Package heartbeat is a failure detector with a fixed timeout. A leader keeps heartbeats in it, in
// memory, and writes only its conclusions to the log.
//
// A Tracker is safe for concurrent use and starts no goroutine. Any service may import the package.
package heartbeat

import (
	"maps"
	"sync"
	"time"

	"nekoq/services/clock"
)

// CheckInterval returns how often to check senders whose heartbeats are the given interval apart.
func CheckInterval(interval time.Duration) time.Duration { return min(time.Second, interval/2) }

// Tracker finds the senders that have been silent for longer than a timeout.
type Tracker[K comparable] struct {
	clock           clock.Clock
	timeout, maxGap time.Duration

	mu       sync.Mutex
	senders  map[K]sender
	checked  time.Time // the last call of Expired
	graceEnd time.Time // no sender expires until then
}

type sender struct {
	last     time.Time // zero before the first heartbeat
	deadline time.Time
}

// NewTracker returns a tracker without senders. See Expired for maxGap.
func NewTracker[K comparable](c clock.Clock, timeout, maxGap time.Duration) *Tracker[K] {
	return &Tracker[K]{clock: c, timeout: timeout, maxGap: maxGap, senders: map[K]sender{}, checked: c.Now()}
}

// Record notes a heartbeat of each of the senders.
func (t *Tracker[K]) Record(keys ...K) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.clock.Now()
	for _, key := range keys {
		t.senders[key] = sender{last: now, deadline: now.Add(t.timeout)}
	}
}

// Expect starts the timeout of a sender without a heartbeat, such as one inherited from the previous leader.
func (t *Tracker[K]) Expect(key K) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.senders[key] = sender{last: t.senders[key].last, deadline: t.clock.Now().Add(t.timeout)}
}

// Retain forgets the senders for which keep returns false.
func (t *Tracker[K]) Retain(keep func(K) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.senders, func(key K, _ sender) bool { return !keep(key) })
}

// Last returns the time of the last heartbeat of each sender that has sent one.
func (t *Tracker[K]) Last() map[K]time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()

	last := make(map[K]time.Time, len(t.senders))
	for key, s := range t.senders {
		if !s.last.IsZero() {
			last[key] = s.last
		}
	}
	return last
}

// Grace keeps all senders from expiring for at least d.
func (t *Tracker[K]) Grace(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.extendGrace(t.clock.Now().Add(d))
}

func (t *Tracker[K]) extendGrace(end time.Time) {
	if end.After(t.graceEnd) {
		t.graceEnd = end
	}
}

// Expired returns the senders whose timeout has passed, in no order. It returns them again until they
// send a heartbeat or are forgotten.
//
// Call it regularly. A gap of more than maxGap between two calls is taken to mean that this process
// was suspended and could receive nothing, so every sender gets a full timeout again.
func (t *Tracker[K]) Expired() (keys []K) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.clock.Now()
	if now.Sub(t.checked) > t.maxGap {
		t.extendGrace(now.Add(t.timeout))
	}
	t.checked = now
	if !now.After(t.graceEnd) {
		return nil
	}

	for key, s := range t.senders {
		if now.After(s.deadline) {
			keys = append(keys, key)
		}
	}
	return keys
}
