package client_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/localswitch"
	areas "nekoq/warehouse/areas/api"
)

func TestStreamWithoutARequestEnds(t *testing.T) {
	sw := localswitch.ForTest(t)
	conns := make(chan net.Conn, 100)
	c, err := client.New(client.Config{Endpoints: []string{"in-process"}, Dialer: func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := sw.App().Dial(ctx)
		conns <- conn
		return conn, err
	}})
	require.NoError(t, err)
	defer c.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	request := &areas.WatchRequest{}
	changes, err := client.Watch(ctx, c, &areas.Watch, func() *areas.WatchRequest { return request })
	require.NoError(t, err)

	request = nil
	require.NoError(t, (<-conns).Close())
	for err == nil {
		_, err = changes.Next(ctx)
	}
	require.ErrorContains(t, err, "cannot be resumed")
}
