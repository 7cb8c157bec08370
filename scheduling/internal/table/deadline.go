package table

import (
	"fmt"
	"math"
	"time"
)

// The decisions about runs that wait too long are pure functions. Appliers store their texts, which must not change.

// Never is the deadline of a run that may start at any time.
const Never uint64 = math.MaxUint64

// Deadline is the last time at which a run may start, and the reason that is recorded if it does not.
type Deadline struct {
	At     uint64
	option string
	within uint64
}

// Reason describes a run that has missed the deadline.
func (d Deadline) Reason() string {
	return fmt.Sprintf("missed: not started within %s (%s)", time.Duration(d.within)*time.Millisecond, d.option)
}

// StartWithinDeadline returns the deadline that start_within gives a run. Unlike the misfire policy, it still applies
// after the assignment, until the work begins.
func (r *Rules) StartWithinDeadline(run *Run) Deadline {
	if r.StartWithin == 0 || run.Cause == ByBackfill {
		return Deadline{At: Never}
	}
	return Deadline{At: run.Due + r.StartWithin, option: "start_within", within: r.StartWithin}
}

// StartDeadline returns the earliest deadline that a run has by its age alone. A backfill has none, because its
// times are old on purpose.
func (r *Rules) StartDeadline(run *Run) Deadline {
	deadline := r.StartWithinDeadline(run)
	limit := func(option string, within uint64) {
		if run.Due+within < deadline.At {
			deadline = Deadline{At: run.Due + within, option: option, within: within}
		}
	}

	switch {
	case run.Cause != BySchedule:
	case r.Missed == MissedSkip:
		limit("misfire.grace", r.Grace)
	case r.Missed == MissedAll && r.MissedWindow > 0:
		limit("misfire.window", max(r.MissedWindow, r.Grace))
	}
	return deadline
}

// HostDeadline is StartDeadline for a run that waits for offline hosts, where later runs cannot supersede it. next
// is the job's next due time, or 0.
func (r *Rules) HostDeadline(run *Run, next uint64) Deadline {
	deadline := r.StartDeadline(run)
	pilesUp := r.Missed == MissedOnce && r.Concurrency == Allow && run.Cause == BySchedule
	if !pilesUp || next == 0 {
		return deadline
	}

	if superseded := max(next, run.Due+r.Grace); superseded < deadline.At {
		return Deadline{At: superseded, option: "misfire policy once", within: superseded - run.Due}
	}
	return deadline
}

// isMisfire reports whether a waiting run has outlasted the grace period.
func (r *Rules) isMisfire(run *Run, now uint64) bool {
	return run.Cause == BySchedule && now > run.Due+r.Grace
}

// nextCheck returns the first time after now at which a waiting run becomes a misfire or misses its deadline.
func (r *Rules) nextCheck(run *Run, now uint64) uint64 {
	last := r.StartDeadline(run).At
	if run.Cause == BySchedule && !r.isMisfire(run, now) {
		last = min(last, run.Due+r.Grace)
	}
	if last == Never {
		return Never
	}
	return last + 1
}

// missedRun is a waiting run that must not start any more.
type missedRun struct {
	OpenRun
	reason string
}

// result is Lost after a worker's unconfirmed attempt, because the worker may have died just after beginning it.
func (m *missedRun) result(now uint64) Result {
	if m.Run.Unconfirmed && !m.Run.NeverBegun {
		return Result{Outcome: Lost, Reason: m.reason + "; " + m.Run.Worker + " never confirmed the run", Ended: now}
	}
	return Result{Outcome: Skipped, Reason: m.reason, Ended: now}
}

// findMissed applies start_within and the misfire policy to a job's unstarted runs, which are ordered oldest first.
// It returns the missed ones, newest first, and when to check the others again. isDueAgain says that a newer
// scheduled run is about to be added.
func (r *Rules) findMissed(unstarted []OpenRun, now uint64, isDueAgain bool) (missed []missedRun, next uint64) {
	next = Never
	superseded := isDueAgain
	keptMisfires := uint64(0)

	for i := len(unstarted) - 1; i >= 0; i-- {
		run := &unstarted[i].Run
		isMisfire := r.isMisfire(run, now)

		switch deadline := r.StartDeadline(run); {
		case now > deadline.At:
			missed = append(missed, missedRun{unstarted[i], deadline.Reason()})
		case isMisfire && r.Missed == MissedOnce && superseded:
			missed = append(missed, missedRun{unstarted[i], "missed: a later time runs in its place (misfire policy once)"})
		case isMisfire && r.Missed == MissedAll && keptMisfires >= r.MaxMissed:
			missed = append(missed, missedRun{unstarted[i], fmt.Sprintf("missed: %d later missed times wait (misfire.most)", keptMisfires)})
		default:
			next = min(next, r.nextCheck(run, now))
			superseded = superseded || run.Cause == BySchedule
			if isMisfire {
				keptMisfires++
			}
		}
	}
	return missed, next
}
