package scheduling

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/share"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/command"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/growth"
	"nekoq/services/watch"
)

// leaderBench is a replica on which the test steps the leader's dispatch, with the events of the appliers.
type leaderBench struct {
	replica.Replica
	*bench
	t       *testing.T
	leader  *scheduler
	events  eventLog
	running []table.RunKey // in the order of their dispatch
	refuse  bool           // proposals fail
}

// eventLog is a watch.Publisher that keeps the events for the leader.
type eventLog struct {
	watch.Publisher
	backlog []watch.Event
	given   []table.RunKey
}

func (l *eventLog) Reached(uint64) {}

func (l *eventLog) Publish(events []watch.Event) {
	for _, e := range events {
		switch data := e.Data.(type) {
		case *table.BacklogEvent:
			l.backlog = append(l.backlog, e)
		case *table.HolderEvent:
			l.given = append(l.given, data.Runs...)
		}
	}
}

func newLeaderBench(t *testing.T) *leaderBench {
	b := &leaderBench{t: t}
	b.bench = newBenchWithEvents(t, t.TempDir()+"/state", time.Unix(1_800_000_000, 0), &b.events)
	t.Cleanup(func() { require.NoError(t, b.m.Close()) })

	b.s.replica = b
	b.s.areas.levels = func(area string) []string {
		if area == "shop-eu" {
			return []string{area, "shop", "default"}
		}
		return []string{area, "default"}
	}
	b.leader = &scheduler{Service: b.s, agenda: newAgenda()}
	return b
}

func (b *leaderBench) NodeID() string { return "n1" }

func (b *leaderBench) View(context.Context, replica.Consistency) (*state.View, replica.Lag, error) {
	return b.m.View(), replica.Lag{}, nil
}

func (b *leaderBench) Propose(_ context.Context, cmd command.Command) (replica.Result, error) {
	if b.refuse {
		return replica.Result{}, context.DeadlineExceeded
	}

	b.index++
	cmd.Time = int64(b.now) * 1e6
	results, err := b.m.ApplyEntry(b.index, 1, command.AppendBatch(nil, []command.Command{cmd}))
	require.NoError(b.t, err)
	return replica.Result{Data: results[0].Data}, results[0].Err
}

func (b *leaderBench) join(lane string, slots uint64) uint64 {
	h := table.Holder{Lanes: []string{lane}, Slots: slots}
	if isNodeLane(lane) {
		h.Node = "n1"
	}
	joined, err := propose[table.Joined](b.t.Context(), b, table.KindJoin, &table.Join{Holder: h, TTL: 60_000})
	require.NoError(b.t, err)
	return joined.Holder
}

func (b *leaderBench) setLimit(name string, most uint64) {
	b.apply(b.t, table.KindSetLimit, &table.Limit{Name: name, Max: most})
}

func (b *leaderBench) define(area, job string, rules table.Rules) {
	definition := fmt.Appendf(nil, `{"description": %q}`, fmt.Sprint(rules))
	b.apply(b.t, table.KindSet, &table.Set{Jobs: []table.Definition{{Area: area, Name: job, Definition: definition, Rules: rules}}})
}

// start starts a run that is younger than all others, and lets the leader see it.
func (b *leaderBench) start(area, job string) table.RunKey {
	b.now++
	started, err := propose[table.Started](b.t.Context(), b, table.KindStart, &table.Start{Area: area, Name: job, Cause: table.ByBackfill})
	require.NoError(b.t, err)
	b.settle()
	return table.RunKey{Job: started.Job, Run: started.First}
}

func (b *leaderBench) startNew(job string, rules table.Rules) table.RunKey {
	b.define("default", job, rules)
	return b.start("default", job)
}

// settle dispatches until nothing more can start. It has no ticks, so only events wake the runs.
func (b *leaderBench) settle() {
	for more := true; more; {
		b.leader.updateBacklog(b.events.backlog, false /* missed */)
		b.events.backlog = nil
		more = b.leader.dispatchWaiting(b.t.Context(), b.now)
	}
	b.running = append(b.running, b.events.given...)
	b.events.given = nil
}

func (b *leaderBench) endOldest() {
	view := b.m.View()
	run, _, err := table.ReadRun(view, b.running[0])
	view.Release()
	require.NoError(b.t, err)

	b.apply(b.t, table.KindEnd, &table.End{Items: []table.AttemptResult{{Key: b.running[0], Token: run.Token, Outcome: table.Succeeded}}})
	b.running = b.running[1:]
}

func (b *leaderBench) finishOldest() {
	b.endOldest()
	b.settle()
}

