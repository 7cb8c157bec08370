package natsserver

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// failWrites replaces the directory of a stream's blocks with a file, and publishes until the server notices.
func failWrites(t *testing.T, srv *server.Server, store, stream string) {
	blocks := filepath.Join(StreamDir(store, stream), "msgs")
	require.NoError(t, os.Rename(blocks, blocks+".away"))
	require.NoError(t, os.WriteFile(blocks, nil, 0o600))

	conn := connect(t, srv)
	wait.For(t, "a write fails", func() bool {
		require.NoError(t, conn.Publish("orders", make([]byte, 900<<10)))
		return WriteError(srv) != ""
	})
}

func TestWriteErrorOfAStandaloneStream(t *testing.T) {
	t.Parallel()
	const name = "%d'write"
	store := t.TempDir()
	srv := newServer(t, server.Options{StoreDir: store})
	log := logErrors(srv)
	_, err := jetStreamOf(t, start(t, srv)).CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{"orders"}})
	require.NoError(t, err)
	require.Empty(t, WriteError(srv))

	failWrites(t, srv, store, name)
	require.Contains(t, WriteError(srv), name)
	require.Regexp(t, `^Filestore \[%d'write\] Critical write error: .*not a directory$`, wait.Receive(t, "the error", log).String())
}

func TestWriteErrorOfAReplica(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	pair, _ := startPair(t, store)
	require.Empty(t, WriteError(pair[1]))

	failWrites(t, pair[1], store, "ORDERS")
	require.Contains(t, WriteError(pair[1]), "ORDERS")
	require.Empty(t, WriteError(pair[0]))
}

func TestMissingQuorumIsNoWriteError(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	pair, _ := startPair(t, store)
	stop(pair[0])
	stop(pair[1])

	srv := startMember(t, "n1", store, silentAddr(t))
	require.NotEmpty(t, srv.Healthz(nil).Error)
	require.Empty(t, WriteError(srv))
	require.True(t, srv.JetStreamEnabled())

	for _, other := range []string{"group node unhealthy", "stream catching up", "stream assignment error: a > b' write error: "} {
		require.NotRegexp(t, writeError, "JetStream stream '$G > ORDERS' is not current: "+other)
	}
}
