package bridge

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"nekoq/services/doors"
)

func TestPullsWithoutASubscriberEndWithTheBridge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s := &pullServer{
			ctx:    ctx,
			link:   &link{subscriptions: server.NewSublistNoCache()},
			limits: &doors.Door{},
			pulls:  map[consumerID]pullQueues{},
		}
		add := func() bool { return s.addPull(&pull{inbox: "_INBOX.a"}, 1 /* maxWaiting */) }
		require.True(t, add())
		require.True(t, add(), "they do not count towards the limit")

		start := time.Now()
		cancel()
		s.close()
		s.wait()
		require.Zero(t, time.Since(start))

		add()
		require.Empty(t, s.pulls)
	})
}