func TestARunCostsTheSameAmongManyWaitingJobs(t *testing.T) {
	// Each case returns the rules of its nth job. One of their runs ends and the next starts, or else the run of
	// a job that does not wait.
	cases := map[string]struct {
		rules   func(b *leaderBench, n string) table.Rules
		advance bool
	}{
		"one limit": {advance: true, rules: func(*leaderBench, string) table.Rules {
			return table.Rules{Lane: "roomy", Limits: []string{"db"}}
		}},
		"one limit and one each": {advance: true, rules: func(b *leaderBench, n string) table.Rules {
			b.setLimit(n, 1)
			return table.Rules{Lane: "roomy", Limits: []string{n, "db"}}
		}},
		"one limit and a worker each": {advance: true, rules: func(b *leaderBench, n string) table.Rules {
			b.join(n, 1)
			return table.Rules{Lane: n, Limits: []string{"db"}}
		}},
		"a full worker":    {advance: true, rules: func(*leaderBench, string) table.Rules { return table.Rules{Lane: "narrow"} }},
		"the first worker": {advance: true, rules: func(*leaderBench, string) table.Rules { return table.Rules{Lane: "pair", Mode: routeFirst} }},
		"hashed workers":   {advance: true, rules: func(*leaderBench, string) table.Rules { return table.Rules{Lane: "pair", Mode: routeHash} }},
		"a node's slots":   {advance: true, rules: func(*leaderBench, string) table.Rules { return table.Rules{Lane: laneNode} }},
		"a closed limit each": {rules: func(b *leaderBench, n string) table.Rules {
			b.setLimit(n, 0)
			return table.Rules{Lane: "roomy", Limits: []string{n}}
		}},
		"an absent worker each": {rules: func(_ *leaderBench, n string) table.Rules { return table.Rules{Lane: n} }},
		"broadcasts to nobody": {rules: func(_ *leaderBench, n string) table.Rules {
			return table.Rules{Lane: n, Mode: routeAll, Split: true, Pinned: true}
		}},
	}

	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			b := newLeaderBench(t)
			b.setLimit("db", 1)
			b.join("roomy", 8)
			for _, lane := range []string{"narrow", "pair", "pair", laneNode} {
				b.join(lane, 1)
			}
			b.define("default", "free", table.Rules{Lane: "roomy"})

			add := func(i int) {
				job := fmt.Sprint("job", i)
				b.startNew(job, c.rules(b, job))
			}
			growth.CheckConstant(t, 60, add, func() {
				if !c.advance {
					b.start("default", "free")
				}
				b.finishOldest()
				require.Equal(t, c.advance, len(b.running) > 0)
			})
		})
	}
}

func TestARunCostsTheSameAmongManyQueuedRunsOfItsJob(t *testing.T) {
	b := newLeaderBench(t)
	b.join("q", 1)
	b.define("default", "job", table.Rules{Lane: "q", Concurrency: table.Queue, KeepRuns: 1})
	growth.CheckConstant(t, 60, func(int) { b.start("default", "job") }, b.finishOldest)
}

func TestLimitsThatFillInTurnDoNotPassTheRunsBackAndForth(t *testing.T) {
	b := newLeaderBench(t)
	b.join("q", 8)
	b.setLimit("a", 0)
	b.setLimit("b", 0)

	add := func(i int) { b.startNew(fmt.Sprint("job", i), table.Rules{Lane: "q", Limits: []string{"a", "b"}}) }
	growth.CheckConstant(t, 60, add, func() {
		for _, limit := range []string{"a", "b"} {
			b.setLimit(limit, 1)
			b.settle()
			b.setLimit(limit, 0)
		}
	})
	require.Empty(t, b.running)
}

func TestWaitingRunsStartInOrder(t *testing.T) {
	b := newLeaderBench(t)
	b.join("p", 8)
	b.join("q", 8)
	b.setLimit("db", 1)

	var want []table.RunKey
	for i, lane := range []string{"q", "p", "q", "q", "p"} {
		want = append(want, b.startNew(fmt.Sprint("job", i), table.Rules{Lane: lane, Limits: []string{"db"}}))
	}
	require.True(t, b.leader.hasRivals(&table.Rules{Lane: "r", Limits: []string{"db"}}), "a scheduled run must not overtake them")

	for _, run := range want {
		require.Equal(t, []table.RunKey{run}, b.running)
		b.finishOldest()
	}
	require.Zero(t, b.leader.backlog.Len())
}

func TestANewRunDoesNotOvertakeWhileAnEventIsUnderWay(t *testing.T) {
	b := newLeaderBench(t)
	b.join("q", 8)
	b.setLimit("db", 1)
	b.define("default", "job", table.Rules{Lane: "q", Limits: []string{"db"}, Concurrency: table.Allow})
	b.start("default", "job")
	older := b.start("default", "job")

	b.endOldest()
	b.events.backlog = nil
	b.start("default", "job")
	require.Equal(t, []table.RunKey{older}, b.running)
}

