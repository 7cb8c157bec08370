package scheduling

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
)

// showsMissed reports whether the job's state has a missed run. The filter, the overview and the notices must agree.
func (b *deadlineBench) showsMissed() bool {
	view := b.m.View()
	defer view.Release()
	head, plan, _, err := table.ReadJob(view, 1)
	require.NoError(b.t, err)
	missed := jobStateToAPI(&runCounter{view: view}, 1, head, plan).MissedRun != ""

	overview := &overviewCache{replica: b.leaderBench}
	totals, err := overview.compute(b.t.Context(), &api.Choice{})
	require.NoError(b.t, err)
	require.Equal(b.t, missed, totals.Failing == 1)
	require.Equal(b.t, missed, matchesOnly(view, "failing", 1, plan))
	require.Equal(b.t, missed, len(lastRunMissed.notices(view, totals.Missed)) == 1)
	return missed
}

func TestAMissedRunShowsUntilALaterOneStarts(t *testing.T) {
	for name, spec := range map[string]api.JobSpec{
		"start_within": {StartWithin: seconds(3)},
		"skip":         {Misfire: api.Misfire{Policy: "skip"}},
		"once":         {},
	} {
		t.Run(name, func(t *testing.T) {
			b := newDeadlineBench(t).upgrade()
			b.setMinutely(spec)
			b.pass(61)
			require.False(t, b.showsMissed(), "the first run still waits")
			b.pass(90)
			require.True(t, b.showsMissed())
			b.pass(30)
			require.True(t, b.showsMissed(), "a later run only waits")

			b.join(laneNode, 8)
			b.settle()
			require.False(t, b.showsMissed(), "a later run has started")
			b.finishAll()
			require.False(t, b.showsMissed(), "a later run has ended")
		})
	}
}

func TestTimesThatForbidSkipsAreNotMissed(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.join(laneNode, 8)
	b.setMinutely(api.JobSpec{})
	b.pass(200)

	require.Equal(t, []int{120, 180}, b.dueIn(api.Skipped))
	require.False(t, b.showsMissed())
}

func TestTheEndOfAnEarlierRunLeavesAMissedOne(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.join(laneNode, 8)
	b.setMinutely(api.JobSpec{Concurrency: api.Queue, Misfire: api.Misfire{Policy: "skip"}})
	b.pass(150)
	b.finishAll()

	require.Equal(t, []int{60}, b.dueIn(api.Succeeded))
	require.True(t, b.showsMissed())
}
