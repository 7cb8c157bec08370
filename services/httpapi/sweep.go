package httpapi

import (
	"net/http"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/services/internal/link"
)

// sweeper cancels requests that have timed out or whose client has disconnected, and interrupts body
// reads that take too long. A timer and a context for each request that waits for the Raft log would cost
// as much as everything else in this package. All requests therefore share one timer, which runs only
// while a request is registered.
//
// Deadlines are accurate to link.SweepGrain. Disconnects are detected by polling, at an interval that
// grows from minSweepInterval to maxSweepInterval while no new request is registered.
type sweeper struct {
	mu         sync.Mutex
	timer      link.Sweeper
	requests   map[*request]*request
	idleSweeps int // sweeps since the last new request
}

const (
	minSweepInterval = 25 * time.Millisecond
	maxSweepInterval = 400 * time.Millisecond
)

// sweepState is the part of a request that is guarded by sweeper.mu.
type sweepState struct {
	finished     bool  // the handler has returned
	bodyDeadline int64 // on the link.Nano clock; 0 while the body is not being read
	bodyTimedOut bool  // the sweeper has interrupted the reading of the connection
}

// watch registers r, or reschedules the timer after one of its deadlines has changed.
func (s *sweeper) watch(r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.finished { // called by a goroutine that outlived the handler
		return
	}
	if s.requests == nil {
		s.requests, s.timer.Run = map[*request]*request{}, s.sweep
	}
	if _, known := s.requests[r]; !known {
		s.requests[r], s.idleSweeps = r, 0
	}
	if due := r.nextDeadline(); due != 0 {
		s.timer.Schedule(due)
	}
	s.timer.Schedule(link.Nano() + int64(backoff.Delay(minSweepInterval, maxSweepInterval, s.idleSweeps)))
}

// remove unregisters r permanently. It must be called before the handler returns, after which the
// response writer may be reused.
func (s *sweeper) remove(r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.finished = true
	delete(s.requests, r)
}

// setBodyDeadline sets the deadline for reading the body of r, on the link.Nano clock. Zero clears it.
func (s *sweeper) setBodyDeadline(r *request, deadline int64) {
	s.mu.Lock()
	r.bodyDeadline = deadline
	s.mu.Unlock()
	if deadline != 0 {
		s.watch(r)
	}
}

// endBody clears the deadline for reading the body of r, and reports whether the sweeper has already acted on it.
func (s *sweeper) endBody(r *request) (timedOut bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.bodyDeadline = 0
	return r.bodyTimedOut
}

// nextDeadline returns when the sweeper must next act on r, on the link.Nano clock: 0 for never, and a
// time in the past if the client has disconnected. The caller holds sweeper.mu.
func (r *request) nextDeadline() int64 {
	if r.Context.Err() != nil {
		return r.bodyDeadline
	}
	if r.parent.Err() != nil {
		return -1 << 62
	}
	if at := r.deadline.Load(); at != 0 && (r.bodyDeadline == 0 || at < r.bodyDeadline) {
		return at
	}
	return r.bodyDeadline
}

// sweep handles all requests that are due, and schedules the next sweep.
func (s *sweeper) sweep() {
	var expired []*request
	s.mu.Lock()
	link.Expire(&s.timer, s.requests, (*request).nextDeadline, func(r, _ *request) {
		if r.bodyDeadline != 0 && r.bodyDeadline <= link.Nano() {
			r.bodyDeadline = 0
			r.bodyTimedOut = true
			_ = http.NewResponseController(r.body.w).SetReadDeadline(time.Now()) // interrupts the blocked Read
		}
		expired = append(expired, r)
	})
	if len(s.requests) > 0 {
		s.timer.Schedule(link.Nano() + int64(backoff.Delay(minSweepInterval, maxSweepInterval, s.idleSweeps)))
		s.idleSweeps++
	}
	s.mu.Unlock()

	for _, r := range expired {
		_ = r.Err() // ends the context if it has timed out or lost its client
	}
}
