package client

import (
	"context"
	"log/slog"
	"strconv"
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

// respond answers the only acknowledgement that waits to be sent, as if its request had named the given delivery.
func respond(t *testing.T, c *consumer, unstarted *delivery, isGone bool) {
	outcomes := c.takeOutcomes()
	require.Len(t, outcomes, 1)
	require.Equal(t, []string{api.Ack, "first"}, []string{outcomes[0].action, outcomes[0].d.m.Receipt})
	c.endLateAcknowledgement(outcomes[0].d, unstarted, isGone)
}

func redeliver(c *consumer, receipt string) *delivery {
	c.dispatch([]Message{{ID: "1-0", Receipt: receipt, AckWait: operation.Duration(time.Hour)}}, time.Now())
	return c.unsettled[receipt]
}

// The response to a take can be overtaken by that to a late acknowledgement.
func TestLaterDeliveryArrivesAfterTheLateAcknowledgement(t *testing.T) {
	for isGone, wantReady := range map[bool]int{true: 0, false: 1} {
		c, first := startHandling(t, &strings.Builder{})
		c.finish(outcome{d: first, action: api.Ack, completed: true})
		respond(t, c, nil, true)

		second := redeliver(c, "second")
		respond(t, c, nil, isGone)
		require.Empty(t, c.ready, "that response does not cover the later delivery")

		respond(t, c, second, isGone)
		require.Len(t, c.ready, wantReady)
		require.Equal(t, []int{wantReady, wantReady, wantReady}, []int{len(c.byID), len(c.unsettled), c.unhandled})

		if !isGone {
			require.True(t, c.admit(c.next(), func(error) {}))
			second.watchdog.Stop()
		}
		require.Empty(t, c.lateAcks.byID)
	}
}

// The named delivery may have passed to another consumer, so its refusal does not show that the message is new work.
func TestRefusalForAnOutdatedDeliveryIsNotFinal(t *testing.T) {
	c, first := startHandling(t, &strings.Builder{})
	c.finish(outcome{d: first, action: api.Ack, completed: true})
	second := redeliver(c, "second")
	second.lose()
	respond(t, c, second, false)

	c.handle(t.Context(), c.next())
	require.Equal(t, api.Return, c.takeOutcomes()[0].action)

	third := redeliver(c, "third")
	respond(t, c, third, true)
	require.Empty(t, c.ready)
}

func TestConsumerForgetsItsOldestLateAcknowledgement(t *testing.T) {
	var acks lateAcks
	for i := range maxLateAcks {
		acks.add(strconv.Itoa(i), lateAck{})
	}
	acks.add("0", lateAck{})
	acks.add("new", lateAck{})

	require.Len(t, acks.byID, maxLateAcks)
	require.Len(t, acks.ids, maxLateAcks)
	require.Contains(t, acks.byID, "0")
	require.NotContains(t, acks.byID, "1")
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
		c.logDelay(c.repeatAcknowledgementLocked(d.id, d.m.Receipt), errs.StaleToken)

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
