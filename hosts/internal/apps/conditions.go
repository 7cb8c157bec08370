package apps

import (
	"context"
	"fmt"
	"time"

	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/alerts"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/auth"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// recoveredAfter is how long a process must run to end a crash loop.
const recoveredAfter = time.Minute

// Conditions returns the conditions crash_loop and rollback.
func (s *Service) Conditions() []alerts.Condition {
	return []alerts.Condition{
		{On: alertsapi.CrashLoop, Needs: watchNeeds, Measure: s.measureCrashLoops},
		{On: alertsapi.Rollback, Needs: watchNeeds, Measure: s.measureRollbacks},
	}
}

func watchNeeds(r *alertsapi.Rule) []auth.Demand {
	return []auth.Demand{{Action: auth.Read, Resource: appSource(r.Target)}}
}

// measureEach measures the apps that a rule watches.
func measureEach(view *state.View, r *alertsapi.Rule, measure func(*table.App) (alerts.Measurement, error)) (alerts.Reading, error) {
	reading := alerts.Reading{Complete: true}
	err := table.ScanApps(view, "", r.Target, func(app *table.App) (bool, error) {
		if r.Target != "" && app.Key != r.Target {
			return false, nil
		}
		m, err := measure(app)
		m.Target = app.Key
		reading.Targets = append(reading.Targets, m)
		return true, err
	})
	return reading, err
}

func (s *Service) measureCrashLoops(ctx context.Context, r *alertsapi.Rule) (alerts.Reading, error) {
	return platform.Fetch(ctx, &s.Deps, replica.Stale, func(view *state.View) (alerts.Reading, error) {
		restarted, err := table.ReportingHosts(view, func(report *table.Instance) bool { return report.Restarts >= crashLoopRestarts })
		if err != nil {
			return alerts.Reading{}, err
		}

		return measureEach(view, r, func(app *table.App) (alerts.Measurement, error) {
			if app.Stopped {
				return alerts.Measurement{Text: "App " + app.Key + " is stopped"}, nil
			}
			instances, err := s.viewOf(view, app).instances(restarted[app.Key])
			return measureCrashLoop(app, instances, s.Clock.Now()), err
		})
	})
}

// measureCrashLoop counts the hosts that are in a crash loop, among those that have restarted the app often.
func measureCrashLoop(app *table.App, instances []instance, now time.Time) alerts.Measurement {
	m := alerts.Measurement{Text: "App " + app.Key + " is not in a crash loop"}
	for _, i := range instances {
		switch loop := crashLoop(i.report); {
		case loop != "" && i.host.Online:
			m.Holds, m.Value, m.Text = true, m.Value+1, fmt.Sprintf("App %s on host %s: %s", app.Key, i.host.Name, loop)
		case loop != "", now.Sub(i.report.Started) < recoveredAfter: // the host is offline, or between two crashes
			m.Unknown = true
		}
	}
	m.Unknown = m.Unknown && !m.Holds
	return m
}

func (s *Service) measureRollbacks(ctx context.Context, r *alertsapi.Rule) (alerts.Reading, error) {
	return platform.Fetch(ctx, &s.Deps, replica.Stale, func(view *state.View) (alerts.Reading, error) {
		return measureEach(view, r, func(app *table.App) (alerts.Measurement, error) { return measureRollback(app, s.Clock.Now()), nil })
	})
}

func measureRollback(app *table.App, now time.Time) alerts.Measurement {
	switch {
	case app.Rollout != nil && app.Rollout.Stuck != "":
		return alerts.Measurement{Holds: true, Value: 1, Text: "App " + app.Key + ": " + stuckRollback + app.Rollout.Stuck}
	case app.Failure == "" && app.Rollout != nil: // it may fail like the last one
		return alerts.Measurement{Unknown: true}
	case app.Failure == "":
		return alerts.Measurement{Text: "App " + app.Key + " has changed since its rollout failed"}
	case app.Current == 0 || app.Stopped:
		return alerts.Measurement{Holds: true, Value: 1, Text: "App " + app.Key + " has no running release: " + app.Failure}
	case now.Sub(app.FailedAt).Abs() > failureAlertFor:
		return alerts.Measurement{Text: "The rollout of app " + app.Key + " failed more than a day ago"}
	}
	return alerts.Measurement{Holds: true, Value: 1, Text: fmt.Sprintf("App %s stays on release %d: %s", app.Key, app.Current, app.Failure)}
}
