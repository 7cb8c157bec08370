package natsserver

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

func TestFullAccountRejectsPublishesButNotUpdates(t *testing.T) {
	t.Parallel()
	// Unlike a server in a cluster, a standalone one compares an account's limit with its own.
	srv, err := server.NewServer(&server.Options{
		Host: "127.0.0.1", Port: -1, NoSigs: true,
		JetStream: true, StoreDir: t.TempDir(), JetStreamMaxStore: 4 * fullAccountBytes, JetStreamMaxMemory: 1 << 20,
	})
	require.NoError(t, err)
	t.Cleanup(func() { stop(srv) })
	start(t, srv)

	js := jetStreamOf(t, srv)
	config := jetstream.StreamConfig{Name: "events", MaxBytes: 1 << 20}
	_, err = js.CreateStream(t.Context(), config)
	require.NoError(t, err)
	_, err = js.Publish(t.Context(), "events", nil)
	require.NoError(t, err)
	stored := srv.GlobalAccount().JetStreamUsage().Store

	for range 2 {
		require.NoError(t, SetAccountFull(srv, true))
	}
	_, err = js.Publish(t.Context(), "events", nil)
	require.ErrorContains(t, err, "resource limits exceeded")
	config.MaxBytes /= 2
	_, err = js.UpdateStream(t.Context(), config)
	require.NoError(t, err)

	for range 2 {
		require.NoError(t, SetAccountFull(srv, false))
	}
	require.Equal(t, stored, srv.GlobalAccount().JetStreamUsage().Store)
	_, err = js.Publish(t.Context(), "events", nil)
	require.NoError(t, err)
}
