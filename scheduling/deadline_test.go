package scheduling

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/clock"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/virtual"
)

func TestTimeLeft(t *testing.T) {
	for _, test := range []struct {
		started, now uint64
		want         time.Duration
	}{
		{1000, 1900, 10 * time.Second},
		{1000, 4500, 7 * time.Second},
		{1000, 60_000, time.Millisecond},
		{1000, 0, 10 * time.Second}, // the clock went back
	} {
		require.Equal(t, test.want, time.Duration(timeLeft(10_000, test.started, test.now)), "%+v", test)
	}
}

func TestNodeInterruptsItsRequestsBeforeItsLeaseEnds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const ttl = 10 * time.Second
		request, stopRequest := context.WithCancelCause(t.Context())
		defer stopRequest(nil)
		message, stopMessage := context.WithCancelCause(t.Context())
		defer stopMessage(nil)
		ex := &executor{ctx: t.Context(), leaseTimers: make(chan clock.Timer), active: map[table.RunKey]*activeRun{
			{Job: 1}: {stop: stopRequest, actsOutside: true},
			{Job: 2}: {stop: stopMessage},
		}}
		go ex.enforceLease(leaseTimer(clock.System(), ttl))

		time.Sleep(ttl / 2)
		renewed := time.Now()
		ex.leaseTimers <- leaseTimer(clock.System(), ttl)

		<-request.Done()
		require.Equal(t, 9*time.Second, time.Since(renewed))
		require.ErrorIs(t, context.Cause(request), errLeaseEnding)
		require.NoError(t, message.Err())
	})
}

// A node that was frozen reads the cancellation of a run's earlier attempt when it has already begun the next one.
func TestNodeIgnoresTheCancellationOfAnEarlierAttempt(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	node := b.join(laneNode, 1)
	b.setMinutely(api.JobSpec{})
	b.pass(60)
	key := b.running[0]
	view := b.m.View()
	run, _, err := table.ReadRun(view, key)
	view.Release()
	require.NoError(t, err)

	attempt, stop := context.WithCancelCause(t.Context())
	defer stop(nil)
	ex := &executor{Service: b.s, id: node, ctx: t.Context(), active: map[table.RunKey]*activeRun{key: {token: run.Token, stop: stop}}}
	cancellation := &table.HolderEvent{Cancel: []table.CancelledRun{{RunKey: key}}}
	ex.handleAssignments(cancellation)
	require.NoError(t, attempt.Err())

	b.apply(t, table.KindCancel, &table.Cancel{Items: []table.CancelItem{{Key: key, Outcome: table.Killed}}})
	ex.handleAssignments(cancellation)
	require.ErrorIs(t, context.Cause(attempt), errRunCancelled)
}

// confirmAll has the node confirm its runs with a clock that is ahead of the log's, and returns which may begin.
func (b *deadlineBench) confirmAll(keys []table.RunKey, ahead time.Duration) (inTime []bool) {
	b.s.clock = fakeclock.New(timeOf(b.now).Add(ahead))
	b.s.results = newResultBatcher(b.t.Context(), b, &b.s.metrics)
	go b.s.results.run()

	for _, key := range keys {
		view := b.m.View()
		run, _, err := table.ReadRun(view, key)
		require.NoError(b.t, err)
		startBy, err := nodeDeadline(view, key, &run)
		require.NoError(b.t, err)
		view.Release()

		mayBegin, err := (&executor{Service: b.s}).confirmStart(b.t.Context(), &assignment{key: key, run: &run, startBy: startBy})
		require.NoError(b.t, err)
		inTime = append(inTime, mayBegin)
	}
	return inTime
}

func TestNodeBeginsNoRunAfterStartWithin(t *testing.T) {
	assign := func(routing api.Routing) *deadlineBench {
		b := newDeadlineBench(t).upgrade()
		b.join(laneNode, 2)
		b.setMinutely(api.JobSpec{StartWithin: seconds(5), Routing: routing})
		b.pass(60)
		return b
	}
	shards := api.Routing{Mode: "shard", Shards: 2}

	b := assign(api.Routing{})
	require.Equal(t, []bool{false}, b.confirmAll(b.running, 6*time.Second), "the response is late")

	b = assign(shards)
	b.pass(6)
	require.Equal(t, []bool{false, false}, b.confirmAll(b.running, 0))
	require.Equal(t, []int{60}, b.dueIn(api.Skipped))

	b = assign(shards)
	require.Equal(t, []bool{true}, b.confirmAll(b.running[:1], 0))
	b.pass(6)
	require.Equal(t, []bool{true}, b.confirmAll(b.running[1:], 0), "the run has begun in time")
}

func TestOnLostFailSparesShardsThatTheirNodeNeverBegan(t *testing.T) {
	for name, c := range map[string]struct {
		finished, begun int // shards, when the node dies
		outage          int // seconds until it is back
		reassigned      int
		want            string
	}{
		"back in time":           {outage: 5, reassigned: 2, want: api.Succeeded},
		"back too late":          {outage: 30, want: api.Skipped},
		"one shard has finished": {finished: 1, outage: 30, reassigned: 1, want: api.Succeeded},
		"one shard has begun":    {begun: 1, outage: 5, reassigned: 1, want: api.Lost},
		"both shards have begun": {begun: 2, outage: 5, want: api.Lost},
	} {
		t.Run(name, func(t *testing.T) {
			b := newDeadlineBench(t).upgrade()
			node := b.join(laneNode, 2)
			b.setMinutely(api.JobSpec{StartWithin: seconds(20), OnLost: "fail", Routing: api.Routing{Mode: "shard", Shards: 2}})
			b.pass(60)
			b.confirmAll(b.running[:c.finished+c.begun], 0)
			for range c.finished {
				b.finishOldest()
			}

			b.join(laneNode, 0) // ends the first registration
			b.apply(t, table.KindLose, &table.Lose{Holder: node})
			b.running = nil
			b.pass(c.outage)

			b.join(laneNode, 2)
			b.settle()
			require.Len(t, b.running, c.reassigned)
			require.NotContains(t, b.confirmAll(b.running, 0), false)
			b.finishAll()
			require.Equal(t, []int{60}, b.dueIn(c.want))
		})
	}
}
