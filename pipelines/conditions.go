package pipelines

import (
	"cmp"
	"context"
	"slices"
	"time"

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
		switch {
		case d.State == api.Failed:
			m.Holds, m.Value, m.Text = true, 1, "Pipeline "+d.Name+" has failed: "+d.Reason
		case d.missesMessages():
			m.Holds, m.Value, m.Text = true, 1, "Pipeline "+d.Name+" has failed: "+d.unbound
		case d.State == api.Running:
			// After a restart or a move, a task knows nothing of its failure, and runs until its writes have timed out again.
			m.Unknown = s.deps.Clock.Now().Sub(d.runningSince) < s.cfg.RecoveredAfter || slices.ContainsFunc(d.Tasks, writesNothing)
		case d.State == api.Pending, d.State == api.Starting: // also all that a new leader knows before the first heartbeat
			m.Unknown = true
		}
	})
}

// writesNothing tells a blocked task from one whose source only waits for some of its tables or files.
func writesNothing(t api.TaskStatus) bool { return holdsRecordsBack(t) && t.Rate == 0 }

// stallReportTime is how long a task that has begun to run may take to notice that its sink does not respond.
const stallReportTime = 10 * time.Second

// measureStalls finds the pipelines with a task that is pending, holds records back or keeps failing.
func (s *Service) measureStalls(ctx context.Context, r *alertsapi.Rule) (alerts.Reading, error) {
	return s.measureEach(ctx, r, func(d *described, m *alerts.Measurement) {
		switch reason, stalled := d.findStall(); {
		case d.missesMessages():
			m.Holds, m.Value, m.Text = true, 1, "Pipeline "+d.Name+" is stalled: "+d.unbound
		case d.hasEmptyQueue():
			m.Text = "Pipeline " + d.Name + " has no messages to process"
		case stalled:
			m.Holds, m.Value, m.Text = true, 1, "Pipeline "+d.Name+" is stalled: "+reason
		case d.State == api.Running:
			hasJustStarted := s.deps.Clock.Now().Sub(d.runningSince) < stallReportTime+s.cfg.HeartbeatInterval
			m.Unknown = hasJustStarted && d.Waiting != api.WaitingForRate
		default:
			m.Unknown = d.State == api.Starting || d.State == api.Failed
		}
	})
}

// findStall returns what the first stalled task waits for. A failure that waits for a user is no stall.
func (d *described) findStall() (reason string, found bool) {
	for i, t := range d.Tasks {
		restarts := t.State == api.Failed && !d.rows[i].Failed()
		if restarts || t.State == api.Pending || holdsRecordsBack(t) {
			return cmp.Or(t.Waiting, t.Reason), true
		}
	}
	return "", false
}

func holdsRecordsBack(t api.TaskStatus) bool {
	return isBusy(t.State) && t.Waiting != "" && t.Waiting != api.WaitingForRate
}

// missesMessages reports whether a pipeline that should run is cut off from its source topic.
func (d *described) missesMessages() bool { return d.unbound != "" && d.Desired == api.Running }

// hasEmptyQueue reports whether a pipeline follows a queue without messages, so that its runtimes may be scaled to zero.
func (d *described) hasEmptyQueue() bool { return d.Spec.Follows() && d.QueueEmpty }
