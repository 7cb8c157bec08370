package scheduling

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/internal/clusterversion"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/schedule"
	"nekoq/scheduling/internal/table"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

type anywhere struct{}

func (anywhere) Exists(state.Reader, string) bool                       { return true }
func (anywhere) AddUser(string, func(r state.Reader, area string) bool) {}

// bench is one state with the functions of a leader, whose clock the test sets.
type bench struct {
	s     *Service
	m     *state.Machine
	index uint64
	now   uint64 // the clock of who leads
	seen  uint64 // the time of the state, which never goes back
}

func newBench(t require.TestingT, dir string, begin time.Time) *bench {
	return newBenchWithEvents(t, dir, begin, nil)
}

func newBenchWithEvents(t require.TestingT, dir string, begin time.Time, events watch.Publisher) *bench {
	reg := state.NewRegistry()
	Register(reg, anywhere{}, leasetable.Register(reg))
	m, err := state.Open(state.Options{Path: dir + ".state", Registry: reg, Events: events, Mode: state.Volatile})
	require.NoError(t, err)
	s := &Service{log: slog.New(slog.DiscardHandler), clock: clock.System()}
	s.schedules.maxWeight, s.schedules.weight = 10, func(*schedule.Schedule) int { return 1 }
	s.workerAccess = &workerAccess{}
	s.renderer = newRenderer(nil, nil)
	return &bench{s: s, m: m, now: millis(begin)}
}

func (b *bench) apply(t require.TestingT, kind command.Kind, payload record.Fields) []byte {
	b.index++
	b.seen = max(b.seen, b.now)
	results, err := b.m.ApplyEntry(b.index, 1, command.AppendBatch(nil, []command.Command{{Kind: kind, Time: int64(b.now) * 1e6, Payload: record.Encode(payload)}}))
	require.NoError(t, err)
	require.NoError(t, results[0].Err)
	return results[0].Data
}

func (b *bench) set(t require.TestingT, name string, spec *api.JobSpec) {
	spec.Target.Message = &api.MessageTarget{Topic: "t"}
	view := b.m.View()
	defer view.Release()
	d, err := b.s.buildDefinition(context.Background(), view, "default", name, spec, new(int))
	require.NoError(t, err)

	// A job that is stored at an older version comes from a release that did not know the options.
	if view.ClusterVersion() < clusterversion.JobOptions {
		d.Rules.ApplyToWaiting = nil
		d.Definition, err = b.s.encodeSpec(context.Background(), view, "default", name, spec)
		require.NoError(t, err)
	}
	b.apply(t, table.KindSet, &table.Set{Jobs: []table.Definition{*d}})
}

// decide returns the command that a leader would propose for a job now, or nil.
func (b *bench) decide(t require.TestingT, job uint32) *table.Fire {
	view := b.m.View()
	defer view.Release()
	head, plan, ok, err := table.ReadJob(view, job)
	require.NoError(t, err)
	require.True(t, ok)
	head.Rules.RunsLatest, err = runsLatest(view, job, head, plan, b.now)
	require.NoError(t, err)
	f, ok := decide(b.now, head, plan, b.s.schedulesOf(view, job, head))
	if !ok {
		return nil
	}
	f.Job = job
	return &table.Fire{Now: b.now, Items: []table.Firing{f}}
}

// fire decides all that is due, as often as it takes.
func (b *bench) fire(t require.TestingT, job uint32) {
	for range 1000 {
		f := b.decide(t, job)
		if f == nil {
			return
		}
		b.apply(t, table.KindFire, f)
	}
	require.Fail(t, "the decisions don't come to an end")
}

// rows returns a job's history as the API shows it, oldest first.
func (b *bench) rows(t require.TestingT, job uint32) (rows []api.Run) {
	view := b.m.View()
	defer view.Release()
	head, _, _, err := table.ReadJob(view, job)
	require.NoError(t, err)
	all := runFilter{}
	require.NoError(t, all.scanHistory(view, job, head, 0, func(_ uint64, r *api.Run) bool {
		rows = append(rows, *r)
		return true
	}))
	slices.Reverse(rows)
	return rows
}

// inForce is the test's model of a job's configuration up to a time.
type inForce struct {
	until  uint64
	spec   api.Schedule
	paused bool
}

