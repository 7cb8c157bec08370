package scheduling

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/scheduling/api"
	"nekoq/scheduling/crontab"
	"nekoq/scheduling/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
)

func seconds(n int) operation.Duration { return operation.Duration(time.Duration(n) * time.Second) }

// deadlineBench steps a leader through the seconds of job 1, whose runs a node executes.
type deadlineBench struct {
	*leaderBench
	began uint64
}

func newDeadlineBench(t *testing.T) *deadlineBench {
	b := newLeaderBench(t)
	b.s.initMetrics(nil)
	return &deadlineBench{leaderBench: b, began: b.now}
}

func (b *deadlineBench) upgrade() *deadlineBench {
	_, err := b.Propose(b.t.Context(), state.SetClusterVersion(clusterversion.StartDeadlines))
	require.NoError(b.t, err)
	return b
}

// setMinutely defines a job that is due at each full minute.
func (b *deadlineBench) setMinutely(spec api.JobSpec) {
	spec.Schedule = &api.Schedule{Cron: "* * * * *"}
	b.set(b.t, "job", &spec)
}

func (b *deadlineBench) pass(seconds int) {
	for range seconds {
		b.now += 1000
		b.leader.expireRuns(b.t.Context(), b.now)
		b.fire(b.t, 1)
		b.settle()
	}
}

func (b *deadlineBench) finishAll() {
	for b.settle(); len(b.running) > 0; {
		b.finishOldest()
	}
}

// dueIn returns the due times of the runs in a state, in seconds since the beginning.
func (b *deadlineBench) dueIn(state string) (due []int) {
	for _, run := range b.rows(b.t, 1) {
		if run.State == state {
			due = append(due, int(millis(run.Due)-b.began)/1000)
		}
	}
	return due
}

// countMissed reads the metric of missed runs.
func (b *deadlineBench) countMissed() int {
	reg := prometheus.NewRegistry()
	reg.MustRegister(b.s.metrics.due.WithLabelValues("missed"))
	families, err := reg.Gather()
	require.NoError(b.t, err)
	return int(families[0].GetMetric()[0].GetCounter().GetValue())
}

func TestRunsThatWaitedAreJudgedByTheMisfirePolicy(t *testing.T) {
	skip := api.Misfire{Policy: "skip"}
	cases := map[string]struct {
		spec api.JobSpec
		runs []int // of the five times that are due in 330 s
	}{
		"skip":                 {api.JobSpec{Concurrency: api.Allow, Misfire: skip}, nil},
		"skip, within grace":   {api.JobSpec{Misfire: api.Misfire{Policy: "skip", Grace: seconds(45)}}, []int{300}},
		"skip, queued":         {api.JobSpec{Concurrency: api.Queue, QueueMost: 9, Misfire: skip}, nil},
		"once":                 {api.JobSpec{Concurrency: api.Allow}, []int{300}},
		"once, forbid":         {api.JobSpec{}, []int{300}},
		"once, replace":        {api.JobSpec{Concurrency: api.Replace}, []int{300}},
		"once, long grace":     {api.JobSpec{Concurrency: api.Allow, Misfire: api.Misfire{Grace: seconds(100)}}, []int{240, 300}},
		"once, queued":         {api.JobSpec{Concurrency: api.Queue, QueueMost: 9, Misfire: api.Misfire{Policy: "once"}}, []int{300}},
		"a queue by default":   {api.JobSpec{Concurrency: api.Queue, QueueMost: 9}, []int{60, 120, 180, 240, 300}},
		"all":                  {api.JobSpec{Concurrency: api.Allow, Misfire: api.Misfire{Policy: "all"}}, []int{60, 120, 180, 240, 300}},
		"all, forbid":          {api.JobSpec{Misfire: api.Misfire{Policy: "all"}}, []int{60, 120, 180, 240, 300}},
		"all, by count":        {api.JobSpec{Misfire: api.Misfire{Policy: "all", Most: 2}}, []int{240, 300}},
		"all, by age":          {api.JobSpec{Misfire: api.Misfire{Policy: "all", Window: seconds(160)}}, []int{180, 240, 300}},
		"start_within":         {api.JobSpec{StartWithin: seconds(20)}, nil},
		"start_within, all":    {api.JobSpec{StartWithin: seconds(100), Misfire: api.Misfire{Policy: "all"}}, []int{240, 300}},
		"start_within, queued": {api.JobSpec{StartWithin: seconds(100), Concurrency: api.Queue, QueueMost: 9}, []int{240, 300}},
	}

	// Each obstacle returns the function that removes it.
	obstacles := map[string]func(b *deadlineBench) func(){
		"no holder": func(b *deadlineBench) func() { return func() { b.join(laneNode, 8) } },
		"a limit": func(b *deadlineBench) func() {
			b.join(laneNode, 8)
			b.setLimit("all", 0)
			return func() { b.setLimit("all", 8) }
		},
	}

	for name, c := range cases {
		for obstacle, block := range obstacles {
			t.Run(name+"/"+obstacle, func(t *testing.T) {
				b := newDeadlineBench(t).upgrade()
				unblock := block(b)
				b.setMinutely(c.spec)
				b.pass(330)
				unblock()
				b.finishAll()

				require.Equal(t, c.runs, b.dueIn(api.Succeeded))
				require.Len(t, b.dueIn(api.Skipped), 5-len(c.runs))
				require.Equal(t, 5-len(c.runs), b.countMissed())
			})
		}
	}
}

