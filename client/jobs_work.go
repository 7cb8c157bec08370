package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
)

// JobWorker configures [Jobs.Work]. Queues and Do are required.
type JobWorker struct {
	// Area is the area of the queues. Default "default".
	Area   string
	Queues []string
	// Do executes one run. An error or a panic fails the run, which is retried if its job says so. ctx is
	// canceled if the run is killed or times out, and before it is reassigned because this worker is
	// disconnected. Do must then return within [JobRun.StopTime], and with an error unless its work is complete.
	//
	// A call that is still running after the server's scheduling.kill_grace (10 s), counted from when the run was
	// killed, timed out or passed on, is abandoned: the worker logs the run's ID, discards the result, and gives the
	// slot to the next run, even to another attempt of the same one.
	//
	// ctx has the values of Work's context, and continues the run's trace, if there is one.
	Do func(ctx context.Context, run *JobRun) error
	// Slots is the maximum number of concurrent runs. Default 1.
	Slots int
	// Name is the worker's display name. Default: Config.Name and the host name.
	Name string
	// Weight is the worker's relative share of runs under weighted routing. Default 1.
	Weight int
	Labels map[string]string
	// Grace is how long runs may continue after Work's context has ended, before their own contexts are
	// canceled. A run that then returns an error counts as lost, so the job's on_lost applies. So does one that
	// returns context.Canceled, or the error of Work's context, during that time, or the [os/exec.ExitError] of a child
	// process that SIGTERM or SIGINT has ended, even up to a second earlier. Work still waits for a handler that goes on,
	// until its run times out. Default 10 s.
	Grace time.Duration
	// OnContact, if set, is called with the cause when the worker loses contact with the servers, and
	// with nil when contact is restored. Work keeps retrying in between.
	OnContact func(lost error)
}

// contactNotifier returns a function that takes the result of each request, and calls onContact only when
// contact is lost or restored.
func contactNotifier(ctx context.Context, onContact func(lost error)) func(error) {
	wasLost := false
	return func(err error) {
		lost := err != nil
		rejected := lost && (errs.CodeOf(err) == errs.LeaseNotFound || (!errs.From(err).Retryable() && !isTransient(err)))
		if onContact == nil || ctx.Err() != nil || rejected || lost == wasLost {
			return
		}
		wasLost = lost
		onContact(err)
	}
}

// JobRun is a run that this worker executes. It is an io.Writer for the run's log.
type JobRun struct {
	api.Assignment

	session   *workSession
	cancel    context.CancelCauseFunc // asks the handler to stop
	markEnded context.CancelCauseFunc // see end
	timers    []*time.Timer           // see setTimeout
	percent   int
	result    string
	log       runLog
}

// maxResultBytes limits one result, and all results in a report. A report that is too large would end the worker.
const maxResultBytes = 1 << 20

var errRunEnded = errors.New("the server has ended this run")

// Progress reports the run's progress in percent.
func (r *JobRun) Progress(percent int) {
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	r.percent = min(max(percent, 0), 100)
	wake.Notify(r.session.reportSoon)
}

// Result sets the run's output, which [Jobs.WaitRun] returns. The run keeps its first 32 KiB. If the run fails, the
// error replaces it.
func (r *JobRun) Result(text string) {
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	r.result = text
}

// ResultJSON sets the run's output in the form that all SDKs use: a string as it is, nil as no output, and any other
// value as compact JSON. It fails if encoding/json rejects the value, such as NaN or a cycle.
func (r *JobRun) ResultJSON(v any) error {
	if text, ok := v.(string); ok {
		r.Result(text)
		return nil
	}

	encoded, err := compactJSON(v)
	if err != nil {
		return errs.New(errs.InvalidArgument, "the result has no JSON form: %v; pass a text to Result", err).Wrap(err)
	}

	text := string(encoded)
	if text == "null" {
		text = ""
	}
	r.Result(text)
	return nil
}

