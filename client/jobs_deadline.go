package client

import (
	"cmp"
	"context"
	"errors"
	"sync"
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

// defaultKillGrace is assumed for a server that does not report its setting.
const defaultKillGrace = 10 * time.Second

// timeoutCheckLead is how long before a run's timeout the worker polls, to learn whether that has changed.
const timeoutCheckLead = time.Second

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

// setTimeout cancels the run after the given time, in place of any earlier timeout. The caller holds session.mu.
func (r *JobRun) setTimeout(left operation.Duration) {
	r.clearTimeout()
	if left <= 0 || !r.session.deadlines {
		return // an older server could not tell this worker of a raised timeout
	}

	r.timers = append(r.timers, time.AfterFunc(time.Duration(left), func() { r.cancel(errRunTimedOut) }))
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

// outcomeOfError returns what to report for a handler that has returned an error, or "" for nothing. cause is why its
// context was canceled, if it was. deadlines is whether the servers accept the outcome lost.
func outcomeOfError(cause error, deadlines bool) string {
	switch {
	case cause == nil:
		return api.Failed
	case errors.Is(cause, errRunEnded):
		return api.Killed
	case errors.Is(cause, errRunTimedOut):
		return api.TimedOut
	case errors.Is(cause, errLeaseEnding) && deadlines:
		return api.Lost
	}
	return "" // the attempt is lost when the worker leaves, or has ignored its redeliveries
}

// extendLease moves the deadline of the runs after a successful request, which was sent at the given time.
func (s *workSession) extendLease(sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deadline = sent.Add(safeLeaseTime(s.lease))
	s.deadlineTimer.Reset(time.Until(s.deadline))
}

// enforceLease cancels the runs if their deadline has passed. The session goes on, because the lease may be alive.
func (s *workSession) enforceLease() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().Before(s.deadline) {
		return
	}
	for _, run := range s.runs {
		run.cancel(errLeaseEnding)
	}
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

// runHandlers tracks the handlers of a worker across its sessions.
type runHandlers struct {
	sync.WaitGroup

	mu     sync.Mutex
	active map[string]chan struct{} // by run ID; closed when the handler has returned
}

// call calls handle once no other handler of the run is active, because one may ignore its cancellation. It returns
// the cause of ctx if that ends while it waits.
func (h *runHandlers) call(ctx context.Context, run string, handle func() error) error {
	for earlier := h.acquire(run); earlier != nil; earlier = h.acquire(run) {
		if !wake.Wait(ctx, earlier) || ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	defer h.release(run)
	return handle()
}

// acquire marks a run as active and returns nil, or else returns the channel of its active handler.
func (h *runHandlers) acquire(run string) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if earlier, ok := h.active[run]; ok {
		return earlier
	}
	h.active[run] = make(chan struct{})
	return nil
}

func (h *runHandlers) release(run string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.active[run])
	delete(h.active, run)
}
