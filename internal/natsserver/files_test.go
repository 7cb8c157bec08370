package natsserver

import (
	"context"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// silentAddr returns an address that never responds. A clustered server needs a route to somewhere.
func silentAddr(t *testing.T) net.Addr {
	l := listen(t)
	t.Cleanup(func() { _ = l.Close() })
	return l.Addr()
}

func startMember(t *testing.T, name, store string, route net.Addr) *server.Server {
	return start(t, newServer(t, server.Options{
		ServerName: name, StoreDir: store, Routes: []*url.URL{{Scheme: "nats", Host: route.String()}},
		Cluster: server.ClusterOpts{Name: "pair", Host: "127.0.0.1", Port: -1},
	}))
}

// startPair starts two servers, the second one on store. Both have the stream ORDERS.
func startPair(t *testing.T, store string) ([]*server.Server, jetstream.Stream) {
	first := startMember(t, "n0", t.TempDir(), silentAddr(t))
	srv := startMember(t, "n1", store, first.ClusterAddr())

	js := jetStreamOf(t, srv)
	var stream jetstream.Stream
	wait.For(t, "the stream has a consumer and a message on both servers", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var err error
		if stream, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}, Replicas: 2}); err != nil {
			return false
		}
		_, consumerErr := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing", Replicas: 2})
		_, publishErr := js.Publish(ctx, "orders", []byte("one"), jetstream.WithMsgID("1"))
		local, err := srv.Jsz(nil)
		return consumerErr == nil && publishErr == nil && err == nil && local.Messages == 1 && local.Consumers == 1
	})
	return []*server.Server{first, srv}, stream
}

func TestReplicaOpensOnAStandaloneServer(t *testing.T) {
	t.Parallel()
	store := filepath.Join(t.TempDir(), "a[b")
	require.False(t, HasStore(store))
	pair, stream := startPair(t, store)
	stop(pair[1])

	require.True(t, HasStore(store))
	require.Equal(t, []string{StreamDir(store, "ORDERS")}, StreamDirs(store))
	require.DirExists(t, RaftGroupDir(store, MetaGroup))
	require.NotEmpty(t, stream.CachedInfo().Cluster.RaftGroup)
	require.DirExists(t, RaftGroupDir(store, stream.CachedInfo().Cluster.RaftGroup))

	alone := t.TempDir()
	require.NoError(t, os.CopyFS(StreamDir(alone, "ORDERS"), os.DirFS(StreamDir(store, "ORDERS"))))
	require.NoError(t, SetSingleReplica(StreamDir(alone, "ORDERS")))
	js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: alone})))
	requireOrders(t, js)

	stream, err := js.Stream(t.Context(), "ORDERS")
	require.NoError(t, err)
	require.Equal(t, 1, stream.CachedInfo().Config.Replicas)
}

// nats-server 2.15.3 looped forever in one of the last publishes.
func TestTheLimitOfASubjectHoldsAfterACompaction(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store, SyncInterval: time.Second})))
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"a", "b"}, MaxMsgsPerSubject: 3, MaxBytes: 120_000})
	require.NoError(t, err)

	for _, subject := range []string{"a", "a", "a", "b"} {
		_, err = js.Publish(t.Context(), subject, make([]byte, 10_000))
		require.NoError(t, err)
	}
	require.NoError(t, stream.DeleteMsg(t.Context(), 3))
	require.NoError(t, stream.DeleteMsg(t.Context(), 1))
	wait.For(t, "the first file is compacted", func() bool {
		info, err := os.Stat(blockPaths(StreamDir(store, "ORDERS"))[0])
		return err == nil && info.Size() < 20_000
	})

	for range 4 {
		_, err = js.Publish(t.Context(), "a", nil)
		require.NoError(t, err)
	}
	require.Equal(t, []uint64{4, 6, 7, 8}, messagesOf(t, stream))
}