// Every due time of a job has exactly one history entry, despite leader changes, clock changes, edits,
// pauses and outages. The test's model uses only the schedules and the actions taken, not cursors.
func TestEveryDueTimeHasOneRow(t *testing.T) {
	folder, tries := t.TempDir(), 0
	rapid.Check(t, func(t *rapid.T) {
		tries++
		begin := time.Date(2027, 3, 27, 20, 0, 0, 0, time.UTC) // the clock changes next night
		b := newBench(t, folder+strconv.Itoa(tries), begin)
		defer b.m.Close()
		spec := func() api.Schedule {
			return rapid.SampledFrom([]api.Schedule{
				{Every: operation.Duration(7 * time.Second)},
				{Every: operation.Duration(90 * time.Minute)},
				{Cron: "* * * * *", Zone: "Europe/Berlin"},
				{Cron: "30 2 * * *", Zone: "Europe/Berlin"},
				{Cron: "*/15 1-4 * * *", Zone: "Europe/Berlin"},
				{Cron: "*/20 * * * * *"},
				{At: begin.Add(5 * time.Hour)},
			}).Draw(t, "schedule")
		}
		rest := api.JobSpec{
			Concurrency: rapid.SampledFrom([]string{"allow", "forbid", "replace", "queue"}).Draw(t, "concurrency"),
			Misfire:     api.Misfire{Policy: rapid.SampledFrom([]string{"once", "skip", "all"}).Draw(t, "misfire"), Most: 5}, KeepRuns: 100_000,
		}
		now := api.Schedule{}
		edit := func() {
			now = spec()
			said := now
			rest.Schedule = &said
			b.set(t, "job", &rest)
		}
		edit()

		var past []inForce
		paused := false
		note := func() { past = append(past, inForce{max(b.seen, b.now), now, paused}) }
		var old *table.Fire
		for range rapid.IntRange(5, 40).Draw(t, "steps") {
			switch rapid.IntRange(0, 7).Draw(t, "what") {
			case 0:
				b.now += uint64(rapid.IntRange(1, 20_000_000).Draw(t, "outage"))
			case 1:
				b.now -= uint64(rapid.IntRange(1, 3_600_000).Draw(t, "back"))
			case 2:
				note()
				edit()
			case 3:
				note()
				paused = !paused
				b.apply(t, table.KindPause, &table.Pause{Jobs: []uint32{1}, Paused: paused})
			case 4: // a leader that has not heard that it was replaced
				if old != nil {
					clock := b.now
					b.now = old.Now
					b.apply(t, table.KindFire, old)
					b.now = clock
				}
			case 5:
				old = b.decide(t, 1)
			case 6:
				b.apply(t, table.KindCancel, &table.Cancel{Items: []table.CancelItem{{Key: table.RunKey{Job: 1, Run: uint64(rapid.IntRange(1, 30).Draw(t, "run"))}, Whole: true, Outcome: table.Killed}}})
			default:
				b.now += uint64(rapid.IntRange(1, 90_000).Draw(t, "wait"))
				b.fire(t, 1)
			}
		}

		// The last leader's clock is right.
		if paused {
			note()
			paused = false
			b.apply(t, table.KindPause, &table.Pause{Jobs: []uint32{1}})
		}
		b.now = max(b.seen, b.now) + 1000
		b.fire(t, 1)
		past = append(past, inForce{b.now, now, false})
		b.check(t, begin, past)
	})
}

// check compares the rows with the due times of what was in force.
func (b *bench) check(t require.TestingT, begin time.Time, past []inForce) {
	var want []time.Time
	from := millis(begin)
	for _, p := range past {
		parsed, err := parseSchedule(nil, &p.spec, "default", "job", begin)
		require.NoError(t, err)
		for at := timeOf(from); ; {
			next, ok := parsed.Next(at)
			if !ok || millis(next.At) > p.until {
				break
			}
			at = next.At
			want = append(want, at)
		}
		from = max(from, p.until)
	}

	rows := b.rows(t, 1)
	slices.SortStableFunc(rows, func(a, b api.Run) int { return a.Due.Compare(b.Due) })
	for _, r := range rows {
		n := max(int(r.Count), 1)
		require.GreaterOrEqual(t, len(want), n, "there are more rows than due times: %+v", r)
		require.Equal(t, want[0], r.Due, "%+v", r)
		if n > 1 {
			require.Equal(t, want[n-1], r.Until, "%+v", r)
		}
		want = want[n:]
	}
	require.Empty(t, want, "due times without a row")
}

// Missed due times follow the misfire policy, and one entry can cover many of them.
func TestMissedDueTimes(t *testing.T) {
	begin := time.Date(2027, 1, 1, 0, 0, 30, 0, time.UTC)
	for _, c := range []struct {
		policy string
		want   []string
	}{
		{"once", []string{"skipped 100", "waiting 1"}},
		{"skip", []string{"skipped 101"}},
		{"all", []string{"skipped 98", "waiting 1", "waiting 1", "waiting 1"}},
	} {
		t.Run(c.policy, func(t *testing.T) {
			b := newBench(t, t.TempDir(), begin)
			defer b.m.Close()
			b.set(t, "job", &api.JobSpec{Schedule: &api.Schedule{Cron: "* * * * *"}, Misfire: api.Misfire{Policy: c.policy, Most: 3}, Concurrency: api.Allow})
			b.fire(t, 1)
			b.now += 101 * 60_000
			b.fire(t, 1)
			var got []string
			for _, r := range b.rows(t, 1) {
				got = append(got, fmt.Sprint(r.State, " ", max(r.Count, 1)))
			}
			require.Equal(t, c.want, got)
		})
	}
}

// A schedule is unchanged after its definition has been stored as JSON.
func TestScheduleRoundTrips(t *testing.T) {
	said := api.Schedule{Cron: "0 0 * * *", Zone: "Europe/Berlin", Start: time.Unix(5, 0).UTC(), Jitter: operation.Duration(time.Minute), Exclude: []string{"a"}}
	b, err := json.Marshal(&said)
	require.NoError(t, err)
	var got api.Schedule
	require.NoError(t, json.Unmarshal(b, &got))
	require.Equal(t, said, got)
}
