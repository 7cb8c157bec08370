package peer

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
	"nekoq/services/wire"
)

func TestPingsOfASlowNodeDoNotPileUp(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t)
		var pings atomic.Int32
		f.cluster.call = func(ctx context.Context, _ string, _ wire.Method, _ []byte) ([]byte, error) {
			pings.Add(1)
			<-ctx.Done()
			return nil, ctx.Err()
		}

		require.True(t, f.pinger.pingAll())
		require.True(t, f.pinger.pingAll())
		f.tasks.wait()
		require.EqualValues(t, 2, pings.Load(), "one for each node")

		require.True(t, f.pinger.pingAll())
		f.tasks.wait()
		require.EqualValues(t, 4, pings.Load())
	})
}
