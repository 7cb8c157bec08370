package httpapi

import (
	"net/http"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/services/internal/link"
)

// sweep ends the requests whose time is over or whose client is gone, and the reading
// of bodies that do not come. A timer and a context of its own for each request that
// waits for the log cost as much as all else that this package does for it, so all
// share one timer, which runs only while there is something to look after.
//
// Deadlines pass on time, give or take link.SweepGrain. That a client is gone is seen with
// the next look: after soonest at first, and up to latest when nothing new has come for long.
type sweep struct {
	mu       sync.Mutex
	timer    link.Sweeper
	requests map[*request]*request
	looks    int // since the last new request
}

const (
	soonest = 25 * time.Millisecond
	latest  = 400 * time.Millisecond
)

// swept is what the sweep knows of a request, under its mutex.
type swept struct {
	over   bool  // the handler is through
	bodyBy int64 // until then the body has to be in, of link.Nano; 0 when nobody reads it
}

// watch looks after a request from now on, and reads the time again that it has.
func (s *sweep) watch(r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.over { // a goroutine of the handler goes on
		return
	}
	if s.requests == nil {
		s.requests, s.timer.Run = map[*request]*request{}, s.look
	}
	if _, known := s.requests[r]; !known {
		s.requests[r], s.looks = r, 0
	}
	if due := r.due(); due != 0 {
		s.timer.Note(due)
	}
	s.timer.Note(link.Nano() + int64(backoff.Delay(soonest, latest, s.looks)))
}

// remove ends it, before the handler's request may be used again.
func (s *sweep) remove(r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.over = true
	delete(s.requests, r)
}

// limitBody gives the body of a request until by, of link.Nano; 0 ends it.
func (s *sweep) limitBody(r *request, by int64) {
	s.mu.Lock()
	r.bodyBy = by
	s.mu.Unlock()
	if by != 0 {
		s.watch(r)
	}
}

// due is when something of r is over, of link.Nano: 0 for never, and the past when its
// client has left. The sweep's mutex is held.
func (r *request) due() int64 {
	if r.Context.Err() != nil {
		return r.bodyBy
	}
	if r.parent.Err() != nil {
		return -1 << 62
	}
	if at := r.deadline.Load(); at != 0 && (r.bodyBy == 0 || at < r.bodyBy) {
		return at
	}
	return r.bodyBy
}

// look goes through all of them.
func (s *sweep) look() {
	var due []*request
	s.mu.Lock()
	link.Expire(&s.timer, s.requests, (*request).due, func(r, _ *request) {
		if r.bodyBy != 0 && r.bodyBy <= link.Nano() {
			r.bodyBy = 0
			_ = http.NewResponseController(r.body.w).SetReadDeadline(time.Now()) // ends the Read
		}
		due = append(due, r)
	})
	if len(s.requests) > 0 {
		s.timer.Note(link.Nano() + int64(backoff.Delay(soonest, latest, s.looks)))
		s.looks++
	}
	s.mu.Unlock()

	for _, r := range due {
		_ = r.Err() // ends those that are over, with the reason
	}
}
