package history

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

// Leases records the grants, keep-alives, revocations and observations of leases. It checks that a lease
//
//   - lasts, unless it is revoked, for its TTL from when the last acknowledged grant or keep-alive was sent,
//   - does not reappear after it has ended,
//   - never reports more remaining time than its TTL, or less than it is certain to have,
//   - expires on time, within the slack that is passed to Check.
type Leases struct {
	// Grain is the resolution of the server's clock, by which a reported remaining time may be too low.
	// Set it before use.
	Grain time.Duration

	start      time.Time
	mu         sync.Mutex
	violations []string
	leases     map[uint64]*leaseState
}

// leaseState is what is known about one lease. Times are relative to the start of the history.
type leaseState struct {
	ttl         time.Duration
	earliestEnd time.Duration // the lease must not expire earlier
	latestEnd   time.Duration // without faults, the lease has expired by then
	revoking    bool          // a revocation was sent
	endedAt     time.Duration // when the end was first observed, or 0
	evidence    string        // how the end was observed
	polled      bool          // the lease may have ended long before endedAt
}

// NewLeases returns an empty history.
func NewLeases() *Leases { return &Leases{start: time.Now(), leases: map[uint64]*leaseState{}} }

func (h *Leases) now() time.Duration { return time.Since(h.start) }

func (h *Leases) fail(id uint64, format string, args ...any) {
	h.violations = append(h.violations, fmt.Sprintf("lease %d: ", id)+fmt.Sprintf(format, args...))
}

// LeaseOp is a grant, keep-alive or read in flight. Call at most one of its methods, and none if the
// request was rejected.
type LeaseOp struct {
	h           *Leases
	sentAt      time.Duration
	earliestEnd time.Duration // for Look: the lease's earliestEnd when the read began
}

// Begin begins a grant or keep-alive.
func (h *Leases) Begin() *LeaseOp { return &LeaseOp{h: h, sentAt: h.now()} }

// Look begins a linearizable read of a lease's remaining time.
func (h *Leases) Look(id uint64) *LeaseOp {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := &LeaseOp{h: h, sentAt: h.now()}
	if l := h.leases[id]; l != nil {
		o.earliestEnd = l.earliestEnd
	}
	return o
}

// Granted ends a grant.
func (o *LeaseOp) Granted(id uint64, ttl time.Duration) {
	h := o.h
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.leases[id] != nil {
		h.fail(id, "granted twice")
		return
	}
	h.leases[id] = &leaseState{ttl: ttl, earliestEnd: o.sentAt + ttl, latestEnd: h.now() + ttl}
}

// Kept ends a keep-alive that was acknowledged.
func (o *LeaseOp) Kept(id uint64) {
	o.recordAlive(id, "kept alive", func(l *leaseState) {
		l.earliestEnd = max(l.earliestEnd, o.sentAt+l.ttl)
		l.latestEnd = max(l.latestEnd, o.h.now()+l.ttl)
		if l.endedAt != 0 && !l.revoking && l.endedAt < l.earliestEnd {
			o.h.fail(id, "%s at %s, after a keep-alive of %s that was acknowledged", l.evidence, l.endedAt, o.sentAt)
		}
	})
}

// Maybe ends a keep-alive with an unknown outcome, which may have extended the lease.
func (o *LeaseOp) Maybe(id uint64) {
	h := o.h
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.leases[id]; l != nil {
		l.latestEnd = max(l.latestEnd, h.now()+l.ttl)
	}
}

// Remaining ends a Look that found the lease.
func (o *LeaseOp) Remaining(id uint64, remaining time.Duration) {
	o.recordAlive(id, "seen alive", func(l *leaseState) {
		if remaining > l.ttl {
			o.h.fail(id, "%s left of a TTL of %s", remaining, l.ttl)
		}
		// The server read the value earlier, so it cannot be less than the time that certainly remains now.
		if now := o.h.now(); now+remaining+o.h.Grain < o.earliestEnd {
			o.h.fail(id, "%s left at %s, and by its keep-alives it runs until %s at least", remaining, now, o.earliestEnd)
		}
	})
}

// recordAlive records that the lease existed at some time between the request and the response. Unless
// that is a violation, it calls then under the lock.
func (o *LeaseOp) recordAlive(id uint64, evidence string, then func(l *leaseState)) {
	h := o.h
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.leases[id]
	if l == nil {
		h.fail(id, "%s, and never granted", evidence)
		return
	}
	if l.endedAt != 0 && l.endedAt < o.sentAt {
		h.fail(id, "%s by what began at %s, and %s at %s", evidence, o.sentAt, l.evidence, l.endedAt)
		return
	}
	then(l)
}

// Revoking records that a revocation is about to be sent. The lease may end from now on.
func (h *Leases) Revoking(id uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.leases[id]; l != nil {
		l.revoking = true
	}
}

// Gone records that a watcher has just seen the lease, or a key attached to it, disappear. evidence
// describes the observation for failure messages. If Gone is called repeatedly, the first call sets the
// time of the end.
func (h *Leases) Gone(id uint64, evidence string) { h.recordEnd(id, evidence, true /* watched */) }

// Found is Gone for an observer that polls. The lease may have ended long ago, so it is not checked for late expiry.
func (h *Leases) Found(id uint64, evidence string) { h.recordEnd(id, evidence, false /* watched */) }

func (h *Leases) recordEnd(id uint64, evidence string, watched bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.leases[id]
	if l == nil {
		return
	}
	now := h.now()
	if !l.revoking && now < l.earliestEnd {
		h.fail(id, "%s at %s, %s early: by its keep-alives it runs until %s at least", evidence, now, l.earliestEnd-now, l.earliestEnd)
	}
	if l.endedAt == 0 {
		l.endedAt, l.evidence, l.polled = now, evidence, !watched
	}
}

// TTLOf returns the TTL of a lease, or 0 if the lease is unknown.
func (h *Leases) TTLOf(id uint64) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.leases[id]; l != nil {
		return l.ttl
	}
	return 0
}

// Open returns the leases whose end has not been observed.
func (h *Leases) Open() (ids []uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, l := range h.leases {
		if l.endedAt == 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// Len returns the number of leases.
func (h *Leases) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.leases)
}

// allViolations returns the recorded violations, plus one for each lease that was more than slack overdue.
func (h *Leases) allViolations(slack time.Duration) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := append([]string(nil), h.violations...)
	now := h.now()
	for id, l := range h.leases {
		end := l.endedAt
		if end == 0 {
			end = now
		}
		if !l.polled && end > l.latestEnd+slack {
			out = append(out, fmt.Sprintf("lease %d: there until %s, %s after the end of its time", id, end, end-l.latestEnd))
		}
	}
	return out
}

// Check fails the test for each violation. slack is how late a lease may expire. It should cover the time
// without a leader and the delays of a slow machine.
func (h *Leases) Check(tb testing.TB, slack time.Duration) {
	tb.Helper()
	for _, v := range h.allViolations(slack) {
		tb.Error(v)
	}
}
