package scheduling

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/sleep"
	"nekoq/scheduling/internal/runlog"
	"nekoq/scheduling/internal/table"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/tracecontext"
	"nekoq/services/watch"
)

// executor is this node's registration as a holder (a process that executes runs), for the lifetime of one
// lease. It executes the runs that the leader assigns to the node: HTTP requests, messages and commands.
type executor struct {
	*Service
	id       uint64
	ctx      context.Context           // ends with the lease
	ttl      time.Duration             // the lease's TTL
	renewed  atomic.Pointer[time.Time] // when the last successful renewal was requested
	mu       sync.Mutex
	active   map[table.RunKey]*activeRun
	runners  runnerPool
	outcomes chan table.AttemptResult // results that reportOutcomes has yet to submit

	leaseTimers chan clock.Timer // one for each successful renewal; see enforceLease
}

// activeRun is an attempt whose result has not been committed yet.
type activeRun struct {
	token uint64
	stop  context.CancelCauseFunc
	// actsOutside is false for messages and hosts. Those take effect through the log, which drops repetitions.
	actsOutside bool
	canHandOver bool // another node can go on with it; see handOverHostRuns
}

var errRunCancelled = errors.New("the run was cancelled")

// retryDelay is the wait before a failed call to the cluster is retried.
const retryDelay = 500 * time.Millisecond

// serveNode keeps this node registered as a holder, except during maintenance. It does not register until
// a job exists, so an unused scheduler holds no lease and writes nothing.
func (s *Service) serveNode(ctx context.Context) {
	changes := watch.Follow(s.events, watch.Filter{Topic: table.TopicJobs}, 1)
	defer changes.Close()

	for ctx.Err() == nil && s.draining.Err() == nil {
		if s.maintenance.isOn() {
			sleep.On(s.draining, s.clock, retryDelay)
			continue
		}

		hasJobs := false
		if err := s.withView(ctx, func(v *state.View) error { hasJobs = table.HasJobs(v); return nil }); err != nil {
			sleep.On(s.draining, s.clock, retryDelay)
			continue
		}
		if !hasJobs {
			if _, _, err := changes.Next(s.draining); err != nil && ctx.Err() == nil {
				sleep.On(s.draining, s.clock, retryDelay)
			}
			continue
		}

		if err := s.serveRuns(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("jobs: failed to register this node for runs; will retry", "error", err)
			sleep.On(s.draining, s.clock, retryDelay)
		}
	}
}

// serveRuns registers this node and executes runs until the lease or ctx ends, or the node has drained.
func (s *Service) serveRuns(ctx context.Context) error {
	cfg := s.cfg.Load()
	lanes := []string{laneNode}
	if len(cfg.Commands) > 0 {
		lanes = append(lanes, laneCommand)
	}
	self := s.replica.NodeID()
	join := table.Join{
		Holder: table.Holder{Node: self, Name: self, Lanes: lanes, Slots: uint64(cfg.Slots), Weight: 1},
		TTL:    uint64(cfg.NodeLease.Milliseconds()),
	}
	requestedAt := s.clock.Now()
	leaseEnd := leaseTimer(s.clock, cfg.NodeLease)
	defer leaseEnd.Stop()
	joined, err := propose[table.Joined](ctx, s.replica, table.KindJoin, &join)
	if err != nil {
		return err
	}

	leaseCtx, stop := context.WithCancel(ctx)
	ex := &executor{
		Service:  s,
		id:       joined.Holder,
		ctx:      leaseCtx,
		ttl:      cfg.NodeLease,
		active:   map[table.RunKey]*activeRun{},
		outcomes: make(chan table.AttemptResult, table.MaxEnd),

		leaseTimers: make(chan clock.Timer),
	}
	ex.renewed.Store(&requestedAt)

	var background sync.WaitGroup
	background.Go(ex.reportOutcomes)
	background.Go(func() { ex.enforceLease(leaseEnd) })
	background.Go(func() {
		ex.keepLeaseAlive()
		stop()
	})
	accepting, stopAccepting := s.maintenance.acceptContext(s.draining)
	defer stopAccepting()
	cancelDrain := context.AfterFunc(accepting, func() {
		ex.drainRuns()
		stop()
	})
	defer cancelDrain()
	ex.watchAssignments()
	stop()
	ex.runners.wait()
	close(ex.outcomes)
	background.Wait()

	// Revoke the lease, so that unfinished runs are reassigned without waiting for its expiry.
	ctx, cancel := context.WithTimeout(replica.AsNode(context.WithoutCancel(ctx), "jobs"), 2*time.Second)
	defer cancel()
	if _, err := s.leases.Revoke(ctx, ex.id); err != nil && !errs.Has(err, errs.LeaseNotFound) {
		s.log.Info("jobs: failed to revoke this node's lease; it will expire", "error", err)
	}
	return nil
}

