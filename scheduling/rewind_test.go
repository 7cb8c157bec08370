package scheduling

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/command"
	"nekoq/services/operation"
	"nekoq/services/state"
)

// clockBench is a bench whose clock also goes back. Its times are seconds since clockStart.
type clockBench struct {
	*bench
	t *testing.T
}

var clockStart = time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC)

func newClockBench(t *testing.T, version uint32) *clockBench {
	b := &clockBench{bench: newBench(t, t.TempDir()+"/jobs", clockStart), t: t}
	t.Cleanup(func() { _ = b.m.Close() })
	b.propose(state.SetClusterVersion(version))
	return b
}

func (b *clockBench) propose(cmd command.Command) {
	b.index++
	cmd.Time = int64(b.now) * 1e6
	results, err := b.m.ApplyEntry(b.index, 1, command.AppendBatch(nil, []command.Command{cmd}))
	require.NoError(b.t, err)
	require.NoError(b.t, results[0].Err)
}

func (b *clockBench) setClock(second int) {
	b.now = millis(clockStart.Add(time.Duration(second) * time.Second))
}

// live lets the clock run through the given seconds, and returns the due times that ran.
func (b *clockBench) live(from, to int) (ran []int) {
	for second := from; second <= to; second++ {
		b.setClock(second)
		for f := b.decide(b.t, 1); f != nil; f = b.decide(b.t, 1) {
			b.apply(b.t, table.KindFire, f)
			for _, run := range f.Items[0].Runs {
				ran = append(ran, int(timeOf(run.Due).Sub(clockStart)/time.Second))
			}
		}
	}
	return ran
}

// back upgrades the state, sets the clock back, and returns how many commands rewound the jobs.
func (b *clockBench) back(second int) (batches int) {
	b.setClock(second)
	b.propose(state.SetClusterVersion(clusterversion.ClockSteps))
	b.propose(state.ClockBack())
	for more := true; more; batches++ {
		b.propose(command.Command{Kind: table.KindRewind})
		view := b.m.View()
		_, more = view.Get(table.Numbers, table.RewindKey)
		view.Release()
	}
	return batches
}

func everyTenSeconds() *api.JobSpec {
	return &api.JobSpec{Schedule: &api.Schedule{Every: operation.Duration(10 * time.Second)}, Concurrency: "allow"}
}

func TestNoDueTimeRunsTwiceAfterTheClockWentBack(t *testing.T) {
	for name, version := range map[string]uint32{"upgraded": clusterversion.ClockSteps, "stored by an earlier release": clusterversion.ClockSteps - 1} {
		t.Run(name+"/it was ahead", func(t *testing.T) {
			b := newClockBench(t, version)
			b.set(t, "job", everyTenSeconds())
			b.live(0, 100)
			ahead := b.live(9000, 9100)
			require.Contains(t, ahead, 9100)

			b.back(200)
			require.Equal(t, []int{210, 220}, b.live(200, 220))
			b.live(ahead[0]-30, ahead[0]-30)
			require.Equal(t, []int{ahead[0] - 20, ahead[0] - 10, 9110}, b.live(ahead[0]-29, 9110))
		})

		t.Run(name+"/it was right", func(t *testing.T) {
			b := newClockBench(t, version)
			b.set(t, "job", everyTenSeconds())
			b.live(0, 200)
			b.back(100)
			require.Empty(t, b.live(100, 150))
			require.Equal(t, []int{210}, b.live(205, 210))
		})

		t.Run(name+"/one time", func(t *testing.T) {
			b := newClockBench(t, version)
			b.set(t, "job", &api.JobSpec{Schedule: &api.Schedule{At: clockStart.Add(time.Minute)}})
			require.Equal(t, []int{60}, b.live(9000, 9000))
			b.back(10)
			require.Empty(t, b.live(10, 100))
		})
	}
}

func TestNoDueTimeFromBeforeAJobRunsWhenTheClockReturns(t *testing.T) {
	b := newClockBench(t, clusterversion.ClockSteps)
	b.setClock(9003)
	b.set(t, "job", &api.JobSpec{Schedule: &api.Schedule{Cron: "0 * * * *"}})
	b.back(10)
	require.Empty(t, b.live(10, 20))
	require.Empty(t, b.live(9010, 9020))
	require.Equal(t, []int{10800}, b.live(10799, 10801))
}

func TestAnIntervalThatBeganInTheFutureKeepsItsPhase(t *testing.T) {
	b := newClockBench(t, clusterversion.ClockSteps)
	b.setClock(9003)
	for i := range 201 {
		b.set(t, fmt.Sprint("job", i), everyTenSeconds())
	}
	require.Equal(t, 2, b.back(0))
	require.Equal(t, []int{3, 13}, b.live(0, 20))
}

// Old outages must not displace the gap of a jump from the few ranges that a job remembers.
func TestAJumpIsRememberedAfterLongerOutages(t *testing.T) {
	b, now := newClockBench(t, clusterversion.ClockSteps), 0
	b.set(t, "job", everyTenSeconds())
	for range 6 {
		b.live(now, now+300)
		now += 1000
	}
	b.live(now, now+1000)
	b.live(now+1500, now+1600)

	b.back(now + 1100)
	require.Equal(t, []int{now + 1110}, b.live(now+1100, now+1110))
}