func TestLatestTimeWaitsForABusyWorker(t *testing.T) {
	imported, _, err := crontab.Parse("* * * * * backup", crontab.Options{})
	require.NoError(t, err)
	line := imported[0].JobSpec
	line.Target = api.Target{} // the bench has its own

	for name, spec := range map[string]api.JobSpec{"a crontab's line": line, "the default policy": {Concurrency: api.Allow}} {
		t.Run(name, func(t *testing.T) {
			b := newDeadlineBench(t).upgrade()
			b.join(laneNode, 1)

			// The first import was by 0.7.0, with the policy skip.
			earlier := spec
			earlier.Misfire = api.Misfire{Policy: "skip", Grace: seconds(60)}
			b.setMinutely(earlier)
			b.setMinutely(spec)

			// The first run keeps the only slot until long after the last time.
			b.pass(310)
			_, err := propose[table.Indexes](t.Context(), b, table.KindPause, &table.Pause{Jobs: []uint32{1}, Paused: true})
			require.NoError(t, err)
			b.pass(200)
			b.finishAll()

			require.Equal(t, []int{60, 300}, b.dueIn(api.Succeeded))
			require.Subset(t, b.dueIn(api.Skipped), []int{120, 180, 240})
		})
	}
}

func TestTheMisfirePolicyOfAnOlderJobLeavesItsWaitingRuns(t *testing.T) {
	every := []int{60, 120, 180, 240}
	for name, c := range map[string]struct {
		spec    api.JobSpec
		waiting []int
	}{
		"allow":        {api.JobSpec{Concurrency: api.Allow}, every},
		"forbid":       {api.JobSpec{}, []int{60}},
		"once":         {api.JobSpec{Concurrency: api.Allow, Misfire: api.Misfire{Policy: "once"}}, every},
		"skip":         {api.JobSpec{Concurrency: api.Allow, Misfire: api.Misfire{Policy: "skip"}}, every},
		"skip, queued": {api.JobSpec{Concurrency: api.Queue, QueueMost: 9, Misfire: api.Misfire{Policy: "skip"}}, every},
		"all, limited": {api.JobSpec{Concurrency: api.Allow, Misfire: api.Misfire{Policy: "all", Most: 1, Window: seconds(30)}}, every},
		"all, forbid":  {api.JobSpec{Misfire: api.Misfire{Policy: "all"}}, []int{60}},
	} {
		b := newDeadlineBench(t)
		b.setMinutely(c.spec)
		b.pass(130)
		require.Contains(t, b.dueIn(api.Waiting), 60, name)

		b.upgrade().setMinutely(c.spec)
		b.pass(60)
		c.spec.Description = "changed"
		b.setMinutely(c.spec)
		b.pass(70)
		require.Equal(t, c.waiting, b.dueIn(api.Waiting), name)
	}
}

