package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/state"
)

// restoredReason is recorded in the history for runs that were open in a restored backup.
const restoredReason = "the state was restored, and how this run ended is not known"

// resetAfterRestore prevents jobs from repeating work that they may have done since the backup. Due times
// until now are skipped as if the job had been paused, and open runs end as lost.
func resetAfterRestore(tx *state.Tx, _ *state.Restoration) error {
	rt := newRunTx(tx)
	for _, h := range holderIndexOf(tx).tree.Items() {
		markGone(tx, h.id)
	}

	for _, job := range statetable.Keys(tx, Plans, nil, nil, decodeKey32) {
		head, plan, err := readExistingJob(tx, job)
		if err != nil {
			return err
		}
		if err := rt.abandonRuns(head, plan, job); err != nil {
			return err
		}
		if head.Rules.AfterEnd { // the delay restarts, as if a run had just ended
			plan.Cursor = max(plan.Cursor, rt.now)
		}
		if !plan.Paused {
			plan.Paused = true
			endSpan(tx, job, plan, head.Version)
			plan.Paused = false
		}
		putPlan(tx, job, plan)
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