// keepLeaseAlive renews the lease periodically, until it is lost or the executor stops.
func (ex *executor) keepLeaseAlive() {
	loop := leader.Loop{Clock: ex.clock, Interval: ex.ttl / 5, First: leader.Wait()}
	loop.Run(ex.ctx, func(leader.Wakeup) leader.Next {
		if errs.Has(ex.renewLease(), errs.LeaseNotFound) {
			ex.log.Warn("jobs: this node's lease expired; its runs are reassigned")
			return leader.Stop()
		}
		return leader.Wait()
	})
}

func (ex *executor) renewLease() error {
	ctx, stop := context.WithTimeout(ex.ctx, ex.ttl)
	defer stop()

	requestedAt := ex.clock.Now()
	leaseEnd := leaseTimer(ex.clock, ex.ttl)
	if _, err := ex.leases.KeepAlive(ctx, ex.id); err != nil {
		leaseEnd.Stop()
		return err
	}

	select {
	case ex.leaseTimers <- leaseEnd:
	case <-ex.ctx.Done():
		leaseEnd.Stop()
	}
	ex.renewed.Store(&requestedAt)
	return nil
}

// confirmLease reports whether the node still holds its lease. If the last renewal is older than half the
// TTL, it blocks until a renewal succeeds or the executor stops. Without this check, a node that catches
// up after a partition would start runs that other nodes have executed since.
func (ex *executor) confirmLease() bool {
	for ex.clock.Now().Sub(*ex.renewed.Load()) > ex.ttl/2 && ex.ctx.Err() == nil {
		if ex.renewLease() != nil {
			sleep.On(ex.ctx, ex.clock, retryDelay) // the context ends once keepLeaseAlive finds the lease lost
		}
	}
	return ex.ctx.Err() == nil
}

// watchAssignments starts and cancels runs as the replicated state assigns and withdraws them. It scans
// all of the node's runs at the start and after missed events.
func (ex *executor) watchAssignments() {
	updates := watch.Follow(ex.events, watch.Filter{Topic: table.TopicHeld, Start: uint64Key(ex.id)}, 1024)
	defer updates.Close()

	// Confirm the lease before the first scan too, because the response that granted it may have been delayed.
	for missed := true; ex.confirmLease(); {
		if missed {
			_ = ex.withView(ex.ctx, func(v *state.View) error {
				return table.EachHeld(v, ex.id, func(k table.RunKey, run *table.Run) bool {
					ex.startAttempt(v, k, run)
					return true
				})
			})
		}
		var events []watch.Event
		var err error
		if events, missed, err = updates.Next(ex.ctx); err != nil || !ex.confirmLease() {
			return
		}
		for _, e := range events {
			ex.handleAssignments(e.Data.(*table.HolderEvent))
		}
	}
}

func (ex *executor) handleAssignments(g *table.HolderEvent) {
	err := ex.withView(ex.ctx, func(v *state.View) error {
		for _, k := range g.Cancel {
			ex.cancelAttempt(v, k.RunKey)
		}

		for _, k := range g.Runs {
			run, ok, err := table.ReadRun(v, k)
			if err != nil {
				return err
			}
			if ok && run.Holder == ex.id {
				ex.startAttempt(v, k, &run)
			}
		}
		return nil
	})
	if err != nil && ex.ctx.Err() == nil {
		ex.log.Error("jobs: cannot read this node's runs", "error", err)
	}
}

