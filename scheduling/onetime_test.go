package scheduling

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
)

// ago returns a schedule whose only time has passed.
func (b *deadlineBench) ago(late time.Duration) *api.Schedule {
	return &api.Schedule{At: timeOf(b.now).Add(-late)}
}

func (b *deadlineBench) countNotices() int {
	view := b.m.View()
	defer view.Release()
	return statetable.Count(view, table.Notices, nil, nil)
}

func TestANewJobWhoseTimeHasPassed(t *testing.T) {
	const ran, missed = "schedule succeeded", "schedule skipped"
	for name, c := range map[string]struct {
		late time.Duration
		spec api.JobSpec
		want string
	}{
		"now":                 {late: 0, want: ran},
		"two seconds":         {late: 2 * time.Second, want: ran},
		"just under a minute": {late: time.Minute - time.Millisecond, want: ran},
		"a minute":            {late: time.Minute, want: missed},
		"before 1970":         {late: 100 * 365 * 24 * time.Hour, want: missed},
		"within the grace":    {late: 2 * time.Second, spec: api.JobSpec{Misfire: api.Misfire{Policy: "skip"}}, want: ran},
		"beyond start_within": {late: 20 * time.Second, spec: api.JobSpec{StartWithin: seconds(5)}, want: missed},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBenchAt(t, clusterversion.LateOneTimeRun)
			b.apply(t, table.KindSetAlarm, &table.Alarm{Name: "ops"})
			c.spec.Schedule = b.ago(c.late)
			b.set(t, "job", &c.spec)

			b.finishAll()
			b.pass(70)
			require.Equal(t, []string{c.want}, b.history(1))
			require.Zero(t, b.countNotices(), "alerts")
			require.False(t, b.showsMissed(), "the job counts as failing")
		})
	}
}

func TestWarningOfAMissedTime(t *testing.T) {
	b := newBenchAt(t, clusterversion.LateOneTimeRun)
	warningOf := func(schedule *api.Schedule) string {
		view := b.m.View()
		defer view.Release()
		d := &table.Definition{Area: "default", Name: "job", DueOnce: millis(schedule.At)}
		return definitionWarning(view, d, &api.JobSpec{Schedule: schedule}, timeOf(b.now))
	}

	passed := b.ago(time.Hour)
	require.Empty(t, warningOf(b.ago(time.Second)))
	require.Contains(t, warningOf(passed), "as missed")

	b.set(t, "job", &api.JobSpec{Schedule: passed})
	require.Empty(t, warningOf(passed), "the stored time")
	require.Contains(t, warningOf(b.ago(2*time.Hour)), "as missed")
}

func TestOnlyANewAtRunsAJobAgain(t *testing.T) {
	b := newBenchAt(t, clusterversion.LateOneTimeRun)
	set := func(spec api.JobSpec) {
		b.set(t, "job", &spec)
		b.pass(1)
		b.finishAll()
	}

	at := b.ago(2 * time.Second).At
	set(api.JobSpec{Schedule: &api.Schedule{At: at}})
	set(api.JobSpec{Schedule: &api.Schedule{At: at}})
	set(api.JobSpec{Schedule: &api.Schedule{At: at}, Description: "another field"})
	set(api.JobSpec{Schedule: &api.Schedule{At: at.In(time.FixedZone("", 3600)), Zone: "Europe/Berlin"}})
	require.Equal(t, []int{-2}, b.dueIn(api.Succeeded))

	set(api.JobSpec{Schedule: &api.Schedule{At: at.Add(time.Second)}})
	require.Equal(t, []int{-2, -1}, b.dueIn(api.Succeeded))
	require.Empty(t, b.dueIn(api.Skipped))
}

func TestAPassedAtWithJitterRunsOnce(t *testing.T) {
	b := newBenchAt(t, clusterversion.LateOneTimeRun)
	schedule := b.ago(time.Millisecond)
	schedule.Jitter = seconds(100)
	b.set(t, "job", &api.JobSpec{Schedule: schedule})
	require.Empty(t, b.history(1), "its jitter has not passed")

	b.pass(100)
	b.finishAll()
	require.Equal(t, []string{"schedule succeeded"}, b.history(1))
}

func TestAPausedJobSkipsAPassedAt(t *testing.T) {
	b := newBenchAt(t, clusterversion.LateOneTimeRun)
	b.set(t, "job", &api.JobSpec{})
	b.apply(t, table.KindPause, &table.Pause{Jobs: []uint32{1}, Paused: true})
	b.set(t, "job", &api.JobSpec{Schedule: b.ago(time.Second)})

	b.pass(1)
	require.Equal(t, []string{"schedule skipped"}, b.history(1))
}

func TestTheRunOfAnAtWaitsForABusyJob(t *testing.T) {
	for name, late := range map[string]time.Duration{"passed": 2 * time.Second, "to come": -2 * time.Second} {
		t.Run(name, func(t *testing.T) {
			b := newBenchAt(t, clusterversion.LateOneTimeRun)
			b.set(t, "job", &api.JobSpec{})
			require.NoError(t, b.request("job"))
			b.set(t, "job", &api.JobSpec{Schedule: b.ago(late)})

			b.pass(70)
			require.Equal(t, []string{"hand running", "schedule waiting"}, b.history(1))
			b.finishAll()
			require.Equal(t, []string{"hand succeeded", "schedule succeeded"}, b.history(1))
		})
	}
}