func TestStartWithinDropsTheWaitingRunsOfAnOlderJob(t *testing.T) {
	b := newDeadlineBench(t)
	spec := api.JobSpec{Concurrency: api.Allow, Misfire: api.Misfire{Policy: "skip"}}
	b.setMinutely(spec)
	b.pass(130)

	spec.StartWithin = seconds(30)
	b.upgrade().setMinutely(spec)
	b.pass(1)
	require.Equal(t, []int{60}, b.dueIn(api.Skipped))
	require.Equal(t, []int{120}, b.dueIn(api.Waiting))
}

func TestThePolicyAllKeepsEveryTimeThatComesWhileRunsWait(t *testing.T) {
	const times = 110 // more than the default of misfire.most
	for _, concurrency := range []string{api.Forbid, api.Queue, api.Replace, api.Allow} {
		b := newDeadlineBench(t).upgrade()
		b.set(t, "job", &api.JobSpec{
			Schedule: &api.Schedule{Cron: "* * * * * *"}, Concurrency: concurrency, Misfire: api.Misfire{Policy: "all"}, KeepRuns: 2 * times,
		})
		b.pass(times)

		b.now += 48 * 3_600_000 // longer than the default of misfire.window
		b.leader.expireRuns(t.Context(), b.now)
		b.join(laneNode, 8)
		b.finishAll()
		require.Len(t, b.dueIn(api.Succeeded), times, concurrency)
	}
}

func TestOnlyANamedWindowSkipsTheLatestTimeOfAnOutage(t *testing.T) {
	const day = 86_400
	for window, runs := range map[operation.Duration]int{0: 1, seconds(day): 0} {
		b := newDeadlineBench(t).upgrade()
		b.set(t, "job", &api.JobSpec{Schedule: &api.Schedule{At: timeOf(b.now + 1000)}, Misfire: api.Misfire{Policy: "all", Window: window}})
		b.fire(t, 1)

		b.now += 2 * day * 1000
		b.pass(2)
		require.Len(t, b.dueIn(api.Waiting), runs, window)
	}
}

func TestRunsThatWaitThroughAPauseAreJudged(t *testing.T) {
	for name, c := range map[string]struct {
		spec api.JobSpec
		runs []int
	}{
		"once":         {api.JobSpec{Misfire: api.Misfire{Grace: seconds(90)}}, []int{120}},
		"skip":         {api.JobSpec{Misfire: api.Misfire{Policy: "skip", Grace: seconds(90)}}, nil},
		"all":          {api.JobSpec{Misfire: api.Misfire{Policy: "all"}}, []int{60, 120}},
		"start_within": {api.JobSpec{Misfire: api.Misfire{Policy: "all"}, StartWithin: seconds(90)}, nil},
	} {
		for _, isResumed := range []bool{false, true} {
			b := newDeadlineBench(t).upgrade()
			c.spec.Concurrency = api.Allow
			b.setMinutely(c.spec)
			b.pass(125)
			require.Equal(t, []int{60, 120}, b.dueIn(api.Waiting), name)

			b.apply(t, table.KindPause, &table.Pause{Jobs: []uint32{1}, Paused: true})
			b.pass(120)
			b.apply(t, table.KindPause, &table.Pause{Jobs: []uint32{1}, Paused: !isResumed})
			b.join(laneNode, 8)
			b.finishAll()
			require.Equal(t, c.runs, b.dueIn(api.Succeeded), name)
		}
	}
}

func TestAnOverdueRunDoesNotStartBeforeTheLeaderHasEndedIt(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.setMinutely(api.JobSpec{StartWithin: seconds(5)})
	b.pass(60)

	b.now += 6000
	holder := b.join(laneNode, 1)
	b.apply(t, table.KindGive, &table.Dispatch{
		Holders: []uint64{holder},
		Items:   []table.DispatchItem{{Key: table.RunKey{Job: 1, Run: 1}, Picks: []uint64{1}}},
	})
	require.Equal(t, []int{60}, b.dueIn(api.Waiting))

	b.pass(1)
	require.Equal(t, "missed: not started within 5s (start_within)", b.rows(t, 1)[0].Reason)
}

func TestTheRunThatSupersedesAnotherTakesItsPlace(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.setMinutely(api.JobSpec{})
	b.pass(70)
	b.startNew("younger", table.Rules{Lane: laneNode})
	b.pass(60)

	b.join(laneNode, 1)
	b.settle()
	require.Equal(t, []int{120}, b.dueIn(api.Running))
}

