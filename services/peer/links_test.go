package peer

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/testkit/virtual"
)

func TestLinkPoolSharesADialAndBacksOff(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		pool := newLinkPool(testEnv(), testTasks(t), func(context.Context, string, handshake.Kind) (net.Conn, handshake.Hello, error) {
			dials.Add(1)
			time.Sleep(time.Second)
			return nil, handshake.Hello{}, errs.New(errs.Unavailable, "no route")
		})
		call := func() error {
			_, err := pool.call(t.Context(), "n2", methodPing, nil)
			return err
		}
		require.ErrorContains(t, call(), "this node is starting")
		pool.listening.Store(true)

		concurrent := make(chan error)
		go func() { concurrent <- call() }()
		require.ErrorContains(t, call(), "no route")
		require.ErrorContains(t, <-concurrent, "no route")
		require.ErrorContains(t, call(), "no route")
		require.EqualValues(t, 1, dials.Load())

		pool.markReachable("n2")
		require.Error(t, call())
		require.EqualValues(t, 2, dials.Load(), "a node that connects ends the backoff")

		time.Sleep(pool.cfg.RedialMax)
		require.Error(t, call())
		require.EqualValues(t, 3, dials.Load())
	})
}
