package natsserver

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/wait"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// newServer returns a server that is not started yet. It opens only loopback ports.
func newServer(t *testing.T, o server.Options) *server.Server {
	t.Helper()
	o.Host, o.Port, o.NoSigs, o.JetStream = "127.0.0.1", -1, true, o.StoreDir != ""
	o.JetStreamMaxStore, o.JetStreamMaxMemory = 1<<30, 1<<20
	srv, err := server.NewServer(&o)
	require.NoError(t, err)
	t.Cleanup(func() { stop(srv) })
	return srv
}

func start(t *testing.T, srv *server.Server) *server.Server {
	t.Helper()
	srv.Start()
	require.True(t, srv.ReadyForConnections(wait.Timeout))
	return srv
}

func stop(srv *server.Server) {
	srv.Shutdown()
	srv.WaitForShutdown()
}

func connect(t *testing.T, srv *server.Server, o ...nats.Option) *nats.Conn {
	t.Helper()
	ignore := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	conn, err := nats.Connect(srv.ClientURL(), append([]nats.Option{nats.Timeout(wait.Timeout), nats.NoReconnect(), ignore}, o...)...)
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	return conn
}

func jetStreamOf(t *testing.T, srv *server.Server) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(connect(t, srv), jetstream.WithDefaultTimeout(wait.Timeout))
	require.NoError(t, err)
	return js
}

// createOrders creates the stream ORDERS with the consumer "billing" and one message.
func createOrders(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}})
	require.NoError(t, err)
	_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "billing"})
	require.NoError(t, err)
	_, err = js.Publish(t.Context(), "orders", []byte("one"), jetstream.WithMsgID("1"))
	require.NoError(t, err)
}

// requireOrders checks that a server has what createOrders creates.
func requireOrders(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	consumer, err := js.Consumer(t.Context(), "ORDERS", "billing")
	require.NoError(t, err)
	m, err := consumer.Next(jetstream.FetchMaxWait(wait.Timeout))
	require.NoError(t, err)
	require.Equal(t, "one", string(m.Data()))
	require.Equal(t, "1", m.Headers().Get(jetstream.MsgIDHeader))
}

func next(t *testing.T, sub *nats.Subscription) *nats.Msg {
	t.Helper()
	m, err := sub.NextMsg(wait.Timeout)
	require.NoError(t, err)
	return m
}

func subscribe(t *testing.T, conn *nats.Conn, subject, group string) *nats.Subscription {
	t.Helper()
	sub, err := conn.QueueSubscribeSync(subject, group)
	require.NoError(t, err)
	require.NoError(t, conn.FlushTimeout(wait.Timeout))
	return sub
}

type authFunc func(server.ClientAuthentication) bool

func (f authFunc) Check(c server.ClientAuthentication) bool { return f(c) }
