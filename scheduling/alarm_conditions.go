package scheduling

import (
	"cmp"
	"context"
	"slices"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// watchesJob reports whether an alarm selects a job with this area and these labels.
func watchesJob(a *table.Alarm, area string, labels map[string]string) bool {
	return (a.Area == "" || a.Area == area) && hasLabels(labels, a.Labels)
}

// watchesAny reports whether an alarm watches one of the conditions, which are bits such as table.TroubleFailed.
func watchesAny(a *table.Alarm, conditions uint8) bool {
	return conditions != 0 && (a.On == 0 || a.On&conditions != 0)
}

// matchesNotice reports whether an alarm sends a notice. It reports consecutive failures once, when they
// reach its threshold, and a recovery only from a condition that it has reported.
func matchesNotice(a *table.Alarm, n *table.Notice) bool {
	if n.Alarm != "" {
		return n.Alarm == a.Name && watchesJob(a, n.Area, n.Labels)
	}

	conditions := n.Trouble
	belowThreshold, alreadyReported := n.Failures < a.Failures, !n.Recovered && n.Failures > a.Failures
	if belowThreshold || alreadyReported {
		conditions &^= table.TroubleFailed
	}
	return watchesAny(a, conditions) && watchesJob(a, n.Area, n.Labels)
}

// reportMissingJobs queues a notice for each job that has not succeeded for too long.
func (al *alerter) reportMissingJobs(ctx context.Context) {
	var missing table.Missing
	now := millis(al.clock.Now())
	err := replica.WithView(ctx, al.replica, replica.Stale, func(v *state.View) (err error) {
		missing.Jobs, err = findMissingJobs(v, now)
		return err
	})

	if err == nil && len(missing.Jobs) > 0 {
		err = submit(ctx, al.replica, table.KindMissing, &missing)
	}
	if err != nil && ctx.Err() == nil {
		al.log.Warn("jobs: failed to check for jobs without a recent success; will retry", "error", err)
	}
}

// findMissingJobs returns the jobs whose last success is older than an alarm allows, as many as fit into
// one command. It skips those that are paused or have been reported.
func findMissingJobs(v *state.View, now uint64) (jobs []uint32, err error) {
	var alarms []table.Alarm
	err = table.EachNamed(v, table.Alarms, func(a *table.Alarm) {
		if a.Silence > 0 && watchesAny(a, table.TroubleMissing) {
			alarms = append(alarms, *a)
		}
	})
	if err != nil || len(alarms) == 0 {
		return nil, err
	}

	err = eachJob(v, &api.Choice{}, nil, func(_ []byte, job uint32, head *table.Head, plan *table.Plan) bool {
		isOverdue := func(a table.Alarm) bool {
			return cmp.Or(plan.LastSuccess, head.Created)+a.Silence < now && watchesJob(&a, head.Area, head.Rules.Labels)
		}
		if !plan.Paused && plan.Trouble&table.TroubleMissing == 0 && slices.ContainsFunc(alarms, isOverdue) {
			jobs = append(jobs, job)
		}
		return len(jobs) < table.MaxSet
	})
	return jobs, err
}
