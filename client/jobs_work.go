package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
)

// JobWorker says whose runs to do and how. Queues and Do are needed.
type JobWorker struct {
	// Area is that of the queues. Default is default.
	Area   string
	Queues []string
	// Do does one run. After nil it has succeeded, after an error it has failed, and comes again
	// if its job says so. ctx ends when somebody ends the run, when it takes too long, and when
	// another worker has it because this program was cut off.
	Do func(ctx context.Context, run *JobRun) error
	// Slots is how many runs are done at a time. Default 1.
	Slots int
	// Name names this program for people. Default: the client's name and the host's.
	Name string
	// Weight is the share with weighted routing. Default 1.
	Weight int
	Labels map[string]string
	// Grace is how long runs may go on after Work's context has ended. Then theirs ends too, and
	// a run that returns an error is lost, so the job's on_lost applies. Default 10 s.
	Grace time.Duration
	// OnContact is called with the reason when the worker finds no server that serves it, and with nil
	// when it has one again. Work tries on meanwhile. It may be nil.
	OnContact func(lost error)
}

// tellChanges gives a function that takes the outcome of each request of a worker, and tells when
// contact is lost and when it is back.
func tellChanges(ctx context.Context, tell func(lost error)) func(error) {
	wasLost := false
	return func(err error) {
		lost := err != nil
		refused := lost && (errs.CodeOf(err) == errs.LeaseNotFound || !errs.From(err).Retryable() && !isTransient(err))
		if tell == nil || ctx.Err() != nil || refused || lost == wasLost {
			return
		}
		wasLost = lost
		tell(err)
	}
}

// JobRun is a run that this program does. What is written to it stands in the run's log.
type JobRun struct {
	api.Assignment

	session *workSession
	cancel  context.CancelCauseFunc
	percent int
	result  string
	log     runLog
}

var errEnded = errors.New("the server has ended this run")

// Progress says how far the run is, in percent.
func (r *JobRun) Progress(percent int) {
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	r.percent = min(max(percent, 0), 100)
	notify(r.session.wrote)
}

// Result is what the run's row shows of it, up to 256 bytes. After an error it is the error.
func (r *JobRun) Result(text string) {
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	r.result = text
}

