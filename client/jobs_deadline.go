package client

import (
	"errors"
	"fmt"
	"time"

	"nekoq/internal/wake"
	"nekoq/scheduling/api"
	"nekoq/services/operation"
)

// A worker that is cut off gets no cancellation, so it cancels its runs by its own clock.

var (
	errRunTimedOut = errors.New("the run has timed out")
	errLeaseEnding = errors.New("the worker could not renew its lease, so the run may pass to another worker")
)

// timeoutCheckLead is how long before a run's timeout the worker polls, to learn whether that has changed.
const timeoutCheckLead = time.Second

// safeLeaseTime returns how long runs may continue after a successful report was sent. The rest of the lease is
// for stopping them, and for the fifteenth by which a server may postpone a renewal.
func safeLeaseTime(lease time.Duration) time.Duration { return lease - lease/4 }

// stopTime returns the time between the cancellation of a run and its earliest reassignment, less a margin.
func stopTime(r *api.Registered) time.Duration {
	return min(time.Duration(r.Lease)/6, time.Duration(r.KillGrace)/2)
}

// StopTime returns how long the handler may take to return once its context is canceled. After that, another
// attempt may be running. It is 5 s with the default settings of the server.
func (r *JobRun) StopTime() time.Duration { return r.session.stopTime }

// setTimeout cancels the run after the given time, in place of any earlier timeout. The caller holds session.mu.
func (r *JobRun) setTimeout(left operation.Duration) {
	r.clearTimeout()
	if left <= 0 {
		return
	}

	r.timers = append(r.timers, time.AfterFunc(time.Duration(left), func() { r.end(errRunTimedOut) }))
	if check := time.Duration(left) - timeoutCheckLead; check > 0 {
		r.timers = append(r.timers, time.AfterFunc(check, func() { wake.Notify(r.session.reportNow) }))
	}
}

// clearTimeout stops the timers of setTimeout. The caller holds session.mu.
func (r *JobRun) clearTimeout() {
	for _, timer := range r.timers {
		timer.Stop()
	}
	r.timers = nil
}

// extendLease moves the deadline of the runs after a successful request, which was sent at the given time.
func (s *workSession) extendLease(sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deadline = sent.Add(safeLeaseTime(s.lease))
	s.deadlineTimer.Reset(time.Until(s.deadline))
}

// enforceLease cancels the runs if their deadline has passed. It abandons none, and the session goes on, because the
// lease may be alive. A handler that completes its work then still succeeds.
func (s *workSession) enforceLease() {
	canceled, cause := s.cancelOverdueRuns()
	for _, run := range canceled {
		s.c.cfg.Logger.Warn("canceled a job handler", "run", run, "error", cause)
	}
}

// cancelOverdueRuns returns the IDs of the runs that it has canceled, and the cause.
func (s *workSession) cancelOverdueRuns() (canceled []string, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().Before(s.deadline) {
		return nil, nil
	}

	cause = errLeaseEnding
	if stall := stallSince(s.deadline); stall > 0 {
		cause = fmt.Errorf("%w: %s; prevent that, or raise scheduling.worker_lease", cause, describeStall(stall))
	}
	for id, run := range s.runs {
		run.cancel(cause)
		canceled = append(canceled, id)
	}
	return canceled, cause
}

// isLeaseCertain reports whether the deadline of the runs is still ahead.
func (s *workSession) isLeaseCertain() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.deadline)
}

// isInTime reports whether a run is certain to meet its start_within. An assignment can wait in a socket for any
// time, so only the request that has asked for it limits its age.
func isInTime(a *api.Assignment, asked time.Time) bool {
	return a.StartWithin == 0 || time.Since(asked) < time.Duration(a.StartWithin)
}

// reportInterval returns the time between two reports. It is shorter while a missed renewal would cancel runs.
func (s *workSession) reportInterval(idle bool) time.Duration {
	if idle {
		return s.lease / 3
	}
	return s.lease / 6
}
