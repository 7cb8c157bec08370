package scheduling

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/internal/table"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/growth"
)

// dispatchBench runs the leader's dispatch on a bench. It is a replica that keeps the last proposal without applying it.
type dispatchBench struct {
	replica.Replica
	*bench
	t        *testing.T
	leader   *scheduler
	proposed table.Dispatch
}

func newDispatchBench(t *testing.T) *dispatchBench {
	b := &dispatchBench{bench: newBench(t, t.TempDir()+"/state", time.Unix(1_800_000_000, 0)), t: t}
	t.Cleanup(func() { require.NoError(t, b.m.Close()) })
	b.s.replica = b
	b.leader = &scheduler{Service: b.s}
	return b
}

func (b *dispatchBench) View(context.Context, replica.Consistency) (_ *state.View, lag replica.Lag, _ error) {
	return b.m.View(), lag, nil
}

func (b *dispatchBench) Propose(_ context.Context, cmd command.Command) (_ replica.Result, err error) {
	b.proposed, err = record.Decode[table.Dispatch](cmd.Payload)
	return replica.Result{}, err
}

func (b *dispatchBench) join(name, lane string, slots uint64) {
	b.apply(b.t, table.KindJoin, &table.Join{Holder: table.Holder{Name: name, Lanes: []string{lane}, Slots: slots}, TTL: 60_000})
}

func (b *dispatchBench) define(job string, rules table.Rules) {
	rules.Lane, rules.Concurrency = "q", table.Allow
	b.apply(b.t, table.KindSet, &table.Set{Jobs: []table.Definition{{Area: "default", Name: job, Definition: []byte("{}"), Rules: rules}}})
}

func (b *dispatchBench) start(job string) {
	b.apply(b.t, table.KindStart, &table.Start{Area: "default", Name: job})
	b.leader.backlog = nil // The bench has no events.
}

func (b *dispatchBench) dispatchOne() {
	sc := b.leader
	require.False(b.t, sc.reapHolders(b.t.Context()))
	require.True(b.t, sc.dispatchWaiting(b.t.Context(), b.now))
	require.Len(b.t, b.proposed.Items, 1)
}

func TestDispatchAmongManyWorkers(t *testing.T) {
	for mode := range routeAll {
		t.Run(routeNames[mode], func(t *testing.T) {
			b := newDispatchBench(t)
			b.define("job", table.Rules{Mode: mode})
			b.start("job")
			growth.CheckConstant(t, 60, func(int) { b.join("w", "q", 1) }, b.dispatchOne)
		})
	}
}

func TestDispatchAmongManyJobsAndLimits(t *testing.T) {
	b := newDispatchBench(t)
	b.join("w", "q", 1)
	b.define("job", table.Rules{})
	b.start("job")

	growth.CheckConstant(t, 30, func(i int) {
		name := fmt.Sprint("other", i)
		b.apply(t, table.KindSetLimit, &table.Limit{Name: name, Max: 1})
		b.define(name, table.Rules{Limits: []string{name}})
	}, b.dispatchOne)
}

func TestDispatchAmongRunsThatWaitForALimit(t *testing.T) {
	b := newDispatchBench(t)
	b.join("w", "q", 10)
	b.apply(t, table.KindSetLimit, &table.Limit{Name: "db", Max: 1})
	b.define("job", table.Rules{Limits: []string{"db"}})
	growth.CheckConstant(t, 30, func(int) { b.start("job") }, b.dispatchOne)
}

func TestDispatchAmongRunsThatWaitForOneWorker(t *testing.T) {
	for _, mode := range []uint8{routeFirst, routeHash} {
		b := newDispatchBench(t)
		b.join("a", "q", 1)
		b.join("b", "q", 1)
		b.define("job", table.Rules{Mode: mode})
		growth.CheckConstant(t, 30, func(int) { b.start("job") }, b.dispatchOne)
	}
}

func TestDrawsFollowTheWeightsOfFreeWorkers(t *testing.T) {
	view := newDispatchBench(t).m.View()
	defer view.Release()
	r := newRouter(view, nil, nil)
	require.Nil(t, r.drawByWeight("q").Holder)
	for i, h := range []table.Holder{{}, {Weight: 100, Busy: 1}, {Weight: 6}, {Weight: 3}} {
		h.Lanes, h.Slots = []string{"q"}, 1
		r.pool.Replace(uint64(i+1), nil, &h)
	}

	draws := map[uint64]int{}
	for range 10_000 {
		draws[r.drawByWeight("q").ID]++
	}
	require.InDeltaMapValues(t, map[uint64]int{1: 1000, 3: 6000, 4: 3000}, draws, 400) // 8 standard deviations
}
