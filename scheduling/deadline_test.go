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

func TestNodeBeginsNoRunAfterStartWithin(t *testing.T) {
	b := newDeadlineBench(t).upgrade()
	b.join(laneNode, 1)
	b.setMinutely(api.JobSpec{StartWithin: seconds(5)})
	b.pass(60)

	view := b.m.View()
	defer view.Release()
	key := b.running[0]
	run, _, err := table.ReadRun(view, key)
	require.NoError(t, err)
	a, err := b.s.renderer.loadAssignment(view, key, &run)
	require.NoError(t, err)
	a.startBy, err = nodeDeadline(view, key, &run)
	require.NoError(t, err)

	b.s.clock = fakeclock.New(timeOf(b.now).Add(6 * time.Second))
	end := (&executor{Service: b.s}).execute(t.Context(), a, time.Minute)
	require.EqualValues(t, table.Skipped, end.Outcome)
	require.Contains(t, end.Reason, "start_within")
}
