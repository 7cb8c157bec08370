package table

import (
	"math"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/resume"
	"nekoq/internal/statetable"
	"nekoq/services/state"
)

// restoredReason is recorded in the history for runs that were open in a restored backup.
const restoredReason = "the state was restored, and how this run ended is not known"

// resetAfterRestore prevents jobs from repeating work that they may have done since the backup. Due times
// until now are skipped as if the job had been paused, and open runs end as lost.
func resetAfterRestore(tx *state.Tx, r *state.Restoration) error {
	if r.Lossless && !r.Held {
		return endRunsOfNodes(tx)
	}

	rt := newRunTx(tx)
	for _, h := range holderIndexOf(tx).list() {
		markGone(tx, h.ID)
	}

	for _, job := range statetable.Keys(tx, Plans, nil, nil, decodeKey32) {
		head, plan, err := readExistingJob(tx, job)
		if err != nil {
			return err
		}
		if err := rt.abandonRuns(head, plan, job); err != nil {
			return err
		}
		if err := skipRunNumbers(tx, r, head, plan, job); err != nil {
			return err
		}
		skipDueTimes(tx, head, plan, job)
	}
	rt.flush()

	if tx.AtLeastVersion(clusterversion.Sites) {
		skipJobNumbers(tx, r)
	}
	return nil
}

// Targets take a run's ID as its idempotency key, so the numbers of runs and jobs skip those that the original
// may have used. A schedule fires at most once a second.
const runsPerSecond = 10

func skipRunNumbers(tx *state.Tx, r *state.Restoration, head *Head, plan *Plan, job uint32) error {
	reached, err := statetable.Furthest(tx, r, func(s state.Reader) (uint64, error) {
		stored, _, err := statetable.Read[Plan](s, Plans, key32(job))
		return stored.Seq, err
	})
	if err != nil || !tx.AtLeastVersion(clusterversion.Sites) {
		return err
	}

	past := resume.Counter{
		Created: time.UnixMilli(int64(head.Created)),
		Known:   reached.Time,
		Reached: max(plan.Seq, reached.Value),
		Limit:   math.MaxUint32 * runsPerBlock,
	}
	var ok bool
	if plan.Seq, ok = resume.Linear(runsPerSecond).Resume(past, r.Now); !ok {
		r.Warnf("the run numbers of job %s/%s have no room to jump, and may repeat", head.Area, head.Name)
	}
	return nil
}

// skipJobNumbers advances the numbers of jobs and of their notifications.
func skipJobNumbers(tx *state.Tx, r *state.Restoration) {
	jobs := furthestNumber(tx, r, "job")
	job, ok := resume.Serial(jobs.Value, jobs.Time, r.Now)
	if !ok {
		r.Warnf("the numbers of jobs have no room to jump, so new jobs may repeat the run IDs of lost ones")
	}
	tx.Put(Numbers, []byte("job"), key64(job))

	notices := furthestNumber(tx, r, "notice")
	tx.Put(Numbers, []byte("notice"), key64(resume.Revision(notices.Value, notices.Time, r.Now)))
}

func furthestNumber(tx *state.Tx, r *state.Restoration, name string) statetable.Reach {
	read := func(s state.Reader) (uint64, error) { return lastNumber(s, name), nil }
	reached, _ := statetable.Furthest(tx, r, read) // read never fails
	return reached
}

// skipAfterHold skips the times that were due while the cluster was held.
func skipAfterHold(tx *state.Tx) error {
	for _, job := range statetable.Keys(tx, Plans, nil, nil, decodeKey32) {
		head, plan, err := readExistingJob(tx, job)
		if err != nil {
			return err
		}
		// No due time was decided during the hold, so it covers all spans, also those of edits.
		for i := range plan.Past {
			plan.Past[i].Paused = true
		}
		skipDueTimes(tx, head, plan, job)
	}
	return nil
}

// skipDueTimes stores plan as if the job had been paused until now.
func skipDueTimes(tx *state.Tx, head *Head, plan *Plan, job uint32) {
	if head.Rules.AfterEnd { // the delay restarts, as if a run had just ended
		plan.Cursor = max(plan.Cursor, nowMillis(tx))
	}
	if !plan.Paused {
		plan.Paused = true
		endSpan(tx, job, plan, head.Version)
		plan.Paused = false
	}
	putPlan(tx, job, plan)
}

// endRunsOfNodes ends the attempts that the old site's nodes were executing at a handover. They may have
// taken effect, so they are not retried. Workers keep their runs, and report them to the new site.
func endRunsOfNodes(tx *state.Tx) error {
	var lost []RunKey
	for _, h := range holderIndexOf(tx).list() {
		if h.Node != "" {
			markGone(tx, h.ID)
			lost = append(lost, runsHeldBy(tx, h.ID, math.MaxInt)...)
		}
	}

	rt := newRunTx(tx)
	for _, k := range lost {
		run, open, err := statetable.Read[Run](tx, Runs, k.bytes())
		if err != nil {
			return err
		}
		if !open {
			continue
		}
		head, plan, err := readExistingJob(tx, k.Job)
		if err != nil {
			return err
		}

		once := *head
		once.Rules.FailLost = true
		run.NeverBegun = false // only the old site can tell
		if err := rt.endAttempt(&once, plan, k, &run, Result{Outcome: Lost, Reason: restoredReason}, false /* unresponsive */); err != nil {
			return err
		}
		putPlan(tx, k.Job, plan)
	}
	rt.flush()
	return nil
}

// abandonRuns ends all open runs of a job as lost, without retries and without starting dependent jobs.
func (rt *runTx) abandonRuns(head *Head, plan *Plan, job uint32) error {
	open := partKeys(rt.tx, RunKey{Job: job}, true /* wholeJob */)
	for _, k := range open {
		run, _, err := statetable.Read[Run](rt.tx, Runs, k.bytes())
		if err != nil {
			return err
		}
		blocked := run.State == Blocked
		rt.release(head.Rules.Lane, k, &run, true /* unresponsive */)
		rt.tx.DeleteFound(Runs, k.bytes())
		if k.Part > 0 {
			continue
		}

		if blocked {
			plan.Blocked--
		} else {
			plan.Active--
		}
		run.Shards = 0 // its parts are not kept
		rt.moveToHistory(head, plan, k, &run, &Result{Outcome: Lost, Reason: restoredReason, Ended: rt.now})
	}
	return nil
}
