package mq

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
)

func TestLimiterPrefersTheLowerLimitOfATopic(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.submit(topology.KindSetTopic, &topology.SetTopic{Name: "small", Spec: topology.TopicSpec{MaxMessageBytes: 100}})
		l := n.limiter(Config{MaxMessageBytes: 1000})
		require.Equal(t, 1000, l.maxMessageBytes("orders"))
		require.Equal(t, 100, l.maxMessageBytes("small"))

		overNATS := auth.NewContext(t.Context(), auth.Principal{Door: "nats"})
		require.Positive(t, l.allowance(overNATS, "orders"))
		require.Zero(t, l.allowance(overNATS, "small"))
		require.Zero(t, l.allowance(t.Context(), "orders"))
	})
}

func TestLimiterRejectsOrPacesAboveTheRate(t *testing.T) {
	l := &publishLimiter{cfg: liveConfig(Config{PublishBytes: 1})}
	require.NoError(t, l.throttle(t.Context(), 1, 1000), "an idle limiter lets one publish through")

	err := l.throttle(t.Context(), 1, 1000)
	require.Equal(t, errs.TooManyRequests, errs.CodeOf(err))
	require.ErrorContains(t, err, "mq.publish_bytes_rate")

	waits := 0
	err = l.pace("shop", 1000, func(time.Duration) error {
		waits++
		if waits == 3 {
			return context.Canceled
		}
		return nil
	})
	require.ErrorIs(t, err, context.Canceled, "pace goes on until its wait fails")

	l.cfg.Store(&Config{})
	require.NoError(t, l.throttle(t.Context(), 1, 1000), "the limit was lifted")
}