func TestDeadlinesByTheCauseOfARun(t *testing.T) {
	for _, c := range []struct {
		spec  api.JobSpec
		cause uint8
		want  string
	}{
		{api.JobSpec{StartWithin: seconds(5)}, table.ByHand, api.Skipped},
		{api.JobSpec{StartWithin: seconds(5)}, table.ByDependency, api.Skipped},
		{api.JobSpec{StartWithin: seconds(5)}, table.ByBackfill, api.Waiting},
		{api.JobSpec{Misfire: api.Misfire{Policy: "skip"}}, table.ByHand, api.Waiting},
		{api.JobSpec{Misfire: api.Misfire{Policy: "skip"}}, table.ByDependency, api.Waiting},
	} {
		b := newDeadlineBench(t).upgrade()
		b.set(t, "job", &c.spec)
		b.apply(t, table.KindStart, &table.Start{Area: "default", Name: "job", Cause: c.cause})
		b.pass(20)
		require.Equal(t, c.want, b.rows(t, 1)[0].State, "%+v", c)
	}
}

func TestARunThatHasStartedKeepsItsRetriesAndShards(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.join(laneNode, 1)
	b.setMinutely(api.JobSpec{
		StartWithin: seconds(5), Concurrency: api.Allow, Routing: api.Routing{Mode: "shard", Shards: 2}, Retry: api.Retry{Most: 1},
	})
	b.pass(130)
	require.Equal(t, []int{120}, b.dueIn(api.Skipped), "none of its shards got the slot")

	view := b.m.View()
	shard, _, err := table.ReadRun(view, b.running[0])
	view.Release()
	require.NoError(t, err)
	b.apply(t, table.KindEnd, &table.End{Items: []table.AttemptResult{{Key: b.running[0], Token: shard.Token, Outcome: table.Failed}}})
	b.running = nil

	b.pass(20)
	b.finishAll()
	require.Equal(t, []int{60}, b.dueIn(api.Succeeded))
}

func TestARunThatNoWorkerHasConfirmedIsJudgedAgain(t *testing.T) {
	skip := api.Misfire{Policy: "skip"}
	for name, c := range map[string]struct {
		spec               api.JobSpec
		confirms, isListed bool
		want               string
	}{
		"skip":                 {api.JobSpec{Misfire: skip}, true, false, api.Lost},
		"start_within":         {api.JobSpec{StartWithin: seconds(20)}, true, false, api.Lost},
		"once":                 {api.JobSpec{}, true, false, api.Lost},
		"shards":               {api.JobSpec{Misfire: skip, Routing: api.Routing{Mode: "shard", Shards: 2}}, true, false, api.Lost},
		"all":                  {api.JobSpec{Misfire: api.Misfire{Policy: "all"}}, true, false, api.Succeeded},
		"the worker has begun": {api.JobSpec{Misfire: skip}, true, true, api.Succeeded},
		"a node":               {api.JobSpec{StartWithin: seconds(20)}, false, false, api.Skipped},
		"the node has begun":   {api.JobSpec{StartWithin: seconds(20)}, false, true, api.Succeeded},
		"an older worker":      {api.JobSpec{Misfire: skip}, false, false, api.Succeeded},
	} {
		b := newDeadlineBench(t).upgrade()
		holder := table.Holder{Node: "n1", Lanes: []string{laneNode}, Slots: 8, Confirms: c.confirms}
		joined, err := propose[table.Joined](t.Context(), b, table.KindJoin, &table.Join{Holder: holder, TTL: 60_000})
		require.NoError(t, err)
		b.setMinutely(c.spec)
		b.pass(60)

		if c.isListed {
			run := b.rows(t, 1)[0]
			reports := b.s.findConfirmations(t.Context(), []api.RunningRun{{Run: run.ID, Token: run.Token}})
			b.apply(t, table.KindEnd, &table.End{Items: reports})
		}
		b.join(laneNode, 0) // ends the first registration
		b.apply(t, table.KindLose, &table.Lose{Holder: joined.Holder})
		b.running = nil

		b.pass(70)
		b.join(laneNode, 8)
		b.finishAll()
		require.Contains(t, b.dueIn(c.want), 60, name)
	}
}

