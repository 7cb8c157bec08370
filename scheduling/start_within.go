package scheduling

import (
	"context"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// setStartWithin validates start_within, and copies it to rules.
func setStartWithin(rules *table.Rules, spec *api.JobSpec) error {
	if spec.StartWithin == 0 {
		return nil
	}

	var problems errs.Limits
	rules.StartWithin = boundedMillis(&problems, "start_within", spec.StartWithin, 0, api.MinStartWithin, api.MaxStartWithin)
	if len(problems) > 0 {
		return problems[0]
	}
	return nil
}

// findConfirmations returns a progress report for each unconfirmed run that a worker lists without progress.
func (s *Service) findConfirmations(ctx context.Context, running []api.RunningRun) (reports []table.AttemptResult) {
	if len(running) == 0 {
		return nil
	}

	// Errors can be ignored, because later polls list the runs again.
	_ = s.withView(ctx, func(v *state.View) error {
		for _, listed := range running {
			k, _, err := parseRunID(listed.Run)
			if err != nil || listed.Progress != 0 {
				continue
			}
			run, _, err := table.ReadRun(v, k)
			if err == nil && run.Unconfirmed && run.Token == listed.Token {
				reports = append(reports, table.AttemptResult{Key: k, Token: run.Token, Outcome: table.Running})
			}
		}
		return nil
	})
	return reports
}

// workerDeadline returns until when a worker may begin a run that is assigned to it.
func workerDeadline(v *state.View, rules *table.Rules, k table.RunKey, run *table.Run, now uint64) (table.Deadline, error) {
	none := table.Deadline{At: table.Never}
	if !run.Unconfirmed {
		return none, nil
	}
	deadline := rules.StartWithinDeadline(run)
	if now < deadline.At {
		return deadline, nil
	}

	hasBegun, err := table.AnyPartHasBegun(v, k)
	if err != nil || hasBegun {
		return none, err
	}
	return deadline, nil
}

// nodeDeadline returns until when a node may begin a run that is assigned to it.
func nodeDeadline(v *state.View, k table.RunKey, run *table.Run) (table.Deadline, error) {
	if !run.Unconfirmed {
		return table.Deadline{At: table.Never}, nil
	}
	head, _, err := table.ReadHead(v, k.Job)
	return head.Rules.StartWithinDeadline(run), err
}

// confirmStart reports whether this node may begin a run now. See table/confirm.go.
func (ex *executor) confirmStart(ctx context.Context, a *assignment) (inTime bool, _ error) {
	if !a.run.Unconfirmed {
		return true, nil
	}

	confirmation := []table.AttemptResult{{Key: a.key, Token: a.run.Token, Outcome: table.Running}}
	var statuses []byte
	err := ex.retryTransient(ctx, func() (err error) {
		statuses, err = ex.results.submit(ctx, confirmation)
		return err
	})
	if err != nil || statuses[0] != table.Accepted {
		return false, err
	}

	// The response may have been delayed. A part begins regardless, because the others now count on it.
	return a.run.Shards > 1 || millis(ex.clock.Now()) <= a.startBy.At, nil
}

// missedResult returns the result of an attempt that its holder has not begun in time.
func missedResult(k table.RunKey, run *table.Run, deadline table.Deadline) table.AttemptResult {
	reason := deadline.Reason()
	if run.Losses > 0 {
		reason += "; an earlier worker was lost, and never confirmed the run"
	}
	return table.AttemptResult{Key: k, Token: run.Token, Outcome: table.Skipped, Reason: reason}
}

// hostDeadline returns until when an attempt may wait for offline hosts. Retries have no deadline.
func hostDeadline(v *state.View, k table.RunKey, run *table.Run) (table.Deadline, error) {
	none := table.Deadline{At: table.Never}
	if run.Attempt-run.Losses > 1 {
		return none, nil
	}
	head, plan, exists, err := table.ReadJob(v, k.Job)
	if err != nil || !exists {
		return none, err
	}
	rules, _, err := table.WaitingRules(v, k.Job, head)
	if err != nil {
		return none, err
	}

	next := plan.Next
	if plan.Replan { // Next is no due time
		next = 0
	}
	return rules.HostDeadline(run, next), nil
}

// limitExpire returns how long a command waits for offline hosts, and whether the deadline has shortened that.
func limitExpire(expire time.Duration, deadline table.Deadline, now uint64) (limited time.Duration, isShortened bool) {
	left := deadline.At - min(deadline.At, now)
	if left >= uint64(expire.Milliseconds()) {
		return expire, false
	}
	return time.Duration(left) * time.Millisecond, true
}
