package scheduling

import (
	"context"
	"math"

	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// loadChecks returns an agenda on which every job with open runs is to be checked now. Appliers announce later
// checks in events.
func loadChecks(v *state.View, now uint64) *agenda {
	checks := newAgenda()
	checks.lastHour = math.MaxUint32
	for _, job := range table.JobsWithOpenRuns(v) {
		checks.set(job, now)
	}
	return checks
}

// updateChecks records the checks that events ask for, and counts the runs that have ended as missed.
func (sc *scheduler) updateChecks(events []watch.Event, missedEvents bool) {
	if missedEvents {
		sc.checks = nil
	}

	for _, e := range events {
		change := e.Data.(*table.BacklogEvent)
		if change.Missed > 0 {
			sc.metrics.due.WithLabelValues("missed").Add(float64(change.Missed))
		}
		if sc.checks == nil {
			continue
		}
		for _, check := range change.Checks {
			sc.checks.advance(check.Job, check.At)
		}
	}
}

// expireRuns ends a batch of the waiting runs that have missed their start, and reports whether there may be more.
func (sc *scheduler) expireRuns(ctx context.Context, now uint64) (more bool) {
	if sc.checks != nil && !sc.checks.hasDueBy(now) {
		return false
	}

	var payload table.Expire
	err := sc.withView(ctx, func(v *state.View) (err error) {
		if sc.checks == nil {
			sc.checks = loadChecks(v, now)
		}
		payload.Jobs, err = sc.findJobsWithMissedRuns(v, now)
		return err
	})

	if err == nil && len(payload.Jobs) > 0 {
		err = submit(ctx, sc.replica, table.KindExpire, &payload)
	}
	if err != nil {
		sc.checks = nil
		sc.warnRetry(ctx, "failed to end the runs that have missed their start", err)
		return false
	}
	return sc.checks != nil && sc.checks.hasDueBy(now)
}

// findJobsWithMissedRuns carries out a batch of the checks that are due, and schedules the next ones.
func (sc *scheduler) findJobsWithMissedRuns(v *state.View, now uint64) (jobs []uint32, err error) {
	for work := 0; work < table.MaxScanned && len(jobs) < table.MaxFire; {
		due := sc.checks.takeDue(now, 1)
		if len(due) == 0 {
			break
		}
		job := due[0]
		check, err := table.CheckWaiting(v, job, now)
		if err != nil {
			return nil, err
		}
		work += 1 + check.Scanned

		switch {
		case check.HasMissed:
			jobs = append(jobs, job)
			sc.checks.set(job, now+1) // the command may leave it out
		case check.Next != table.Never:
			sc.checks.set(job, check.Next)
		}
	}
	return jobs, nil
}

// runsLatest returns the value of table.Rules.RunsLatest. The default window of the policy all must not skip
// the due time that the policy once would run.
func runsLatest(v *state.View, job uint32, head *table.Head, plan *table.Plan, now uint64) (bool, error) {
	if head.Rules.Missed != table.MissedAll || now <= plan.Cursor+head.Rules.MissedWindow {
		return false, nil
	}
	named, _, err := table.ReadNamedMisfire(v, job, head)
	return named.Window == "", err
}
