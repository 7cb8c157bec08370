package table

import (
	"encoding/json"
	"time"

	"nekoq/internal/clusterversion"
)

// The leader decides only the due times that follow a job's definition. A program that sets "at" to the present
// always misses that by the time its request arrives, so the command that defines the job decides such a time itself.

// MaxPassedMillis is how late a new "at" can be, and still run. An older one is more likely to come from an old file,
// whose job has already run elsewhere.
const MaxPassedMillis = 60_000

// at returns the field "at" of the schedule, or the zero time.
func (r *Rules) at() time.Time {
	var schedule struct {
		At time.Time `json:"at"`
	}
	_ = json.Unmarshal(r.Schedule, &schedule) // it fails for a job without a schedule
	return schedule.At
}

// isOnlyTime reports whether a run is the one of a schedule with "at". Such a run waits for a busy job, because no later
// time makes up for it. A handler that sets its own job's next "at" would otherwise end the series by returning late.
func (rt *runTx) isOnlyTime(head *Head, run *Run) bool {
	return run.Cause == BySchedule && rt.tx.AtLeastVersion(clusterversion.LateOneTimeRun) && !head.Rules.at().IsZero()
}

// decidePassedTime starts the run for a new "at" that has just passed, or records why there is none. That raises no
// alert, because applying an export would otherwise raise one for each job that has run long ago.
func (rt *runTx) decidePassedTime(head *Head, plan *Plan, job uint32, due uint64) error {
	run := Run{Due: due, Cause: BySchedule, Version: head.Version}

	var reason string
	switch deadline := head.Rules.StartDeadline(&run); {
	case rt.now >= due+MaxPassedMillis:
		reason = "missed: the time had passed when it was set"
	case rt.now > deadline.At:
		reason = deadline.Reason()
	case plan.Paused:
		reason = pausedReason
	default:
		return rt.startRun(head, plan, job, run, nil, false /* alwaysQueue */)
	}

	rt.recordSkipped(head, plan, job, Entry{Due: due, Version: head.Version, Reason: reason})
	return nil
}
