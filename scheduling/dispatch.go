package scheduling

import (
	"context"
	"slices"

	"nekoq/scheduling/internal/backlog"
	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
	"nekoq/services/watch"
)

const (
	// maxDispatchSteps bounds the runs and queues that one round examines, so that due jobs are not delayed.
	maxDispatchSteps = 5 * table.MaxGive

	// gatesPerTick is how many limits and lanes are checked on each tick. It covers what no event announces,
	// such as a worker that regains its permission.
	gatesPerTick = 32
)

// updateBacklog follows the changes of waiting runs, and of what they wait for.
func (sc *scheduler) updateBacklog(events []watch.Event, missed bool) {
	sc.updateChecks(events, missed)
	sc.dispatchNeeded = true
	if missed {
		sc.backlog = nil
	}
	if sc.backlog == nil {
		return
	}

	for _, e := range events {
		change := e.Data.(*table.BacklogEvent)
		for _, run := range change.Runs {
			if run.Removed {
				sc.backlog.Remove(run.Key)
			} else {
				sc.backlog.Add(backlog.Run{Key: run.Key, NotBefore: run.NotBefore})
			}
		}
		for _, job := range change.Jobs {
			sc.backlog.ResetJob(job)
		}
		for _, name := range change.Freed {
			sc.backlog.Wake(name)
		}
	}
}

func loadBacklog(v *state.View) *backlog.Backlog {
	b := backlog.New()
	table.EachWaiting(v, func(k table.RunKey, notBefore uint64) { b.Add(backlog.Run{Key: k, NotBefore: notBefore}) })
	return b
}

// dispatchWaiting assigns the oldest waiting runs that can start to holders, in one command. It also ends
// orphans: parts that are pinned to a dead holder.
func (sc *scheduler) dispatchWaiting(ctx context.Context, now uint64) (more bool) {
	round := dispatchRound{scheduler: sc, woken: map[string]bool{}}
	err := sc.withView(ctx, func(v *state.View) error {
		if sc.backlog == nil {
			sc.backlog = loadBacklog(v)
		}
		round.route = newRouter(v, sc.workerAccess.mayWork, &sc.areas)
		defer round.restore()
		return round.fill(now)
	})

	if err == nil && len(round.orphans.Items) > 0 {
		err = submit(ctx, sc.replica, table.KindCancel, &round.orphans)
	}
	if err == nil && len(round.payload.Items) > 0 {
		round.payload.Holders = round.route.holders
		err = submit(ctx, sc.replica, table.KindGive, &round.payload)
	}
	if err != nil {
		sc.waiting = true
		sc.warnRetry(ctx, "failed to dispatch waiting runs", err)
		return false
	}

	sc.waiting = sc.backlog.Len() > 0
	return len(round.payload.Items) > 0 || round.steps == maxDispatchSteps
}

// dispatchRound collects the commands of one call of dispatchWaiting.
type dispatchRound struct {
	*scheduler
	route   *router
	steps   int
	payload table.Dispatch
	orphans table.Cancel
	taken   []backlog.Run   // the runs in payload and orphans
	woken   map[string]bool // by wakeRivals
}

// fill takes runs from the backlog until all others are asleep, or the command is full.
func (d *dispatchRound) fill(now uint64) error {
	for ; d.steps < maxDispatchSteps; d.steps++ {
		run, needs, parkedAt, ok := d.backlog.Oldest(now)
		isFull := len(d.taken) >= table.MaxGive || d.route.splitBytes >= maxSplitBytes
		if !ok || isFull {
			return nil
		}

		if gate, closed := d.route.findClosed(needs, parkedAt); closed {
			d.backlog.Park(needs, gate)
		} else if err := d.examine(run, needs); err != nil {
			return err
		}
	}
	return nil
}

// examine takes a run, or parks it at the gate that stops it.
func (d *dispatchRound) examine(waiting backlog.Run, needs backlog.Needs) error {
	v, k := d.route.view, waiting.Key
	run, exists, err := table.ReadRun(v, k)
	if err != nil {
		return err
	}
	if !exists || run.State != table.Ready || run.NotBefore != waiting.NotBefore {
		d.backlog.Remove(k) // The view is ahead of the events. If the run waits again, one of them adds it.
		return nil
	}
	head, _, err := table.ReadHead(v, k.Job)
	if err != nil {
		return err
	}

	if h := table.GetHolder(v, run.Pin); run.Pin != 0 && (h == nil || h.Gone) {
		d.orphans.Items = append(d.orphans.Items, table.CancelItem{Key: k, Outcome: table.Lost, Reason: "the worker was lost"})
		d.take(waiting)
		return nil
	}

	needs.Pin = run.Pin
	if gate, closed := d.route.closedLimit(&head.Rules, &needs); closed {
		d.backlog.Block(waiting, needs, gate)
		return nil
	}

	if d.wakeRivals(&head.Rules) {
		return nil
	}

	key, err := d.hashKey(v, k.Job, head, k.Run, &run)
	if err != nil {
		return err
	}
	picks := d.route.pickRun(head, k, &run, key)
	if len(picks) == 0 {
		needs.Route = d.route.routeGate(head, k, &run, key)
		d.backlog.Block(waiting, needs, needs.Route)
		return nil
	}

	d.payload.Items = append(d.payload.Items, table.DispatchItem{Key: k, Picks: picks})
	d.take(waiting)
	return nil
}

// wakeRivals gives older runs the first turn at a job's limits and lane, since the view may show room that no
// event has announced yet. It reports whether the oldest run must be looked up again.
func (d *dispatchRound) wakeRivals(rules *table.Rules) (woke bool) {
	wake := func(name string) {
		if !d.woken[name] && d.backlog.HasWaiters(name) {
			d.backlog.Wake(name)
			d.woken[name] = true
			woke = true
		}
	}

	wake(rules.Lane)
	for _, name := range rules.Limits {
		wake(name)
	}
	return woke
}

// hasRivals reports whether other runs wait for the limits or the lane of a job.
func (sc *scheduler) hasRivals(rules *table.Rules) bool {
	if sc.backlog == nil {
		return false
	}
	return sc.backlog.HasWaiters(rules.Lane) || slices.ContainsFunc(rules.Limits, sc.backlog.HasWaiters)
}

func (d *dispatchRound) take(run backlog.Run) {
	d.backlog.Remove(run.Key)
	d.taken = append(d.taken, run)
}

// restore takes back what the round has assumed, because its commands may fail or be applied only in part.
// Events then report what has happened.
func (d *dispatchRound) restore() {
	for _, run := range d.taken {
		d.backlog.Add(run)
	}

	for name := range d.route.reservedLimits {
		d.backlog.Wake(name)
	}
	for _, id := range d.route.holders {
		for _, lane := range table.GetHolder(d.route.view, id).Lanes {
			d.backlog.Wake(lane)
		}
	}
}
