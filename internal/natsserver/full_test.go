package natsserver

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

func TestFullAccountRejectsPublishesButNotUpdates(t *testing.T) {
	t.Parallel()
	// Only a standalone server compares an account's limit with its own.
	srv := start(t, newServer(t, server.Options{StoreDir: t.TempDir(), JetStreamMaxStore: 4 * fullAccountBytes}))
	js := jetStreamOf(t, srv)
	config := jetstream.StreamConfig{Name: "events", MaxBytes: 1 << 20}
	_, err := js.CreateStream(t.Context(), config)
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
