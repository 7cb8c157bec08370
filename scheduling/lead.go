package scheduling

import (
	"context"
	"strconv"
	"time"

	"nekoq/internal/leader"
	"nekoq/scheduling/internal/table"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// scheduler is the loop that decides due times and gives runs out while this node leads.
type scheduler struct {
	*Service
	agenda  *agenda
	stale   bool // the agenda is to be read anew
	look    bool // something may have come up for those who wait
	waiting bool // runs wait
	checked time.Time
	pause   time.Duration // until the next check of open runs
	orphans uint64        // when runs were looked for that nobody can do any more
}

// lead runs the scheduler for one term.
func (s *Service) lead(ctx context.Context, _ uint64) {
	l := &scheduler{Service: s, agenda: newAgenda(), stale: true, look: true}
	loop := leader.Loop{
		Clock:    s.clock,
		Interval: s.cfg.Load().Tick,
		Events:   s.events,
		Subscriptions: []leader.Subscription{
			{Topic: table.TopicDue, Handle: l.updateAgenda, Buffer: watch.DefaultBuffer},
			{Topic: table.TopicWork, Handle: func([]watch.Event, bool) { l.look = true }},
		},
		First: leader.Wait(),
	}

	loop.Run(ctx, func(w leader.Wakeup) leader.Next {
		if w.Timer && l.waiting {
			l.look = true
		}
		if l.pass(ctx) {
			return leader.Again()
		}

		loop.Interval = l.choosePeriod()
		return leader.Wait()
	})
}

// idleTick is how often the leader wakes up while nothing is due soon. Changes wake it at once.
const idleTick = 200 * time.Millisecond

func (l *scheduler) choosePeriod() time.Duration {
	tick := l.cfg.Load().Tick
	if l.stale || l.waiting || l.agenda.hasDueBy(millis(l.clock.Now())+aheadMillis) {
		return tick
	}
	return max(tick, idleTick)
}

// pass does once what there is to do, and tells whether there may be more.
func (l *scheduler) pass(ctx context.Context) (more bool) {
	now := millis(l.clock.Now())
	if l.stale || l.agenda.lastHour < table.HourOf(now)+1 {
		if err := l.withView(ctx, func(v *state.View) error { return l.agenda.load(v, now, l.stale) }); err != nil {
			l.complain(ctx, "cannot read the scheduled times", err)
			return false
		}
		l.stale = false
	}

	fired := l.fire(ctx, now)
	if l.look {
		l.look = false
		gone := l.loseHolders(ctx)
		gave := l.giveWaiting(ctx, now)
		l.look = gone || gave
	}
	if since := l.clock.Now().Sub(l.checked); since < 0 || since >= max(l.pause, time.Second) {
		l.checkOpen(ctx)
	}
	return fired || l.look || l.parseAhead(ctx, now)
}

const (
	aheadMillis = 3000
	aheadStep   = 200 // jobs between two looks for what is due
)

// parseAhead parses the schedules and definitions of jobs that are due soon, so that their runs
// don't wait for it. What fails here fails again then, and is told.
func (l *scheduler) parseAhead(ctx context.Context, now uint64) (more bool) {
	jobs := l.agenda.listAhead(now+aheadMillis, aheadStep)
	if len(jobs) == 0 {
		return false
	}

	_ = l.withView(ctx, func(v *state.View) error {
		for _, job := range jobs {
			if head, ok, _ := table.ReadHead(v, job); ok {
				l.schedulesOf(v, job, head)(head.Version)
				_, _ = l.loadDefinition(v, job, head, head.Version)
			}
		}
		return nil
	})
	return len(jobs) == aheadStep
}

// updateAgenda records the due times that have changed.
func (l *scheduler) updateAgenda(events []watch.Event, missed bool) {
	l.stale = l.stale || missed
	for _, e := range events {
		l.agenda.set(readJobKey(e.Key), e.Data.(uint64))
	}
}

func (l *scheduler) complain(ctx context.Context, what string, err error) {
	if ctx.Err() == nil {
		l.log.Warn("jobs: "+what+"; will retry", "error", err)
	}
}

// propose carries a command of the leader's own.
func propose[A any, P record.Pointer[A]](ctx context.Context, s *Service, kind command.Kind, payload record.Fields) (A, error) {
	ctx, stop := context.WithTimeout(replica.AsNode(ctx, "jobs"), 10*time.Second)
	defer stop()
	answer, _, err := replica.SubmitFor[A, P](ctx, s.replica, kind, payload)
	return answer, err
}

// submit is propose for a command without a result.
func (s *Service) submit(ctx context.Context, kind command.Kind, payload record.Fields) error {
	ctx, stop := context.WithTimeout(replica.AsNode(ctx, "jobs"), 10*time.Second)
	defer stop()
	_, err := replica.Submit(ctx, s.replica, kind, record.Encode(payload))
	return err
}

// fire decides what is due, in one command.
func (l *scheduler) fire(ctx context.Context, now uint64) (more bool) {
	jobs := l.agenda.takeDue(now, table.MaxFire)
	if len(jobs) == 0 {
		return false
	}
	payload := table.Fire{Now: now}
	err := l.withView(ctx, func(v *state.View) error {
		route, err := newRouter(v)
		if err != nil {
			return err
		}
		runs := 0
		for i, job := range jobs {
			if runs >= table.MaxFire {
				for _, later := range jobs[i:] {
					l.agenda.set(later, now)
				}
				break
			}
			item, ok, err := l.decideJob(v, route, job, now)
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

	var left table.Places
	if err == nil {
		left, err = propose[table.Places](ctx, l.Service, table.KindFire, &payload)
	}
	if err != nil { // it may have taken effect: the rows tell
		l.stale = true
		l.complain(ctx, "failed to start scheduled runs", err)
		return false
	}
	l.metrics.countFired(payload.Items)
	for i := range payload.Items {
		l.agenda.set(payload.Items[i].Job, payload.Items[i].Next)
	}
	for _, at := range left.At { // changed meanwhile
		l.agenda.set(payload.Items[at].Job, now)
	}
	return true
}

// decideJob reads a job and decides its due times.
func (l *scheduler) decideJob(v *state.View, route *router, job uint32, now uint64) (f table.Firing, ok bool, err error) {
	head, plan, there, err := table.ReadJob(v, job)
	if err != nil || !there {
		return f, false, err
	}
	f, ok = decide(now, head, plan, l.schedulesOf(v, job, head))
	if !ok {
		l.agenda.set(job, plan.Next)
		return f, false, nil
	}

	f.Job = job
	for i := range f.Runs {
		number := plan.Seq + uint64(i) + 1
		run := &table.Run{Due: f.Runs[i].Due, Version: f.Runs[i].Version}
		key, err := l.hashKey(v, job, head, number, run)
		if err != nil {
			return f, false, err
		}
		f.Runs[i].Picks = route.pickRun(v, &head.Rules, table.RunKey{Job: job, Run: number}, run, key)
	}
	return f, true, nil
}

// hashKey gives what hash routing goes by.
func (l *scheduler) hashKey(v *state.View, job uint32, head *table.Head, number uint64, run *table.Run) (string, error) {
	if head.Rules.Mode != routeHash {
		return "", nil
	}
	if head.Rules.HashKey == "" {
		return head.Area + "/" + head.Name, nil
	}
	work, err := l.prepare(v, table.RunKey{Job: job, Run: number}, run)
	if err != nil {
		return "", err
	}
	key, err := work.render(work.texts.key, asPlain, smallBudget())
	if err != nil { // a run whose key can't be made is given to somebody, who says so
		return strconv.FormatUint(number, 10), nil
	}
	return key, nil
}

// loseHolders ends the runs of processes that are gone.
func (l *scheduler) loseHolders(ctx context.Context) (more bool) {
	var gone []uint64
	err := l.withView(ctx, func(v *state.View) error {
		table.EachHolder(v, 0, func(id uint64, h *table.Holder) bool {
			if h.Gone {
				gone = append(gone, id)
			}
			return true
		})
		return nil
	})

	for _, id := range gone {
		if err = l.submit(ctx, table.KindLose, &table.Lose{Holder: id}); err != nil {
			break
		}
	}
	if err != nil {
		l.waiting = true // look again with the next tick
		l.complain(ctx, "failed to reassign the runs of a lost worker", err)
		return false
	}
	return len(gone) > 0
}

// giveWaiting gives out runs that wait, in one command.
func (l *scheduler) giveWaiting(ctx context.Context, now uint64) (more bool) {
	var payload table.Give
	var orphans table.Cancel // parts for a worker that is gone
	thorough := l.orphans+1000 < now
	if thorough {
		l.orphans = now
	}

	l.waiting = false
	err := l.withView(ctx, func(v *state.View) error {
		route, err := newRouter(v)
		if err != nil {
			return err
		}

		table.EachLane(v, now, func(lane string) func(table.RunKey) bool {
			l.waiting = true
			if err != nil || !thorough && !route.hasRoom(lane) {
				return nil
			}

			// Where nobody has room, only parts for workers that are gone are looked for.
			left := 5 * table.MaxGive
			return func(k table.RunKey) bool {
				var picks []uint64
				var orphan bool
				if picks, orphan, err = l.pickWaiting(v, route, k); err != nil {
					return false
				}
				if orphan {
					orphans.Items = append(orphans.Items, table.Cancelling{Key: k, Why: table.Lost, Reason: "the worker was lost"})
				}
				if len(picks) > 0 {
					payload.Items = append(payload.Items, table.Giving{Key: k, Picks: picks})
				}
				if left--; len(picks) == 0 && !route.hasRoom(lane) {
					left = min(left, 100)
				}
				return len(payload.Items) < table.MaxGive && left > 0
			}
		})

		payload.Holders = route.holders
		return err
	})

	if err == nil && len(orphans.Items) > 0 {
		err = l.submit(ctx, table.KindCancel, &orphans)
	}
	if err == nil && len(payload.Items) == 0 {
		return false
	}
	if err == nil {
		err = l.submit(ctx, table.KindGive, &payload)
	}
	if err != nil {
		l.waiting = true
		l.complain(ctx, "failed to dispatch waiting runs", err)
		return false
	}
	return true
}

// pickWaiting chooses who gets a run that waits. orphan tells that the only one that may have it
// is gone.
func (l *scheduler) pickWaiting(v *state.View, route *router, k table.RunKey) (picks []uint64, orphan bool, err error) {
	run, ok, err := table.ReadRun(v, k)
	if err != nil || !ok {
		return nil, false, err
	}
	head, ok, err := table.ReadHead(v, k.Job)
	if err != nil || !ok {
		return nil, false, err
	}
	if run.Pin != 0 {
		if h := table.GetHolder(v, run.Pin); h == nil || h.Gone {
			return nil, true, nil
		}
	}
	key, err := l.hashKey(v, k.Job, head, k.Run, &run)
	if err != nil {
		return nil, false, err
	}
	return route.pickRun(v, &head.Rules, k, &run, key), false, nil
}

// maxCheckPause keeps one slow check from suspending timeouts for long.
const maxCheckPause = 10 * time.Second

// checkOpen ends runs that take too long, and those whose holder was told to end them and does
// not answer. It looks at all that are given out, and so less often when these are many.
func (l *scheduler) checkOpen(ctx context.Context) {
	began := l.clock.Now()
	now, grace := millis(began), uint64(l.cfg.Load().KillGrace.Milliseconds())

	var payload table.Cancel
	err := l.withView(ctx, func(v *state.View) error {
		// Nodes end their runs in time by themselves; workers are told.
		own := func(holder uint64) uint64 {
			if h := table.GetHolder(v, holder); h != nil && h.Node != "" {
				return grace / 2
			}
			return 0
		}

		return table.EachHeld(v, 0, func(k table.RunKey, run *table.Run) bool {
			if run.Cancelled > 0 {
				if run.Cancelled+grace <= now {
					why := run.Why
					if head, ok, _ := table.ReadHead(v, k.Job); ok && why == table.TimedOut {
						why = timeoutOutcome(head.Rules.FailLost, head.Rules.Retries > 0)
					}
					payload.Items = append(payload.Items, table.Cancelling{Key: k, Why: why, Reason: run.Reason, Force: true})
				}
			} else if head, ok, err := table.ReadHead(v, k.Job); err == nil && ok && run.Started+head.Rules.Timeout+own(run.Holder) <= now {
				why := uint8(table.TimedOut)
				if own(run.Holder) > 0 { // the target of an aborted request may still be working
					why = timeoutOutcome(head.Rules.FailLost, head.Rules.Retries > 0)
				}
				payload.Items = append(payload.Items, table.Cancelling{Key: k, Why: why, Reason: "timed out after " + (time.Duration(head.Rules.Timeout) * time.Millisecond).String()})
			}
			return len(payload.Items) < table.MaxGive
		})
	})

	if err == nil && len(payload.Items) > 0 {
		err = l.submit(ctx, table.KindCancel, &payload)
	}
	if err != nil && !errs.Has(err, errs.Canceled) {
		l.complain(ctx, "failed to check unfinished runs", err)
	}

	l.checked = l.clock.Now()
	l.pause = min(50*l.checked.Sub(began), maxCheckPause)
}
