package httpapi

import (
	"nekoq/internal/latency"
	"nekoq/internal/share"
	"nekoq/services/errs"
)

// shares counts the requests of each user, by the names of limits.HolderOf.
type shares struct {
	active         share.Counter // towards http.max_concurrent_requests
	waiting        share.Counter // towards http.max_waiting
	authenticating share.Counter // see Server.authenticate
}

// ConcurrentRequests returns who uses http.max_concurrent_requests.
func (s *Server) ConcurrentRequests() share.Usage {
	return s.shares.active.Usage(byUser(s.cfg.Load().MaxConcurrentRequests))
}

// WaitingRequests returns who uses http.max_waiting.
func (s *Server) WaitingRequests() share.Usage {
	return s.shares.waiting.Usage(byUser(s.cfg.Load().MaxWaiting))
}

func byUser(limit int64) share.Limit { return share.Limit{Max: limit, Holders: share.User} }

// takeShare counts the request towards its user's part of http.max_concurrent_requests, until releaseShare.
func (r *request) takeShare(holder string) error {
	if isHealthCheck(r.route.Path) {
		return nil
	}

	active, limit := &r.srv.shares.active, r.srv.cfg.Load().MaxConcurrentRequests
	if !active.Acquire(limit, holder, 1) {
		return tooManyConcurrent(active, limit)
	}
	r.holder = holder
	return nil
}

// park counts the request as waiting instead of active. Waiting requests have their own limit. A background task
// counts as neither.
func (r *request) park() error {
	if r.parked || r.holder == "" {
		return nil
	}

	s := r.srv
	if limit := s.cfg.Load().MaxWaiting; !s.shares.waiting.Acquire(limit, r.holder, 1) {
		return tooMany("waiting", "http.max_waiting", s.shares.waiting.Usage(byUser(limit)))
	}
	s.shares.active.Release(r.holder, 1)

	s.waiting.Add(1)
	s.active.Add(-1)
	r.parked = true
	latency.BeginWait(r)
	return nil
}

func (r *request) releaseShare() {
	switch {
	case r.parked:
		r.srv.shares.waiting.Release(r.holder, 1)
	case r.holder != "":
		r.srv.shares.active.Release(r.holder, 1)
	}
}

func tooManyConcurrent(counter *share.Counter, limit int64) error {
	return tooMany("concurrent", "http.max_concurrent_requests", counter.Usage(byUser(limit)))
}

func tooMany(kind, setting string, usage share.Usage) error {
	const help = "retry later, keep fewer requests open, or raise the limit"
	return errs.New(errs.TooManyRequests, "too many %s requests: %s, and the limit is %s = %d; %s", kind, usage, setting, usage.Limit.Max, help).
		With(errs.Detail{Field: setting, Limit: itoa(usage.Limit.Max), Help: help})
}
