package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"nekoq/internal/wake"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
)

// A worker that is cut off gets no cancellation, so it cancels its runs by its own clock.

var (
	errRunTimedOut  = errors.New("the run has timed out")
	errLeaseEnding  = errors.New("the worker could not renew its lease, so the run may pass to another worker")
	errLeaseGivenUp = errs.New(errs.LeaseNotFound, "the worker has given up its lease")
)

// defaultKillGrace is assumed for a server that does not report its setting.
const defaultKillGrace = 10 * time.Second

// safeLeaseTime returns how long runs may continue after a successful report was sent. The rest of the lease is
// for stopping them, and for the fifteenth by which a server may postpone a renewal.
func safeLeaseTime(lease time.Duration) time.Duration { return lease - lease/4 }

// stopTime returns the time between the cancellation of a run and its earliest reassignment, less a margin.
func stopTime(r *api.Registered) time.Duration {
	return min(time.Duration(r.Lease)/6, cmp.Or(time.Duration(r.KillGrace), defaultKillGrace)/2)
}

// StopTime returns how long the handler may take to return once its context is canceled. After that, another
// attempt may be running. It is 5 s with the default settings of the server.
func (r *JobRun) StopTime() time.Duration { return r.session.stopTime }

// withRunTimeout returns a context that ends at the timeout of an assignment.
func withRunTimeout(ctx context.Context, a *api.Assignment) (context.Context, context.CancelFunc) {
	if a.Timeout <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, time.Duration(a.Timeout), errRunTimedOut)
}

// extendLease moves the deadline of the runs after a successful request, which was sent at the given time.
func (s *workSession) extendLease(sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deadline = sent.Add(safeLeaseTime(s.lease))
	s.deadlineTimer.Reset(time.Until(s.deadline))
}

// enforceLease cancels the runs if their deadline has passed. The session then ends, because a server would
// deliver the same attempts again while its lease lasts.
func (s *workSession) enforceLease() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.runs) == 0 || time.Now().Before(s.deadline) {
		return
	}

	if !s.givenUp.Swap(true) {
		s.givenUpAt = time.Now()
	}
	for _, run := range s.runs {
		run.cancel(errLeaseEnding)
	}
	wake.Notify(s.reportNow)
}

// mayStartRuns reports whether the lease is certain to be valid. The caller holds mu.
func (s *workSession) mayStartRuns() bool { return !s.givenUp.Load() && time.Now().Before(s.deadline) }

// isOver reports whether a session ends without leaving, after a report with the given result. A stopping worker
// does not wait for the servers beyond its lease, and a new session does not wait long for handlers that ignore
// their cancellation.
func (s *workSession) isOver(reportErr error, stopping bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reportErr != nil {
		return stopping && !time.Now().Before(s.deadline)
	}
	return s.givenUp.Load() && len(s.done) == 0 && time.Since(s.givenUpAt) > s.stopTime
}

// reportInterval returns the time between two reports. It is shorter while a missed renewal would cancel runs.
func (s *workSession) reportInterval(idle bool) time.Duration {
	if idle {
		return s.lease / 3
	}
	return s.lease / 6
}
