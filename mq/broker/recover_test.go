package broker

import (
	"context"
	"log/slog"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	loopbacknet "nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
)

// A follower learns that an entry is committed only with the leader's next message.
func TestRecoveryAppliesTheLastEntryOfAFollower(t *testing.T) {
	t.Parallel()
	log := slog.New(slog.DiscardHandler)
	dirs, servers := map[string]string{}, map[string]*temporaryServer{}
	route := loopbacknet.Addr(t)
	for _, name := range []string{"n1", "n2"} {
		dirs[name] = t.TempDir()
		o := &server.Options{
			ServerName: name, Host: "127.0.0.1", Port: -1, NoSigs: true, JetStream: true, StoreDir: filepath.Join(dirs[name], FolderName, clusterDir),
			Cluster: server.ClusterOpts{Name: "pair", Host: "127.0.0.1", Port: -1}, Routes: []*url.URL{{Scheme: "nats", Host: route}},
		}
		var err error
		if name == "n1" {
			_, o.Cluster.Port, err = splitAddress(route)
			require.NoError(t, err)
		}
		servers[name], err = startTemporary(o, log)
		require.NoError(t, err)
		t.Cleanup(servers[name].close)
	}

	js, err := jetstream.New(servers["n1"].conn)
	require.NoError(t, err)
	follower := "n1"
	wait.NoError(t, "the stream is created", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "orders", Replicas: 2})
		if err == nil && s.CachedInfo().Cluster.Leader == "n1" {
			follower = "n2"
		}
		return err
	})
	wait.NoError(t, "the message is acknowledged", func() error {
		_, err := js.Publish(t.Context(), "orders", nil, jetstream.WithMsgID("1"))
		return err
	})
	servers[follower].close()

	require.NoError(t, ReplayStreams(t.Context(), dirs[follower], follower, log))
	require.NoError(t, RecoverStreams(dirs[follower]))
	folder, err := OpenFolder(dirs[follower], log)
	require.NoError(t, err)
	defer folder.Close()
	info, err := folder.server.Jsz(nil)
	require.NoError(t, err)
	require.EqualValues(t, 1, info.Messages)
}