// Work executes runs from the worker's queues until ctx ends, across lost connections and leader changes.
// It returns nil once ctx has ended and all handlers have returned or were abandoned; see Do.
// It returns an error only for a permanent failure, such as an invalid name.
func (j Jobs) Work(ctx context.Context, w JobWorker) error {
	if w.Do == nil {
		return errs.Invalid("Do", "nil", "a function")
	}
	w.Slots, w.Grace = cmp.Or(w.Slots, 1), cmp.Or(w.Grace, defaultGrace)
	w.Name = cmp.Or(w.Name, j.c.cfg.instanceName())
	w.OnContact = contactNotifier(ctx, w.OnContact)

	handlers := &runHandlers{active: map[string]chan struct{}{}}
	defer handlers.Wait()
	retry := backoff.Backoff{Min: retryMin, Max: j.c.cfg.BackoffMax}
	for {
		s, err := j.register(ctx, w, handlers)
		w.OnContact(err)
		if err == nil {
			retry.Reset()
			err = s.serve(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errs.CodeOf(err) == errs.LeaseNotFound:
			continue // the lease expired, so register as a new worker
		case !errs.From(err).Retryable() && !isTransient(err):
			return err
		}

		j.c.cfg.Logger.Debug("cannot register the worker; retrying", "queues", w.Queues, "error", err)
		if j.c.sleep(ctx, backoff.Jitter(retry.Next())) != nil && j.c.closed.Load() {
			return errClosed
		}
	}
}

// workSession is one registration of a worker. A worker that has lost its lease starts a new session, and the
// results of the old session's runs are discarded.
type workSession struct {
	c      *Client
	worker JobWorker
	id     string
	lease  time.Duration

	application context.Context // the context of Work
	ended       context.Context // ends when serve returns, and with it the worker's claim on its runs

	stopTime  time.Duration // see JobRun.StopTime
	killGrace time.Duration // see JobWorker.Do

	deadlineTimer *time.Timer // calls enforceLease

	reportNow  chan struct{} // a run has started or finished, or more is left to report
	reportSoon chan struct{} // a run has new output or progress
	handlers   *runHandlers

	streaming      atomic.Bool // the assignment stream is working
	needsRecheck   atomic.Bool // the next report must fetch the runs again; see isInTime
	lastFullReport time.Time   // when a report last listed all runs
	listedToken    uint64      // the highest token that a successful report has listed

	mu                 sync.Mutex
	deadline           time.Time          // until which runs may continue without another report
	runs               map[string]*JobRun // by run ID
	done               []api.DoneRun
	log                pendingLog
	finishedTokens     map[string]uint64 // latest token of each finished run, to detect repeated assignments
	prevFinishedTokens map[string]uint64 // the previous generation of finishedTokens, rotated when full
}

func (j Jobs) register(ctx context.Context, w JobWorker, handlers *runHandlers) (*workSession, error) {
	sent := time.Now()
	r, err := Call(ctx, j.c, &api.Register, &api.RegisterRequest{
		Area:   w.Area,
		Queues: w.Queues,
		Name:   w.Name,
		Slots:  w.Slots,
		Weight: w.Weight,
		Labels: w.Labels,
	})
	if err != nil {
		return nil, err
	}

	s := &workSession{
		c: j.c, worker: w, id: r.Worker, lease: time.Duration(r.Lease), handlers: handlers, application: ctx,
		reportNow: make(chan struct{}, 1), reportSoon: make(chan struct{}, 1), runs: map[string]*JobRun{},
		finishedTokens: map[string]uint64{}, stopTime: stopTime(r), killGrace: time.Duration(r.KillGrace),
	}
	s.deadlineTimer = time.AfterFunc(s.lease, s.enforceLease)
	s.extendLease(sent)
	return s, nil
}

// serve executes runs and reports on them until the lease is lost, or until ctx has ended and all runs have finished.
func (s *workSession) serve(ctx context.Context) error {
	// Runs outlive ctx by the grace period, and reports outlive the runs.
	runCtx, cancelRuns := context.WithCancelCause(handlerBase(ctx))
	reportCtx, stopReporting := context.WithCancel(context.WithoutCancel(ctx))
	ended, endRuns := context.WithCancelCause(context.Background())
	s.ended = ended
	var streamLoop sync.WaitGroup
	defer func() {
		s.deadlineTimer.Stop()
		cancelRuns(errRunEnded)
		endRuns(errRunEnded)
		stopReporting()
		streamLoop.Wait()
	}()
	streamLoop.Go(func() { s.streamAssignments(reportCtx, runCtx) })
	streamLoop.Go(func() { // not in the loop below, where a report may hang
		if wake.Wait(reportCtx, ctx.Done()) && sleep.For(reportCtx, s.worker.Grace) {
			cancelRuns(context.Cause(ctx))
		}
	})

	timer := time.NewTimer(s.lease / 3)
	defer timer.Stop()
	leaving, batching := ctx.Done(), false
	for {
		select {
		case <-s.reportNow:
		case <-s.reportSoon:
			if !batching {
				batching = true
				timer.Reset(logFlushDelay)
			}
			continue
		case <-timer.C:
		case <-leaving:
			leaving = nil
		}

		batching = false
		ending := ctx.Err() != nil
		idle, err := s.report(reportCtx, runCtx, ending)
		s.worker.OnContact(err)
		switch {
		case idle && ending:
			_, _ = Call(reportCtx, s.c, &api.Leave, &api.WorkerRequest{Worker: s.id}) // on failure, the lease expires
			return nil
		case err != nil && !errs.From(err).Retryable() && !isTransient(err):
			s.c.reportDenial(err) // Work returns only when the runs have ended
			return err
		case err != nil && ctx.Err() != nil && !s.isLeaseCertain():
			return err // a stopping worker does not wait for the servers beyond its lease
		}

		next := s.reportInterval(idle)
		if err != nil {
			next = backoff.Jitter(min(retryMin*4, next))
		}
		timer.Reset(next)
	}
}

// streamAssignments starts runs as the server pushes them. Assignments that it misses arrive in the
// response to a later report.
func (s *workSession) streamAssignments(ctx, runCtx context.Context) {
	for ctx.Err() == nil {
		stream, err := Watch(ctx, s.c, &api.Follow, func() *api.WorkerRequest { return &api.WorkerRequest{Worker: s.id, TraceContext: true} })
		for err == nil {
			var p *api.Polled
			if p, err = stream.Next(ctx); err == nil {
				s.applyAssignments(runCtx, p, time.Time{})
			}
			s.streaming.Store(err == nil)
		}
		if stream != nil {
			stream.Close()
		}
		if IsDenied(err) {
			wake.Notify(s.reportNow) // a report that is denied too ends the worker
		}
		if s.c.sleep(ctx, backoff.Jitter(s.lease/10)) != nil {
			return
		}
	}
}

// report sends results, output and progress to the server, which also keeps the remaining runs assigned
// to this worker. idle is true if nothing is running or left to report.
func (s *workSession) report(ctx, runCtx context.Context, leaving bool) (idle bool, err error) {
	req := &api.PollRequest{Worker: s.id, Leaving: leaving, TraceContext: true, Timeouts: true}

	// A busy worker reconciles all its runs with the server once a second, not with each result.
	isRecheck := s.needsRecheck.Swap(false)
	req.ReportOnly = !isRecheck && s.streaming.Load() && time.Since(s.lastFullReport) < time.Second
	if !req.ReportOnly {
		s.lastFullReport = time.Now()
	}
	s.fillReport(req)

	sent := time.Now()
	resp, err := Call(ctx, s.c, &api.Poll, req)
	if err != nil {
		s.lastFullReport = time.Time{}
		return false, err
	}
	s.extendLease(sent)
	for _, run := range req.Running {
		s.listedToken = max(s.listedToken, run.Token)
	}
	for _, rejected := range resp.Refused {
		s.c.cfg.Logger.Warn("the result of a run was rejected", "run", rejected.Run, "code", rejected.Code, "error", rejected.Message)
	}
	if len(resp.Refused) > 0 && req.ReportOnly {
		s.recheck() // only a full report frees the slot of a run that the server has ended by force
	}
	if leaving && !isRecheck {
		resp.Runs = nil
	}
	s.applyAssignments(runCtx, resp, sent)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.done = s.done[len(req.Done):]
	s.log.removeSent(req.Log)
	unsent := len(s.done) + len(s.log.texts)
	if unsent > 0 {
		wake.Notify(s.reportNow)
	}
	return len(s.runs)+unsent == 0, nil
}

// recheck has a full report sent at once, which reconciles all runs with the server.
func (s *workSession) recheck() {
	s.needsRecheck.Store(true)
	wake.Notify(s.reportNow)
}

// fillReport adds the output, the results and the running runs to a report.
func (s *workSession) fillReport(req *api.PollRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Report a run as finished only once all its output is sent, because readers of its log stop at that point.
	var logPending map[string]bool
	req.Log, logPending = s.log.nextBatch()
	resultBytes := 0
	for _, done := range s.done[:min(len(s.done), api.MaxReport)] {
		if resultBytes += len(done.Output); logPending[done.Run] || resultBytes > maxResultBytes {
			break
		}
		req.Done = append(req.Done, done)
	}

	for _, done := range s.done[len(req.Done):] {
		req.Running = append(req.Running, api.RunningRun{Run: done.Run, Token: done.Token})
	}
	for id, run := range s.runs {
		req.Running = append(req.Running, api.RunningRun{Run: id, Token: run.Token, Progress: run.percent})
	}
	if req.ReportOnly {
		req.Running = slices.DeleteFunc(req.Running, func(r api.RunningRun) bool { return r.Progress == 0 && r.Token <= s.listedToken })
	}
}

// applyAssignments starts new runs, and applies the server's cancellations and changed timeouts. asked is when
// the poll was sent, or zero for a message of the stream.
func (s *workSession) applyAssignments(runCtx context.Context, p *api.Polled, asked time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range p.Cancel {
		if run := s.runs[id]; run != nil {
			run.end(errRunEnded)
		}
	}
	for _, changed := range p.Timeouts {
		if run := s.runs[changed.Run]; run != nil && run.Token == changed.Token {
			run.setTimeout(changed.Timeout)
		}
	}

	if !time.Now().Before(s.deadline) {
		return // the response to a later report has the runs again, if they are still this worker's
	}
	for _, a := range p.Runs {
		old := s.runs[a.Run]
		if a.Token <= max(s.finishedTokens[a.Run], s.prevFinishedTokens[a.Run]) || (old != nil && a.Token <= old.Token) {
			continue // a duplicate, sent before the server knew that this worker has the run
		}
		if old != nil {
			old.end(errRunEnded)
		}
		if !isInTime(&a, asked) {
			s.recheck()
			continue
		}

		ctx, cancel := context.WithCancelCause(runCtx)
		ended, markEnded := context.WithCancelCause(s.ended)
		run := &JobRun{Assignment: a, session: s, cancel: cancel, markEnded: markEnded}
		run.setTimeout(a.Timeout)
		s.runs[a.Run] = run
		wake.Notify(s.reportNow) // until a report lists the run, the server does not know that it has started
		s.handlers.Go(func() { s.execute(ctx, ended, run) })
	}
}
