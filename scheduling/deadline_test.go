package scheduling

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/internal/table"
	"nekoq/services/clock"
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
