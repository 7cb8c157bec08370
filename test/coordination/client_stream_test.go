package coordination

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	areas "nekoq/warehouse/areas/api"
)

func TestStreamWithoutARequestEnds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		sw := startSwitch(t)
		conns := make(chan net.Conn, 100)
		c, err := client.New(client.Config{Endpoints: []string{"in-process"}, Dialer: func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := sw.App().Dial(ctx)
			conns <- conn
			return conn, err
		}})
		require.NoError(t, err)
		defer c.Close()

		ctx := wait.Context(t)
		request := &areas.WatchRequest{}
		changes, err := client.Watch(ctx, c, &areas.Watch, func() *areas.WatchRequest { return request })
		require.NoError(t, err)

		request = nil
		require.NoError(t, (<-conns).Close())
		for err == nil {
			_, err = changes.Next(ctx)
		}
		require.ErrorContains(t, err, "cannot be resumed")
	})
}
