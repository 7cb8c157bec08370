package natsserver

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"
)

func TestPublishToStreamPassesSubscribersBy(t *testing.T) {
	t.Parallel()
	srv := start(t, newServer(t, server.Options{StoreDir: t.TempDir()}))
	createOrders(t, jetStreamOf(t, srv))
	conn := connect(t, srv)
	subscriber := subscribe(t, conn, "orders", "")
	responses := subscribe(t, conn, "responses", "")

	header := []byte("NATS/1.0\r\nNats-Msg-Id: 2\r\n\r\n")
	PublishToStream(srv, "elsewhere", "responses", nil, []byte("ignored"))
	PublishToStream(srv, "orders", "responses", header, []byte("two"))
	require.JSONEq(t, `{"stream": "ORDERS", "seq": 2}`, string(next(t, responses).Data))
	PublishToStream(srv, "orders", "responses", header, []byte("two"))
	require.JSONEq(t, `{"stream": "ORDERS", "seq": 2, "duplicate": true}`, string(next(t, responses).Data))

	require.NoError(t, conn.Publish("orders", []byte("three")))
	require.Equal(t, "three", string(next(t, subscriber).Data))
}

// The tests of mq/mqtt cover a cluster.
func TestStreamConfigs(t *testing.T) {
	t.Parallel()
	require.Empty(t, StreamConfigs(start(t, newServer(t, server.Options{}))))

	srv := start(t, newServer(t, server.Options{StoreDir: t.TempDir()}))
	createOrders(t, jetStreamOf(t, srv))
	configs := StreamConfigs(srv)
	require.Len(t, configs, 1)
	require.Equal(t, []string{"orders"}, configs[0].Subjects)
}