// cancelAttempt stops the active attempt of a run, unless that is a later one than the one that was cancelled.
func (ex *executor) cancelAttempt(v *state.View, k table.RunKey) {
	ex.mu.Lock()
	defer ex.mu.Unlock()
	if attempt := ex.active[k]; attempt != nil && attempt.token != liveToken(v, ex.id, k) {
		attempt.stop(errRunCancelled)
	}
}

// startAttempt executes an attempt in the background, unless it is already active. An attempt that cannot
// be prepared is reported as failed.
func (ex *executor) startAttempt(v *state.View, k table.RunKey, run *table.Run) {
	ex.mu.Lock()
	defer ex.mu.Unlock()
	if old := ex.active[k]; old != nil {
		if old.token != run.Token || run.Cancelled > 0 {
			old.stop(errRunCancelled)
		}
		if old.token == run.Token {
			return
		}
	}

	a, err := ex.renderer.loadAssignment(v, k, run)
	if err == nil {
		err = ex.checkRunOwner(v, a)
	}
	if err == nil {
		a.startBy, err = nodeDeadline(v, k, run)
	}
	if err == nil && a.spec.Target.Hosts != nil {
		a.hostRules, err = readHostRules(v, k, run)
	}

	var timeout time.Duration
	actsOutside, canHandOver := false, false
	if err != nil {
		a = &assignment{key: k, run: new(*run)}
	} else {
		timeout = cmp.Or(time.Duration(a.spec.Timeout), time.Hour)
		actsOutside = a.spec.Target.HTTP != nil || a.spec.Target.Command != nil
		canHandOver = a.spec.Target.Hosts != nil
		a.dropLargeDefinition()
	}

	ex.observeDispatchDelay(run)
	ctx, stop := context.WithCancelCause(ex.ctx)
	ex.active[k] = &activeRun{token: run.Token, stop: stop, actsOutside: actsOutside, canHandOver: canHandOver}
	ex.runners.start(func() {
		defer stop(nil)
		end := table.AttemptResult{Outcome: table.Failed, Reason: reasonOf(err)}
		if err == nil {
			end = ex.execute(ctx, a, timeout)
		}
		end.Key = k
		end.Token = a.run.Token
		end.Output = outputTail(end.Output)
		ex.outcomes <- end
	})
}

// execute renders a run's templates and calls its target, within the timeout.
func (ex *executor) execute(ctx context.Context, a *assignment, timeout time.Duration) (end table.AttemptResult) {
	timeoutCtx, stop := context.WithTimeout(ctx, timeout)
	defer stop()

	texts, release, err := ex.renderer.renderRun(timeoutCtx, a, ex.areas.of(a.vars.Area))
	defer release()

	inTime := false
	if err == nil {
		inTime, err = ex.confirmStart(timeoutCtx, a)
	}

	switch {
	case err != nil:
		end = table.AttemptResult{Outcome: table.Failed, Reason: reasonOf(err)}
	case !inTime:
		end = missedResult(a.key, a.run, a.startBy)
	case a.spec.Target.HTTP != nil:
		end = ex.runHTTP(timeoutCtx, a, texts)
	case a.spec.Target.Message != nil:
		end = ex.publish(tracecontext.NewContext(timeoutCtx, a.run.Trace), a, texts)
	case a.spec.Target.Command != nil:
		end = ex.runCommand(timeoutCtx, a, texts)
	case a.spec.Target.Hosts != nil:
		end = ex.runOnHosts(timeoutCtx, a, texts, timeout)
	}
	if end.Outcome == table.Succeeded {
		return end
	}

	lost := end.Outcome == table.Lost
	switch {
	case errors.Is(context.Cause(ctx), errRunCancelled):
		end.Outcome, end.Reason = table.Killed, "cancelled"
	case errors.Is(context.Cause(ctx), errLeaseEnding):
		end.Outcome, end.Reason = table.Lost, errLeaseEnding.Error()
	case errors.Is(context.Cause(ctx), errHandedOver):
		end.Outcome, end.Reason = table.HandedOver, errHandedOver.Error()
	case errors.Is(timeoutCtx.Err(), context.DeadlineExceeded):
		end.Outcome, end.Reason = table.TimedOut, "timed out after "+timeout.String()
		if lost {
			end.Outcome = timeoutOutcome(a.failsWhenLost(), a.spec.Retry.Most > 0)
		}
	case lost && !a.failsWhenLost():
		ex.backOffAfterLoss(ctx, a.run.Losses)
	}
	return end
}

