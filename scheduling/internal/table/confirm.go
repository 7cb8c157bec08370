package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/state"
)

// An assignment does not show that a run has begun, since its holder may be dead or frozen. A worker confirms a run
// after it has begun. A node confirms it first, and begins only if that is accepted, so the parts of a run on
// several nodes are either all in time or all missed.

// mustConfirm reports whether a run that is assigned to the holder counts as unstarted until that confirms it.
func (h *Holder) mustConfirm(rules *Rules, run *Run) bool {
	switch {
	case run.hasStarted():
		return false
	case h.Confirms:
		return run.Cause == BySchedule || rules.StartWithin > 0
	}
	return h.Node != "" && rules.StartWithin > 0
}

// awaitsNode reports whether a run is assigned to a node that has not begun it.
func (rt *runTx) awaitsNode(run *Run) bool {
	if !run.Unconfirmed {
		return false
	}
	h := holderIndexOf(rt.tx).get(run.Holder)
	return h != nil && h.Node != ""
}

// endIfMissed ends a run or part that its node confirms after the deadline of start_within.
func (rt *runTx) endIfMissed(k RunKey, run *Run) (missed bool, _ error) {
	head, plan, err := readExistingJob(rt.tx, k.Job)
	if err != nil {
		return false, err
	}

	deadline := head.Rules.StartWithinDeadline(run)
	if rt.now <= deadline.At {
		return false, nil
	}
	if hasBegun, err := AnyPartHasBegun(rt.tx, k); err != nil || hasBegun {
		return false, err
	}

	result := Result{Outcome: Skipped, Reason: deadline.Reason()}
	if err := rt.endAttempt(head, plan, k, run, result, false /* unresponsive */); err != nil {
		return false, err
	}
	putPlan(rt.tx, k.Job, plan)
	return true, nil
}

// AnyPartHasBegun reports whether a holder has confirmed a run, or one of its parts.
func AnyPartHasBegun(r state.Reader, k RunKey) (begun bool, err error) {
	start := RunKey{Job: k.Job, Run: k.Run}
	end := RunKey{Job: k.Job, Run: k.Run + 1}
	err = statetable.Scan(r, Runs, start.bytes(), end.bytes(), func(_ []byte, part Run) bool {
		begun = part.Attempt > 0 && !part.Unconfirmed && part.State != Skipped
		return !begun
	})
	return begun, err
}
