package client

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// startHandling returns a consumer without a server, and a delivery whose handler has started.
func startHandling(t *testing.T, log *strings.Builder) (*consumer, *delivery) {
	c := &consumer{unsettled: map[string]*delivery{}, byID: map[string]*delivery{}}
	c.mq.c = &Client{cfg: Config{Logger: slog.New(slog.NewTextHandler(log, nil))}}
	c.dispatch([]Message{{ID: "1-0", Receipt: "first", AckWait: operation.Duration(time.Hour)}}, time.Now())

	d := c.next()
	require.True(t, c.admit(d, func(error) {}))
	t.Cleanup(func() { d.watchdog.Stop() })
	return c, d
}

// The response to a take can be overtaken by that to a late acknowledgement.
func TestLaterDeliveryArrivesAfterTheLateAcknowledgement(t *testing.T) {
	for isGone, wantReady := range map[bool]int{true: 0, false: 1} {
		c, first := startHandling(t, &strings.Builder{})
		c.finish(outcome{d: first, action: api.Ack, completed: true})
		c.outcomes = nil
		require.True(t, c.endLateAcknowledgement(first, nil, true))

		c.dispatch([]Message{{ID: "1-0", Receipt: "second"}}, time.Now())
		require.Empty(t, c.ready)
		require.Len(t, c.outcomes, 1, "the acknowledgement is sent again")
		require.False(t, c.endLateAcknowledgement(first, nil, isGone), "a response that does not cover the later delivery")

		require.True(t, c.endLateAcknowledgement(first, c.unsettled["second"], isGone))
		require.Len(t, c.ready, wantReady)

		c.dispatch(nil, time.Now())
		require.Empty(t, c.remembered)
		require.Equal(t, []int{wantReady, wantReady, wantReady}, []int{len(c.byID), len(c.unsettled), c.unhandled})
	}
}

func TestStallOfTheProcessIsNotBlamedOnTheServer(t *testing.T) {
	for name, resume := range map[string]func(*consumer, *delivery){
		"the watchdog fires":      (*consumer).expire,
		"an extension is refused": func(_ *consumer, d *delivery) { d.lose() },
	} {
		var log strings.Builder
		c, d := startHandling(t, &log)
		handler, cancel := context.WithCancelCause(t.Context())
		d.cancel, d.deadline.at = cancel, time.Now().Add(-time.Minute)

		resume(c, d)
		c.logDelay(d, errs.StaleToken)
		c.logDelay(d, errs.StaleToken)

		require.ErrorContains(t, context.Cause(handler), "this process was suspended", name)
		require.Equal(t, 1, strings.Count(log.String(), "came too late"), name)
		require.Regexp(t, "came too late.*this process was suspended.*raise ack_wait", log.String(), name)
		require.NotRegexp(t, "connection|another consumer", log.String(), name)
	}
}

func TestStallOfAWorkerIsNotBlamedOnTheServer(t *testing.T) {
	s := &workSession{deadline: time.Now().Add(-time.Minute)}
	_, cause := s.cancelOverdueRuns()
	require.ErrorIs(t, cause, errLeaseEnding)
	require.ErrorContains(t, cause, "this process was suspended")
}