func TestAMissedRunAlertsAndStartsNoDependentJob(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.apply(t, table.KindSetAlarm, &table.Alarm{Name: "ops"})
	b.setMinutely(api.JobSpec{})
	b.set(t, "next", &api.JobSpec{After: []api.Dependency{{Job: "job", On: "end"}}})
	b.pass(90)

	b.setMinutely(api.JobSpec{StartWithin: seconds(5)})
	b.pass(2)
	require.Equal(t, []string{"skipped: missed: not started within 5s (start_within)"}, b.notices())
	require.Empty(t, b.rows(t, 2))
}

func TestARunThatStartsLateAlerts(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.apply(t, table.KindSetAlarm, &table.Alarm{Name: "ops"})
	b.setMinutely(api.JobSpec{LateAfter: seconds(20)})
	b.pass(90)

	b.join(laneNode, 1)
	b.settle()
	require.Equal(t, []string{"late: late by 30s"}, b.notices())
}

func TestALateSuccessAlertsOfTheRecovery(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.apply(t, table.KindSetAlarm, &table.Alarm{Name: "ops"})
	b.join(laneNode, 1)
	b.setMinutely(api.JobSpec{})
	b.pass(60)

	tracked := table.TrackedCommand{Key: b.running[0], Command: 7, Attempt: 1}
	b.apply(t, table.KindTrack, &tracked)
	b.apply(t, table.KindCancel, &table.Cancel{Items: []table.CancelItem{{Key: tracked.Key, Outcome: table.TimedOut, Force: true}}})
	require.Len(t, b.notices(), 1)

	for range 2 {
		b.apply(t, table.KindRevise, &table.Revision{TrackedCommand: tracked, Result: table.Result{Outcome: table.Succeeded}})
	}
	require.Equal(t, []string{"failed: a run has succeeded"}, b.notices()[1:])
}

func (b *deadlineBench) notices() (texts []string) {
	codes := map[uint8]string{table.TroubleSkipped: "skipped", table.TroubleLate: "late", table.TroubleFailed: "failed"}
	view := b.m.View()
	defer view.Release()
	require.NoError(b.t, table.EachNotice(view, 0, func(_ uint64, n *table.Notice) {
		texts = append(texts, fmt.Sprint(codes[n.Trouble], ": ", n.Text))
	}))
	return texts
}

func TestStartWithinLimitsTheCatchUpAfterAnOutage(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.setMinutely(api.JobSpec{StartWithin: seconds(100), Misfire: api.Misfire{Policy: "all"}})
	b.now += 330_000
	b.fire(t, 1)
	require.Equal(t, []int{240, 300}, b.dueIn(api.Waiting))
}

func TestStartWithinIsValidated(t *testing.T) {
	for _, within := range []time.Duration{-time.Second, api.MinStartWithin - 1, api.MaxStartWithin + 1} {
		err := setStartWithin(&table.Rules{}, &api.JobSpec{StartWithin: operation.Duration(within)})
		require.True(t, errs.Has(err, errs.InvalidArgument), "%s: %v", within, err)
	}
}

func TestStartWithinNamesItsLimits(t *testing.T) {
	err := setStartWithin(&table.Rules{}, &api.JobSpec{StartWithin: seconds(1) / 2})
	require.Equal(t, "1s to 87600h", errs.From(err).Details[0].Limit)
}

func TestOfflineHostsAreAwaitedUntilTheDeadline(t *testing.T) {
	const due, next = 1_000_000, 1_060_000
	for name, c := range map[string]struct {
		rules table.Rules
		want  time.Duration
	}{
		"one run at a time":     {table.Rules{Grace: 10_000}, time.Hour},
		"until the next run":    {table.Rules{Grace: 10_000, Concurrency: table.Allow}, 59 * time.Second},
		"skip":                  {table.Rules{Grace: 10_000, Missed: table.MissedSkip}, 9 * time.Second},
		"all":                   {table.Rules{Missed: table.MissedAll, MissedWindow: 30_000}, 29 * time.Second},
		"start_within":          {table.Rules{StartWithin: 5000}, 4 * time.Second},
		"a deadline has passed": {table.Rules{StartWithin: 500}, 0},
	} {
		expire, isShortened := limitExpire(time.Hour, c.rules.HostDeadline(&table.Run{Due: due}, next), due+1000)
		require.Equal(t, c.want, expire, name)
		require.Equal(t, c.want < time.Hour, isShortened, name)
	}
}
