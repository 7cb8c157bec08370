package pipelines

import (
	"cmp"
	"context"
	"slices"

	"nekoq/pipelines/api"
	"nekoq/services/alerts"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/auth"
	"nekoq/services/replica"
)

// Conditions returns what alert rules can watch in pipelines.
func (s *Service) Conditions() []alerts.Condition {
	needs := func(r *alertsapi.Rule) []auth.Demand { return api.Get.Needs(&api.Ref{Name: r.Target}) }
	return []alerts.Condition{
		{On: alertsapi.PipelineFailed, Measure: s.measureFailures, Needs: needs, MayQuote: s.mayReadSource},
		{On: alertsapi.PipelineStalled, Measure: s.measureStalls, Needs: needs, MayQuote: s.mayReadSource},
	}
}

// measureEach has measure complete the measurement of each pipeline that a rule watches.
func (s *Service) measureEach(ctx context.Context, r *alertsapi.Rule, measure func(*described, *alerts.Measurement)) (alerts.Reading, error) {
	var watched []*described
	err := s.loadEach(ctx, replica.Stale, r.Target, func(d *described) bool {
		if r.Target == "" || d.Name == r.Target {
			watched = append(watched, d)
		}
		return r.Target == ""
	})
	if err != nil {
		return alerts.Reading{}, err
	}
	s.addStatus(ctx, watched...)

	reading := alerts.Reading{Complete: true}
	for _, d := range watched {
		m := alerts.Measurement{Target: d.Name, Text: "Pipeline " + d.Name + " is " + d.State}
		measure(d, &m)
		reading.Targets = append(reading.Targets, m)
	}
	return reading, nil
}

func (s *Service) measureFailures(ctx context.Context, r *alertsapi.Rule) (alerts.Reading, error) {
	return s.measureEach(ctx, r, func(d *described, m *alerts.Measurement) {
		switch d.State {
		case api.Failed:
			m.Holds, m.Value, m.Text = true, 1, "Pipeline "+d.Name+" has failed: "+d.Reason
		case api.Running: // a task that keeps failing also runs between its restarts
			m.Unknown = s.deps.Clock.Now().Sub(d.runningSince) < s.cfg.RecoveredAfter
		case api.Pending, api.Starting: // also all that a new leader knows before the first heartbeat
			m.Unknown = true
		}
	})
}

// measureStalls finds the pipelines with a task that is pending or holds records back.
func (s *Service) measureStalls(ctx context.Context, r *alertsapi.Rule) (alerts.Reading, error) {
	return s.measureEach(ctx, r, func(d *described, m *alerts.Measurement) {
		stalled := slices.IndexFunc(d.Tasks, isStalled)
		switch {
		case stalled < 0:
			m.Unknown = d.State == api.Starting || d.State == api.Failed
		case d.hasEmptyQueue():
			m.Text = "Pipeline " + d.Name + " has no messages to process"
		default:
			task := &d.Tasks[stalled]
			m.Holds, m.Value, m.Text = true, 1, "Pipeline "+d.Name+" is stalled: "+cmp.Or(task.Waiting, task.Reason)
		}
	})
}

func isStalled(t api.TaskStatus) bool {
	return t.State == api.Pending || (isBusy(t.State) && t.Waiting != "" && t.Waiting != api.WaitingForRate)
}

// hasEmptyQueue reports whether a pipeline follows a queue without messages, so that its runtimes may be scaled to zero.
func (d *described) hasEmptyQueue() bool { return d.Spec.Follows() && d.QueueEmpty }