func TestAWaitingRunStartsWhenItsObstacleGoes(t *testing.T) {
	closed := table.Rules{Lane: "q", Limits: []string{"closed"}}
	cases := map[string]struct {
		rules  table.Rules
		change func(b *leaderBench)
	}{
		"the limit is raised":     {closed, func(b *leaderBench) { b.setLimit("closed", 1) }},
		"the limit is deleted":    {closed, func(b *leaderBench) { b.apply(b.t, table.KindDeleteLimit, &table.Named{Name: "closed"}) }},
		"the job drops the limit": {closed, func(b *leaderBench) { b.define("default", "job", table.Rules{Lane: "q"}) }},
		"the job changes lanes":   {table.Rules{Lane: "p"}, func(b *leaderBench) { b.define("default", "job", table.Rules{Lane: "q"}) }},
		"a worker joins":          {table.Rules{Lane: "p"}, func(b *leaderBench) { b.join("p", 1) }},
		"a failed command is repeated": {closed, func(b *leaderBench) {
			b.setLimit("closed", 1)
			b.refuse = true
			b.settle()
			b.refuse = false
		}},
		"events were missed": {closed, func(b *leaderBench) {
			b.setLimit("closed", 1)
			b.events.backlog = nil
			b.leader.updateBacklog(nil, true /* missed */)
		}},
	}

	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			b := newLeaderBench(t)
			b.join("q", 1)
			b.setLimit("closed", 0)
			run := b.startNew("job", c.rules)
			require.Empty(t, b.running)

			c.change(b)
			b.settle()
			require.Equal(t, []table.RunKey{run}, b.running)
		})
	}
}

func TestHashedRunsMoveWhenTheirWorkerRetires(t *testing.T) {
	b := newLeaderBench(t)
	b.join("q", 1)
	b.join("q", 1)
	b.define("default", "job", table.Rules{Lane: "q", Mode: routeHash, Concurrency: table.Allow})
	first := b.start("default", "job")
	second := b.start("default", "job")
	require.Equal(t, []table.RunKey{first}, b.running)

	view := b.m.View()
	defer view.Release()
	run, _, err := table.ReadRun(view, first)
	require.NoError(t, err)
	b.apply(t, table.KindRetire, &table.Retire{Holder: run.Holder})
	b.settle()
	require.Equal(t, []table.RunKey{first, second}, b.running)
}

func TestTheSlotsOfANodeAreSharedByTopArea(t *testing.T) {
	for name, rules := range map[string]table.Rules{
		"any":       {},
		"first":     {Mode: routeFirst},
		"hash":      {Mode: routeHash},
		"shards":    {Mode: routeShard, Split: true, Shards: 1},
		"broadcast": {Mode: routeAll, Split: true, Pinned: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newLeaderBench(t)
			b.join(laneNode, 32)
			rules.Lane = laneNode
			rules.Concurrency = table.Allow
			b.define("shop", "job", rules)
			for range 40 {
				b.start("shop", "job")
			}

			started := func(area string, runs int) int {
				before := len(b.running)
				b.define(area, "job", table.Rules{Lane: laneNode, Concurrency: table.Allow})
				for range runs {
					b.start(area, "job")
				}
				return len(b.running) - before
			}
			require.Zero(t, started("shop-eu", 1), "it counts for shop")
			require.Equal(t, 2, started("pay", 3), "a sixteenth")
			require.Equal(t, 2, started("mail", 2))
			require.Zero(t, started("search", 1), "an eighth beyond the limit")
		})
	}
}

func TestAWaitingRunAndTheConsoleNameTheHolderOfTheSlots(t *testing.T) {
	b := newLeaderBench(t)
	b.join(laneNode, 5)
	b.define("shop-eu", "job", table.Rules{Lane: laneNode, Concurrency: table.Allow})
	var last table.RunKey
	for range 6 {
		last = b.start("shop-eu", "job")
	}

	const want = "waiting for a slot: area shop has 5 of 5 (scheduling.slots)"
	run, err := b.s.GetRun(t.Context(), &api.RunRequest{Run: formatRunID(last, false /* isPart */)})
	require.NoError(t, err)
	require.Equal(t, want, run.Reason)
	list, err := b.s.ListRuns(t.Context(), &api.ListRunsRequest{})
	require.NoError(t, err)
	require.Equal(t, want, list.Runs[5].Reason)

	require.Equal(t, []share.Holder{{Name: "shop", Amount: 5}}, b.s.slotUsage(t.Context()).Largest)
}

func TestAWaitingRunNamesItsLimit(t *testing.T) {
	b := newLeaderBench(t)
	b.join(laneNode, 5)
	b.setLimit("all", 5)
	b.setLimit("db", 1)
	b.define("default", "job", table.Rules{Lane: laneNode, Concurrency: table.Allow, Limits: []string{"all", "db"}})
	b.start("default", "job")
	second := b.start("default", "job")

	run, err := b.s.GetRun(t.Context(), &api.RunRequest{Run: formatRunID(second, false /* isPart */)})
	require.NoError(t, err)
	require.Equal(t, `waiting for the concurrency limit "db"`, run.Reason)
}
