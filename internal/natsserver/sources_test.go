package natsserver

import (
	"bytes"
	"io"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

func TestServerLoadsStoredPositions(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store})))
	api := Over(js.Conn())
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORIGIN", Subjects: []string{"a", "b"}})
	require.NoError(t, err)
	sources := []*jetstream.StreamSource{
		{Name: "ORIGIN"},
		{Name: "ORIGIN", FilterSubject: "a"},
		{Name: "ORIGIN", SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: "a", Destination: "c"}, {Source: "b"}}},
	}
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ALL", Sources: sources})
	require.NoError(t, err)

	at := func(sequence uint64) map[string]uint64 {
		return map[string]uint64{"ORIGIN > >": sequence, "ORIGIN a >": sequence, "ORIGIN a\fb c\f>": sequence}
	}
	publish := func(sequence uint64) (p *Positions) {
		_, err := js.Publish(t.Context(), "a", nil)
		require.NoError(t, err)
		wait.For(t, "all sources have the message", func() bool {
			p, err = api.Positions(t.Context(), "ALL")
			return err == nil && p.AsOf == 3*sequence
		})
		return p
	}
	publish(1)
	positions := publish(2)
	require.Equal(t, at(2), positions.Read)

	// The snapshot has a newer message.
	publish(3)
	_, content := takeSnapshot(t, js, "ALL")
	_, err = io.Copy(io.Discard, ForOneReplica("ALL", positions, bytes.NewReader(content)))
	require.NoError(t, err)
	require.Equal(t, at(3), positions.Read)

	for name, c := range map[string]struct {
		ends map[string]uint64
		want uint64
	}{"SAME": {nil, 3}, "AHEAD": {map[string]uint64{"ORIGIN": 1}, 1}} {
		_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name})
		require.NoError(t, err)
		require.NoError(t, positions.Store(store, &server.JSApiStreamRestoreRequest{Config: server.StreamConfig{Name: name, Storage: server.FileStorage}}, c.ends))
		_, err = js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: name, Sources: sources})
		require.NoError(t, err)

		wait.For(t, "all sources are current", func() bool {
			now, err := api.Positions(t.Context(), name)
			return err == nil && now.Read["ORIGIN > >"] == 3 && now.Read["ORIGIN a >"] == 3 && now.Read["ORIGIN a\fb c\f>"] == 3
		})
		now, err := api.Positions(t.Context(), name) // again, since the server reads AsOf before the positions
		require.NoError(t, err)
		require.Equal(t, 3*(3-c.want), now.AsOf, name)
	}
}
