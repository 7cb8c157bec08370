package client

import (
	"context"
	"errors"
	"strings"
	"sync"

	"nekoq/internal/wake"
	"nekoq/scheduling/api"
)

// execute calls the worker's Do function with ctx, and queues the result. ended is canceled by JobRun.end.
func (s *workSession) execute(ctx, ended context.Context, run *JobRun) {
	defer run.end(nil)
	ctx = WithTraceparent(ctx, run.Traceparent, run.Tracestate)

	// The server ends a run by force after kill_grace. A second later, it is sure to give the slot back.
	err := s.handlers.call(ctx, run.Run, func() error {
		return s.c.runOrAbandon(ended.Done(), s.killGrace+handlerStopTime, func() error { return s.worker.Do(ctx, run) })
	})

	switch {
	case err == nil:
		s.finish(run, api.Succeeded, nil)
	case err == errAbandoned:
		s.c.cfg.faultLogger().Warn("abandoned a job handler that ignores its canceled context; it may run beside later handlers",
			"run", run.Run, "job", run.Area+"/"+run.Job, "attempt", run.Attempt, "cause", context.Cause(ended))

		// A result would confirm that the work has stopped, so even on_lost: fail would allow a retry beside it.
		s.finish(run, unreported, err)
		s.recheck()
	case ctx.Err() != nil:
		s.finish(run, outcomeOfError(context.Cause(ctx)), err)
	case isShutdownError(s.application, err):
		s.finish(run, unreported, err)
	default:
		s.c.cfg.Logger.Warn("the job handler failed", "run", run.Run, "job", run.Area+"/"+run.Job, "attempt", run.Attempt, "error", err)
		s.finish(run, api.Failed, err)
	}
}

// end cancels a run that is over for good, and so abandons its handler unless that stops.
func (r *JobRun) end(cause error) {
	r.cancel(cause)
	r.markEnded(cause)
}

// unreported is the outcome of an attempt that is lost when the worker leaves, or has ignored its redeliveries.
const unreported = ""

// outcomeOfError returns what to report for a handler that has not succeeded after its context was canceled with
// cause.
func outcomeOfError(cause error) string {
	switch {
	case errors.Is(cause, errRunEnded):
		return api.Killed
	case errors.Is(cause, errRunTimedOut):
		return api.TimedOut
	case errors.Is(cause, errLeaseEnding):
		return api.Lost
	}
	return unreported
}

// finish queues the result of a run for the next report.
func (s *workSession) finish(run *JobRun, outcome string, err error) {
	run.flushLog()

	s.mu.Lock()
	defer s.mu.Unlock()
	run.clearTimeout()
	done := api.DoneRun{Run: run.Run, Token: run.Token, Outcome: outcome, Output: run.result}
	if err != nil {
		done.Output = strings.ToValidUTF8(err.Error(), "\uFFFD")
	}
	done.Output = truncate(done.Output, maxResultBytes)

	if s.runs[run.Run] != run {
		return // superseded by a newer assignment of the same run
	}
	delete(s.runs, run.Run)
	if len(s.finishedTokens) > 10*api.MaxReport {
		s.prevFinishedTokens, s.finishedTokens = s.finishedTokens, map[string]uint64{}
	}
	s.finishedTokens[run.Run] = run.Token
	if outcome != unreported {
		s.done = append(s.done, done)
	}
	wake.Notify(s.reportNow)
}

// runHandlers tracks the handlers of a worker across its sessions.
type runHandlers struct {
	sync.WaitGroup

	mu     sync.Mutex
	active map[string]chan struct{} // by run ID; closed when the handler has returned or was abandoned
}

// call calls handle once no other handler of the run is active, because one may ignore its cancellation. It returns
// the cause of ctx if that ends first.
func (h *runHandlers) call(ctx context.Context, run string, handle func() error) error {
	for earlier := h.acquire(run); earlier != nil; earlier = h.acquire(run) {
		if !wake.Wait(ctx, earlier) {
			return context.Cause(ctx)
		}
	}
	defer h.release(run)

	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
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
