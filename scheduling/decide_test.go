package scheduling

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/internal/schedule"
	"nekoq/scheduling/internal/table"
)

const dayMillis = 86_400_000

var gapStart = millis(time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)) // a Monday

var denseSchedules = []struct {
	name string
	spec schedule.Spec
}{
	{"every", schedule.Spec{Every: time.Second}},
	{"cron", schedule.Spec{Cron: "* * * * * *", Zone: "Europe/Berlin"}},
	{"calendar", schedule.Spec{Every: time.Second, Zone: "Europe/Berlin", Exclude: []schedule.Calendar{{Days: []string{"sat/sun"}}}}},
}

// decideGap decides the scheduled times of a pause or an outage that began at gapStart.
func decideGap(s *schedule.Schedule, rules table.Rules, length uint64, paused bool) table.Firing {
	now := gapStart + length
	plan := &table.Plan{Cursor: gapStart, Next: gapStart + 1}
	if paused {
		plan.Past = []table.Span{{Until: now, Version: 1, Paused: true}}
	}
	f, _ := decide(now, &table.Head{Version: 1, Rules: rules}, plan, func(uint64) *schedule.Schedule { return s })
	return f
}

func TestLongGapTakesOneDecision(t *testing.T) {
	const seconds = 3650 * 86_400
	now := gapStart + seconds*1000
	for _, dense := range denseSchedules[:2] {
		s, err := schedule.Parse(dense.spec)
		require.NoError(t, err)

		for name, c := range map[string]struct {
			rules  table.Rules
			paused bool
			runs   uint64
		}{
			"pause":         {table.Rules{Missed: table.MissedAll, MaxMissed: 100, MissedWindow: dayMillis}, true, 0},
			"within grace":  {table.Rules{Missed: table.MissedOnce, Grace: 10_000}, false, 11},
			"long grace":    {table.Rules{Missed: table.MissedOnce, Grace: 3_600_000}, false, 1000},
			"all, by count": {table.Rules{Missed: table.MissedAll, MaxMissed: 100, MissedWindow: dayMillis}, false, 101},
			"all, by age":   {table.Rules{Missed: table.MissedAll, MaxMissed: 100, MissedWindow: 30_000}, false, 31},
		} {
			f := decideGap(s, c.rules, seconds*1000, c.paused)
			skipped := table.Missed{From: gapStart + 1000, Until: now - c.runs*1000, Count: seconds - c.runs, Paused: c.paused, Version: 1}
			require.Equal(t, []table.Missed{skipped}, f.Missed, name)
			require.Len(t, f.Runs, int(c.runs), name)
			require.Equal(t, now, f.To, name)
			require.Equal(t, now+1000, f.Next, name)
		}
	}
}

// The runs that a policy keeps may lie before a pause of any length.
func TestMisfireBeforeLongPause(t *testing.T) {
	s, err := schedule.Parse(denseSchedules[0].spec)
	require.NoError(t, err)
	pausedAt, now := gapStart+5000, gapStart+30*dayMillis
	plan := &table.Plan{Cursor: gapStart, Next: now, Past: []table.Span{{Until: pausedAt, Version: 1}, {Until: now, Version: 1, Paused: true}}}

	f, _ := decide(now, &table.Head{Version: 1, Rules: table.Rules{Missed: table.MissedOnce}}, plan, func(uint64) *schedule.Schedule { return s })
	require.Equal(t, []table.DueRun{{Due: pausedAt, Version: 1}}, f.Runs)
	require.Equal(t, []table.Missed{
		{From: pausedAt + 1000, Until: now, Count: 30*86_400 - 5, Paused: true, Version: 1},
		{From: gapStart + 1000, Until: pausedAt - 1000, Count: 4, Version: 1},
	}, f.Missed)
}

func BenchmarkDecide(b *testing.B) {
	for _, dense := range denseSchedules {
		s, err := schedule.Parse(dense.spec)
		require.NoError(b, err)
		run := func(name string, length uint64, paused bool) {
			b.Run(dense.name+"/"+name, func(b *testing.B) {
				for b.Loop() {
					decideGap(s, table.Rules{Missed: table.MissedOnce, Grace: 10_000}, length, paused)
				}
			})
		}

		run("on-time", 1000, false)
		for _, days := range []uint64{30, 300} {
			run(fmt.Sprintf("pause-%dd", days), days*dayMillis, true)
			run(fmt.Sprintf("outage-%dd", days), days*dayMillis, false)
		}
	}
}
