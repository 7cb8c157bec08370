package scheduling

import (
	"context"
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"nekoq/internal/leader"
	"nekoq/scheduling/internal/backlog"
	"nekoq/scheduling/internal/table"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// scheduler is the state of the leader's loop, which starts due jobs, dispatches waiting runs and enforces
// timeouts. A holder is a node or worker that executes runs.
type scheduler struct {
	*Service
	agenda            *agenda
	backlog           *backlog.Backlog // nil if it must be loaded
	checks            *agenda          // when to look for missed runs of each job; nil if it must be loaded
	agendaStale       bool             // the agenda must be reloaded
	dispatchNeeded    bool             // a waiting run may have become dispatchable, or a holder may have died
	waiting           bool             // runs are waiting, so try to dispatch on every tick
	lastTimeoutCheck  time.Time
	timeoutCheckDelay time.Duration // minimum time between calls of enforceTimeouts
}

// runScheduler runs the scheduler for one term of leadership.
func (s *Service) runScheduler(ctx context.Context, _ uint64) {
	sc := &scheduler{Service: s, agenda: newAgenda(), agendaStale: true, dispatchNeeded: true}
	loop := leader.Loop{
		Clock:    s.clock,
		Interval: s.cfg.Load().Tick,
		Events:   s.events,
		Subscriptions: []leader.Subscription{
			{Topic: table.TopicDue, Handle: sc.updateAgenda, Buffer: watch.DefaultBuffer},
			{Topic: table.TopicBacklog, Handle: sc.updateBacklog, Buffer: watch.DefaultBuffer},
			{Topic: table.TopicWork, Handle: func([]watch.Event, bool) { sc.dispatchNeeded = true }},
		},
		First: leader.Wait(),
	}

	loop.Run(ctx, func(w leader.Wakeup) leader.Next {
		if w.Timer && sc.waiting {
			sc.dispatchNeeded = true
		}
		if w.Timer && sc.backlog != nil {
			sc.backlog.WakeRandom(gatesPerTick)
		}
		if sc.step(ctx) {
			return leader.Again()
		}

		loop.Interval = sc.tickInterval()
		return leader.Wait()
	})
}

// idleTick is how often the leader wakes up while nothing is due soon. Changes wake it at once.
const idleTick = 200 * time.Millisecond

func (sc *scheduler) tickInterval() time.Duration {
	tick := sc.cfg.Load().Tick
	if sc.agendaStale || sc.waiting || sc.agenda.hasDueBy(millis(sc.clock.Now())+aheadMillis) {
		return tick
	}
	return max(tick, idleTick)
}

// step runs one iteration of the loop, and reports whether more work may be ready.
func (sc *scheduler) step(ctx context.Context) (more bool) {
	now := millis(sc.clock.Now())
	if sc.agendaStale || sc.agenda.lastHour < table.HourOf(now)+1 {
		if err := sc.withView(ctx, func(v *state.View) error { return sc.agenda.load(v, now, sc.agendaStale) }); err != nil {
			sc.warnRetry(ctx, "cannot read the scheduled times", err)
			return false
		}
		sc.agendaStale = false
	}

	expired := sc.expireRuns(ctx, now)
	fired := sc.fireDueJobs(ctx, now)
	if sc.dispatchNeeded {
		sc.dispatchNeeded = false
		gone := sc.reapHolders(ctx)
		dispatched := sc.dispatchWaiting(ctx, now)
		sc.dispatchNeeded = sc.rewindJobs(ctx) || gone || dispatched
	}
	if since := sc.clock.Now().Sub(sc.lastTimeoutCheck); since < 0 || since >= max(sc.timeoutCheckDelay, time.Second) {
		sc.enforceTimeouts(ctx)
	}
	return expired || fired || sc.dispatchNeeded || sc.parseAhead(ctx, now)
}

const (
	aheadMillis = 3000
	aheadBatch  = 200 // jobs parsed between two checks for due jobs
)

// parseAhead caches the schedules and definitions of jobs that are due soon, so that parsing does not
// delay their runs. It ignores errors, which recur and are reported when the job is due.
func (sc *scheduler) parseAhead(ctx context.Context, now uint64) (more bool) {
	jobs := sc.agenda.listAhead(now+aheadMillis, aheadBatch)
	if len(jobs) == 0 {
		return false
	}

	_ = sc.withView(ctx, func(v *state.View) error {
		for _, job := range jobs {
			if head, ok, _ := table.ReadHead(v, job); ok {
				sc.schedulesOf(v, job, head)(head.Version)
				_, _ = sc.renderer.loadDefinition(v, job, head, head.Version)
			}
		}
		return nil
	})
	return len(jobs) == aheadBatch
}

// updateAgenda records the due times that have changed.
func (sc *scheduler) updateAgenda(events []watch.Event, missed bool) {
	sc.agendaStale = sc.agendaStale || missed
	for _, e := range events {
		sc.agenda.set(binary.BigEndian.Uint32(e.Key), e.Data.(uint64))
	}
}

func (sc *scheduler) warnRetry(ctx context.Context, msg string, err error) {
	if ctx.Err() == nil {
		sc.log.Warn("jobs: "+msg+"; will retry", "error", err)
	}
}

// propose submits a command on the node's own behalf, and returns its decoded result.
func propose[A any, P record.Pointer[A]](ctx context.Context, to replica.Proposer, kind command.Kind, payload record.Fields) (A, error) {
	ctx, stop := context.WithTimeout(replica.AsNode(ctx, "jobs"), 10*time.Second)
	defer stop()
	result, _, err := replica.SubmitFor[A, P](ctx, to, kind, payload)
	return result, err
}

// submit is propose for a command without a result.
func submit(ctx context.Context, to replica.Proposer, kind command.Kind, payload record.Fields) error {
	ctx, stop := context.WithTimeout(replica.AsNode(ctx, "jobs"), 10*time.Second)
	defer stop()
	_, err := replica.Submit(ctx, to, kind, record.Encode(payload))
	return err
}

// fireDueJobs decides the due times of a batch of jobs, and submits them as one command.
func (sc *scheduler) fireDueJobs(ctx context.Context, now uint64) (more bool) {
	jobs := sc.agenda.takeDue(now, table.MaxFire)
	if len(jobs) == 0 {
		return false
	}
	payload := table.Fire{Now: now}
	err := sc.withView(ctx, func(v *state.View) error {
		route := newRouter(v, sc.workerAccess.mayWork, &sc.areas)
		runs := 0
		for i, job := range jobs {
			if runs >= table.MaxFire {
				for _, later := range jobs[i:] {
					sc.agenda.set(later, now)
				}
				break
			}
			item, ok, err := sc.decideJob(v, route, job, now)
			if err != nil {
				return err
			}
			if ok {
				payload.Items = append(payload.Items, item)
				runs += len(item.Runs)
			}
		}
		payload.Holders = route.holders
		return nil
	})
	if err == nil && len(payload.Items) == 0 {
		return false
	}

	var unapplied table.Indexes
	if err == nil {
		unapplied, err = propose[table.Indexes](ctx, sc.replica, table.KindFire, &payload)
	}
	if err != nil { // the command may have been applied, so reload the agenda
		sc.agendaStale = true
		sc.warnRetry(ctx, "failed to start scheduled runs", err)
		return false
	}
	sc.metrics.countFired(payload.Items)
	for i := range payload.Items {
		sc.agenda.set(payload.Items[i].Job, payload.Items[i].Next)
	}
	for _, at := range unapplied.At { // the job changed or the budget ran out: decide again
		sc.agenda.set(payload.Items[at].Job, now)
	}
	return true
}

// decideJob decides a job's due times and picks holders for its new runs.
func (sc *scheduler) decideJob(v *state.View, route *router, job uint32, now uint64) (f table.Firing, ok bool, err error) {
	head, plan, exists, err := table.ReadJob(v, job)
	if err != nil || !exists {
		return f, false, err
	}
	if head.Rules.RunsLatest, err = runsLatest(v, job, head, plan, now); err != nil {
		return f, false, err
	}
	f, ok = decide(now, head, plan, sc.schedulesOf(v, job, head))
	if !ok {
		sc.agenda.set(job, plan.Next)
		return f, false, nil
	}

	f.Job = job
	if sc.hasRivals(&head.Rules) {
		return f, true, nil // Without picks, its runs wait for their turn.
	}

	for i := range f.Runs {
		number := plan.Seq + uint64(i) + 1
		run := &table.Run{Due: f.Runs[i].Due, Version: f.Runs[i].Version}
		key, err := sc.hashKey(v, job, head, number, run)
		if err != nil {
			return f, false, err
		}
		f.Runs[i].Picks = route.pickRun(head, table.RunKey{Job: job, Run: number}, run, key)
	}
	return f, true, nil
}

// hashKey returns the key of a run for hash routing, or "" for other routing modes.
func (sc *scheduler) hashKey(v *state.View, job uint32, head *table.Head, number uint64, run *table.Run) (string, error) {
	if head.Rules.Mode != routeHash {
		return "", nil
	}
	if head.Rules.HashKey == "" {
		return head.Area + "/" + head.Name, nil
	}
	a, err := sc.renderer.loadAssignment(v, table.RunKey{Job: job, Run: number}, run)
	if err != nil {
		return "", err
	}
	key, err := a.render(a.texts.key, noEscape, smallBudget())
	if err != nil { // dispatch the run anyway; the error is reported when it is rendered
		return strconv.FormatUint(number, 10), nil
	}
	return key, nil
}

// rewindJobs rewinds a batch of jobs, if the clock went back.
func (sc *scheduler) rewindJobs(ctx context.Context) (more bool) {
	err := sc.withView(ctx, func(v *state.View) error { _, more = v.Get(table.Numbers, table.RewindKey); return nil })
	if more {
		_, err = replica.Submit(replica.AsNode(ctx, "jobs"), sc.replica, table.KindRewind, nil)
	}
	if err != nil {
		sc.waiting = true // retry on the next tick
		sc.warnRetry(ctx, "failed to follow the clock back", err)
	}
	return more && err == nil
}

// reapHolders ends the attempts of dead holders as lost.
func (sc *scheduler) reapHolders(ctx context.Context) (more bool) {
	gone, err := replica.Read(ctx, sc.replica, replica.Stale, func(v *state.View) []table.Candidate {
		return slices.Collect(table.PoolOf(v).All(table.Dead, ""))
	})

	for _, holder := range gone {
		if sc.backlog != nil {
			sc.backlog.ResetPinned(holder.ID) // They are orphans now.
		}
		if err = submit(ctx, sc.replica, table.KindLose, &table.Lose{Holder: holder.ID}); err != nil {
			break
		}
	}
	if err != nil {
		sc.waiting = true // retry on the next tick
		sc.warnRetry(ctx, "failed to reassign the runs of a lost worker", err)
		return false
	}
	return len(gone) > 0
}

// maxTimeoutCheckDelay keeps one slow check from suspending timeouts for long.
const maxTimeoutCheckDelay = 10 * time.Second

// enforceTimeouts cancels attempts that have timed out, and forcibly ends those whose holder has not
// confirmed a cancellation within KillGrace. It scans all running attempts, so it runs less often when
// the scan is slow.
func (sc *scheduler) enforceTimeouts(ctx context.Context) {
	began := sc.clock.Now()
	now, grace := millis(began), uint64(sc.cfg.Load().KillGrace.Milliseconds())

	var payload table.Cancel
	err := sc.withView(ctx, func(v *state.View) error {
		// Nodes enforce timeouts themselves, so they get extra time to report. Workers must be told.
		nodeGrace := func(holder uint64) uint64 {
			if h := table.GetHolder(v, holder); h != nil && h.Node != "" {
				return grace / 2
			}
			return 0
		}

		return table.EachHeld(v, 0, func(k table.RunKey, run *table.Run) bool {
			if run.Cancelled > 0 {
				if run.Cancelled+grace <= now && !sc.mayBeUnaware(v, k, run, now) {
					outcome := run.CancelOutcome
					if head, ok, _ := table.ReadHead(v, k.Job); ok && outcome == table.TimedOut {
						outcome = timeoutOutcome(head.Rules.FailLost, head.Rules.Retries > 0)
					}
					payload.Items = append(payload.Items, table.CancelItem{Key: k, Outcome: outcome, Reason: run.Reason, Force: true})
				}
			} else if head, ok, err := table.ReadHead(v, k.Job); err == nil && ok && run.Started+head.Rules.Timeout+nodeGrace(run.Holder) <= now {
				outcome := uint8(table.TimedOut)
				if nodeGrace(run.Holder) > 0 { // the target of an aborted request may still be working
					outcome = timeoutOutcome(head.Rules.FailLost, head.Rules.Retries > 0)
				}
				payload.Items = append(payload.Items, table.CancelItem{
					Key:     k,
					Outcome: outcome,
					Reason:  "timed out after " + (time.Duration(head.Rules.Timeout) * time.Millisecond).String(),
				})
			}
			return len(payload.Items) < table.MaxGive
		})
	})

	if err == nil && len(payload.Items) > 0 {
		err = submit(ctx, sc.replica, table.KindCancel, &payload)
	}
	if err != nil && !errs.Has(err, errs.Canceled) {
		sc.warnRetry(ctx, "failed to check unfinished runs", err)
	}

	sc.lastTimeoutCheck = sc.clock.Now()
	sc.timeoutCheckDelay = min(50*sc.lastTimeoutCheck.Sub(began), maxTimeoutCheckDelay)
}
