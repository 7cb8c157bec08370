package amqp_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/services/testkit/virtual"
)

func TestShutdownClosesConnections(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := brokerOn(t, startCluster(t).Followers()[0])
		b.addUser("ann")
		r, ch := b.raw(), b.channel()
		b.Stop()
		r.expectClose(frame.ConnectionForced, "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'")
		require.True(t, ch.IsClosed())
	})
}