// reportOutcomes submits the results of this node's runs in batches, and removes the runs from active.
func (ex *executor) reportOutcomes() {
	for first := range ex.outcomes {
		ends := []table.AttemptResult{first}
		for range min(len(ex.outcomes), table.MaxEnd-1) {
			ends = append(ends, <-ex.outcomes)
		}
		ex.storeOutcomes(ends)

		ex.mu.Lock()
		for _, end := range ends {
			if d := ex.active[end.Key]; d != nil && d.token == end.Token {
				delete(ex.active, end.Key)
			}
		}
		ex.mu.Unlock()

		if len(ends) > 1 {
			limits.Pause(ex.ctx, resultBatchDelay)
		}
	}
}

// storeOutcomes submits results, and retries until they are committed or the executor stops.
func (ex *executor) storeOutcomes(ends []table.AttemptResult) {
	for ex.ctx.Err() == nil {
		ctx, stop := context.WithTimeout(ex.ctx, 15*time.Second)
		statuses, err := ex.results.submit(ctx, ends)
		stop()
		for i, status := range statuses {
			if status == table.Stale {
				ex.log.Warn("jobs: a run was reassigned before this node finished it", "run", formatRunID(ends[i].Key, false /* isPart */))
			}
		}
		if err == nil {
			return
		}

		if ex.ctx.Err() == nil && !isTransient(err) {
			ex.log.Error("jobs: cannot store the outcomes of runs",
				"runs", len(ends), "first", formatRunID(ends[0].Key, false /* isPart */), "error", err)
		}
		sleep.On(ex.ctx, ex.clock, retryDelay)
	}
}

// appendLog appends text to the log of a run. If that fails, the text is dropped and the run continues.
func (s *Service) appendLog(k table.RunKey, attempt uint64, text string) {
	if text == "" {
		return
	}
	// The disk account counts StorageFull.
	if err := s.logs.Append(runlog.Run{Job: k.Job, Run: k.Run},
		runlog.Line{Part: k.Part, Attempt: uint32(attempt), Text: text}); err != nil && !errs.Has(err, errs.StorageFull) {
		s.log.Warn("jobs: failed to write part of a run's log", "run", formatRunID(k, false /* isPart */), "error", err)
	}
}

func reasonOf(err error) string {
	if err == nil {
		return ""
	}
	text := errs.From(err).Message
	if errs.Has(err, errs.Internal) {
		text = err.Error()
	}
	return fitReason(text)
}

// publish executes a run whose target is a message.
func (ex *executor) publish(ctx context.Context, a *assignment, texts *rendered) table.AttemptResult {
	target := a.spec.Target.Message
	if ex.outside.Publish == nil {
		return table.AttemptResult{Outcome: table.Failed, Reason: "messaging is disabled on this node (services.mq)"}
	}

	m := Message{Topic: target.Topic, ID: "job-" + a.vars.Run, Key: texts.messageKey, Headers: texts.headers, Content: []byte(texts.body)}
	if err := ex.retryRejected(ctx, func() error { return ex.outside.Publish(ctx, &m) }); err != nil {
		return endingFromError(err)
	}
	return table.AttemptResult{Outcome: table.Succeeded}
}