// Work does the runs of queues until ctx ends. It goes on over lost connections and changes of the
// leader, and returns nil after ctx has ended and the runs are through, or an error that waiting
// does not cure, such as a name that is not valid.
func (j Jobs) Work(ctx context.Context, w JobWorker) error {
	if w.Do == nil {
		return errs.Invalid("Do", "nil", "a function")
	}
	w.Slots, w.Grace = cmp.Or(w.Slots, 1), cmp.Or(w.Grace, 10*time.Second)
	w.Name = cmp.Or(w.Name, j.c.cfg.instanceName())
	w.OnContact = tellChanges(ctx, w.OnContact)

	var running sync.WaitGroup
	defer running.Wait()
	retry := backoff.Backoff{Min: retryMin, Max: j.c.cfg.BackoffMax}
	for {
		s, err := j.register(ctx, w, &running)
		w.OnContact(err)
		if err == nil {
			retry.Reset()
			err = s.serve(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errs.CodeOf(err) == errs.LeaseNotFound:
			continue // cut off for longer than the lease: a new worker
		case !errs.From(err).Retryable() && !isTransient(err):
			return err
		}

		if j.c.sleep(ctx, backoff.Jitter(retry.Next())) != nil && j.c.closed.Load() {
			return errClosed
		}
	}
}

// workSession is one registration: a worker that was cut off for longer than its lease begins
// another one, and what the old one still does counts for nothing.
type workSession struct {
	c     *Client
	w     JobWorker
	id    string
	lease time.Duration

	traced bool // the cluster can send the traces of runs

	news    chan struct{} // a run has ended
	wrote   chan struct{} // a run has written
	running *sync.WaitGroup

	streaming atomic.Bool // the stream brings runs
	compared  time.Time   // when a report last named all runs

	mu    sync.Mutex
	runs  map[string]*JobRun // by run
	done  []api.DoneRun
	log   waitingLog
	last  map[string]uint64 // newest token of the runs that have ended, since one may be given again
	older map[string]uint64 // what last had when it was full
}

func (j Jobs) register(ctx context.Context, w JobWorker, running *sync.WaitGroup) (*workSession, error) {
	r, err := Call(ctx, j.c, &api.Register, &api.RegisterRequest{Area: w.Area, Queues: w.Queues, Name: w.Name, Slots: w.Slots, Weight: w.Weight, Labels: w.Labels})
	if err != nil {
		return nil, err
	}
	return &workSession{
		c: j.c, w: w, id: r.Worker, lease: time.Duration(r.Lease), running: running, traced: r.TraceContext,
		news: make(chan struct{}, 1), wrote: make(chan struct{}, 1), runs: map[string]*JobRun{}, last: map[string]uint64{}, log: waitingLog{room: make(chan struct{})},
	}, nil
}

// serve does runs until the lease is lost, or ctx has ended and the runs are through.
func (s *workSession) serve(ctx context.Context) error {
	// Runs outlive ctx by the grace, and reports outlive the runs.
	doing, stopDoing := context.WithCancelCause(context.WithoutCancel(ctx))
	reporting, stopReporting := context.WithCancel(context.WithoutCancel(ctx))
	var following sync.WaitGroup
	defer func() {
		stopDoing(errEnded)
		stopReporting()
		following.Wait()
	}()
	following.Go(func() { s.follow(reporting, doing) })

	seen := time.Now()
	timer := time.NewTimer(s.lease / 3)
	defer timer.Stop()
	leaving, grace, gathering := ctx.Done(), (<-chan time.Time)(nil), false
	for {
		select {
		case <-s.news:
		case <-s.wrote:
			if !gathering {
				gathering = true
				timer.Reset(logPause)
			}
			continue
		case <-timer.C:
		case <-leaving:
			leaving, grace = nil, time.After(s.w.Grace)
		case <-grace:
			stopDoing(context.Cause(ctx))
			grace = nil
			continue
		}

		gathering = false
		idle, err := s.report(reporting, doing, ctx.Err() != nil)
		s.w.OnContact(err)
		switch {
		case err == nil:
			seen = time.Now()
		case errs.CodeOf(err) == errs.LeaseNotFound || !errs.From(err).Retryable() && !isTransient(err):
			return err
		case time.Since(seen) > s.lease:
			return errs.New(errs.LeaseNotFound, "no server was reachable for %v, so the runs have passed to other workers", s.lease)
		}
		if idle && ctx.Err() != nil {
			_, _ = Call(reporting, s.c, &api.Leave, &api.WorkerRequest{Worker: s.id}) // else the lease ends it
			return nil
		}

		next := s.lease / 3
		if err != nil {
			next = backoff.Jitter(min(retryMin*4, next))
		}
		timer.Reset(next)
	}
}

// follow takes runs as they come. What it misses comes with the next report.
func (s *workSession) follow(ctx, doing context.Context) {
	for ctx.Err() == nil {
		stream, err := Watch(ctx, s.c, &api.Follow, func() *api.WorkerRequest { return &api.WorkerRequest{Worker: s.id, TraceContext: s.traced} })
		for err == nil {
			var p *api.Polled
			if p, err = stream.Next(ctx); err == nil {
				s.take(doing, p)
			}
			s.streaming.Store(err == nil)
		}
		if stream != nil {
			stream.Close()
		}
		_ = s.c.sleep(ctx, backoff.Jitter(s.lease/10))
		if s.c.closed.Load() {
			return
		}
	}
}

// report tells what became of runs and what they wrote, and keeps the rest. idle is that nothing
// is left to do or to tell.
func (s *workSession) report(ctx, doing context.Context, leaving bool) (idle bool, err error) {
	p := &api.PollRequest{Worker: s.id, Leaving: leaving, TraceContext: s.traced}

	// A busy worker compares all its runs with the server once a second, not with each result.
	if p.ReportOnly = s.streaming.Load() && time.Since(s.compared) < time.Second; !p.ReportOnly {
		s.compared = time.Now()
	}

	// A run ends for the server when all that it wrote is there: whoever follows its log stops then.
	s.mu.Lock()
	var writing map[string]bool
	p.Log, writing = s.log.next()
	for _, done := range s.done[:min(len(s.done), api.MaxReport)] {
		if writing[done.Run] {
			break
		}
		p.Done = append(p.Done, done)
	}
	for _, done := range s.done[len(p.Done):] {
		p.Running = append(p.Running, api.RunningRun{Run: done.Run, Token: done.Token})
	}
	for id, run := range s.runs {
		p.Running = append(p.Running, api.RunningRun{Run: id, Token: run.Token, Progress: run.percent})
	}
	s.mu.Unlock()
	if p.ReportOnly {
		p.Running = slices.DeleteFunc(p.Running, func(r api.RunningRun) bool { return r.Progress == 0 })
	}

	answer, err := Call(ctx, s.c, &api.Poll, p)
	if err != nil {
		return false, err
	}
	for _, refused := range answer.Refused {
		s.c.cfg.Logger.Warn("the result of a run was rejected", "run", refused.Run, "code", refused.Code, "error", refused.Message)
	}
	if !leaving {
		s.take(doing, answer)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.done = s.done[len(p.Done):]
	s.log.taken(p.Log)
	left := len(s.done) + len(s.log.texts)
	if left > 0 {
		notify(s.news)
	}
	return len(s.runs)+left == 0, nil
}

// take begins new runs and ends those that are cancelled.
func (s *workSession) take(doing context.Context, p *api.Polled) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range p.Cancel {
		if run := s.runs[id]; run != nil {
			run.cancel(errEnded)
		}
	}

	for _, a := range p.Runs {
		old := s.runs[a.Run]
		if a.Token <= max(s.last[a.Run], s.older[a.Run]) || old != nil && a.Token <= old.Token {
			continue // the server had not heard of it when it answered
		}
		if old != nil {
			old.cancel(errEnded)
		}

		ctx, cancel := context.WithCancelCause(doing)
		run := &JobRun{Assignment: a, session: s, cancel: cancel}
		s.runs[a.Run] = run
		s.running.Go(func() { s.do(ctx, run) })
	}
}

func (s *workSession) do(ctx context.Context, run *JobRun) {
	defer run.cancel(nil)
	err := s.w.Do(WithTraceparent(ctx, run.Traceparent, run.Tracestate), run)
	run.endLog()

	s.mu.Lock()
	defer s.mu.Unlock()
	done := api.DoneRun{Run: run.Run, Token: run.Token, Outcome: api.Succeeded, Output: run.result}
	if err != nil {
		done.Outcome, done.Output = api.Failed, strings.ToValidUTF8(err.Error(), "\uFFFD")
		if errors.Is(context.Cause(ctx), errEnded) {
			done.Outcome = api.Killed
		}
	}

	if s.runs[run.Run] != run {
		return // it was given here once more, and only that one counts
	}
	delete(s.runs, run.Run)
	if len(s.last) > 10*api.MaxReport {
		s.older, s.last = s.last, map[string]uint64{}
	}
	s.last[run.Run] = run.Token
	if interrupted := done.Outcome == api.Failed && ctx.Err() != nil; !interrupted { // else it is lost when the worker leaves
		s.done = append(s.done, done)
	}
	notify(s.news)
}
