package scheduling

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
)

func TestOnlyANewCronWithTheWeekdaysOfQuartzIsRejected(t *testing.T) {
	const stored = `{"cron":"0 0 2 ? * 6L"}`
	b := newDeadlineBench(t)
	b.apply(t, table.KindSet, &table.Set{Jobs: []table.Definition{{
		Area: "default", Name: "old", Definition: []byte(`{"schedule":` + stored + `}`), Rules: table.Rules{Schedule: []byte(stored)},
	}}})
	view := b.m.View()
	defer view.Release()
	define := func(job, cron string) error {
		spec := &api.JobSpec{Schedule: &api.Schedule{Cron: cron}, Target: api.Target{Worker: &api.WorkerTarget{Queue: "q"}}}
		_, err := b.s.buildDefinition(t.Context(), view, "default", job, spec, new(int))
		return err
	}

	require.NoError(t, define("old", "0 0 2 ? * 6L"))
	require.ErrorContains(t, define("old", "0 0 2 ? * 5L"), "write weekdays as names")
	require.ErrorContains(t, define("new", "0 0 2 ? * 6L"), "write weekdays as names")

	preview, err := b.s.Preview(t.Context(), &api.PreviewRequest{Job: "old"})
	require.NoError(t, err)
	require.Equal(t, time.Saturday, preview.Times[0].At.Weekday(), "the stored job keeps its day")
}

// The bench begins on Friday, 15 January 2027, at 08:00 UTC.
func TestMissedTimesOfQuartz(t *testing.T) {
	const day = 24 * 60 * 60
	b := newDeadlineBench(t).upgrade()
	b.join(laneNode, 8)
	b.set(t, "job", &api.JobSpec{Schedule: &api.Schedule{Quartz: "0 0 8 ? JAN 7 2027"}})
	b.pass(1)

	b.now += uint64((400 * 24 * time.Hour).Milliseconds())
	b.pass(1)
	b.finishAll()
	require.Equal(t, []int{1 * day}, b.dueIn(api.Skipped), "one entry from the first Saturday on")
	require.Equal(t, []int{15 * day}, b.dueIn(api.Succeeded), "the last Saturday of January, and none of 2028")
	require.Nil(t, b.decide(t, 1))
}
