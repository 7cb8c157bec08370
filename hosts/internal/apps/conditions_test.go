package apps

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/alerts"
	alertsapi "nekoq/services/alerts/api"
)

// verdict returns holds, unknown or fine for the app shop.
func (f *fixture) verdict(measure func(context.Context, *alertsapi.Rule) (alerts.Reading, error)) string {
	other, err := measure(f.t.Context(), &alertsapi.Rule{Target: "prod/sho"})
	require.NoError(f.t, err)
	require.Empty(f.t, other.Targets)

	reading, err := measure(f.t.Context(), &alertsapi.Rule{})
	require.NoError(f.t, err)
	require.Len(f.t, reading.Targets, 1)
	require.Equal(f.t, "prod/shop", reading.Targets[0].Target)
	switch m := reading.Targets[0]; {
	case m.Unknown:
		return "unknown"
	case m.Holds:
		return "holds"
	}
	return "fine"
}

func TestCrashLoopCondition(t *testing.T) {
	f := newFixture(t, "a", "b")
	f.apply(version("1"))
	require.Equal(t, "fine", f.verdict(f.measureCrashLoops))

	a := f.agents[0]
	report := a.reports.Instances[0]
	report.State, report.Restarts = api.InstanceCrashing, crashLoopRestarts
	a.report(report)
	require.Equal(t, "holds", f.verdict(f.measureCrashLoops))

	a.silent = true
	a.setOnline(false)
	require.Equal(t, "unknown", f.verdict(f.measureCrashLoops))
	a.setOnline(true)

	report.State, report.Started = api.InstanceHealthy, f.clock.Now()
	a.report(report)
	require.Equal(t, "unknown", f.verdict(f.measureCrashLoops), "it may crash again")
	f.clock.Advance(recoveredAfter)
	require.Equal(t, "fine", f.verdict(f.measureCrashLoops))
}

func TestRollbackCondition(t *testing.T) {
	f := newFixture(t, "a")
	f.apply(version("1"))
	require.Equal(t, "fine", f.verdict(f.measureRollbacks))

	f.apply(version("bad"))
	require.Equal(t, "holds", f.verdict(f.measureRollbacks))
	f.apply(version("2"))
	require.Equal(t, "fine", f.verdict(f.measureRollbacks))

	f.agents[0].broken = "2"
	f.apply(version("bad"))
	f.clock.Advance(2 * failureAlertFor)
	require.Equal(t, "holds", f.verdict(f.measureRollbacks), "the rollback is failing")
	f.agents[0].broken = ""
	f.settle()
	require.Equal(t, "fine", f.verdict(f.measureRollbacks))
}

func TestRollbackConditionLastsUntilAReleaseRuns(t *testing.T) {
	f := newFixture(t, "a")
	f.apply(version("bad"))
	f.clock.Advance(2 * failureAlertFor)
	require.Equal(t, "holds", f.verdict(f.measureRollbacks), "the app has no running release")
	require.Contains(t, f.alertCodes(), alertRolloutFailed)

	_, err := f.try(version("bad"))
	require.NoError(t, err)
	require.Equal(t, "unknown", f.verdict(f.measureRollbacks), "the next attempt may fail too")
	f.settle()
	require.Equal(t, "holds", f.verdict(f.measureRollbacks))

	f.apply(version("1"))
	require.Equal(t, "fine", f.verdict(f.measureRollbacks))
}
