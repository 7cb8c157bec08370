package custody

import (
	"context"
	"log/slog"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/mq/broker/settings"
	loopbacknet "nekoq/services/testkit/loopback"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

// pair is two clustered servers with the options of nodes, by name.
type pair struct {
	t       *testing.T
	dirs    map[string]string
	servers map[string]*TemporaryServer
	js      jetstream.JetStream
}

func startPair(t *testing.T) *pair {
	p := &pair{t: t, dirs: map[string]string{}, servers: map[string]*TemporaryServer{}}
	route := loopbacknet.Addr(t)
	addr, err := netip.ParseAddrPort(route)
	require.NoError(t, err)

	for name, port := range map[string]int{"n1": int(addr.Port()), "n2": -1} {
		p.dirs[name] = t.TempDir()
		p.servers[name], err = startTemporary(&server.Options{
			ServerName: name, Host: embedded.Loopback, Port: -1, NoSigs: true, JetStream: true, StoreDir: filepath.Join(p.dirs[name], FolderName, ClusterDir),
			SyncAlways: true, FeatureFlags: map[string]bool{server.FeatureFlagJsSnapshotSources: true},
			Cluster: server.ClusterOpts{Name: "pair", Host: embedded.Loopback, Port: port}, Routes: []*url.URL{{Scheme: "nats", Host: route}},
		}, slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		t.Cleanup(p.servers[name].Close)
	}
	p.js, err = jetstream.New(p.servers["n1"].conn, jetstream.WithDefaultTimeout(time.Second))
	require.NoError(t, err)
	return p
}

// create returns the stream's follower.
func (p *pair) create(config jetstream.StreamConfig) (follower string) {
	config.Replicas = 2
	wait.NoError(p.t, "the stream is created", func() error {
		s, err := p.js.CreateStream(context.Background(), config)
		if err == nil {
			follower = map[bool]string{true: "n2", false: "n1"}[s.CachedInfo().Cluster.Leader == "n1"]
		}
		return err
	})
	return follower
}

func (p *pair) publish(id string) {
	wait.NoError(p.t, "the message is acknowledged", func() error {
		_, err := p.js.Publish(context.Background(), "orders", nil, jetstream.WithMsgID(id))
		return err
	})
}

// crashAndRecover recovers a copy of the files of a running server, which is what a crash would leave.
func (p *pair) crashAndRecover(name string) *Folder {
	dir, log := "", slog.New(slog.DiscardHandler)
	wait.NoError(p.t, "no file vanishes during the copy", func() error {
		dir = p.t.TempDir()
		return os.CopyFS(dir, os.DirFS(p.dirs[name]))
	})
	require.NoError(p.t, ReplayStreams(p.t.Context(), dir, name, settings.Config{}, log))
	require.NoError(p.t, ResumeReplicas(p.t.Context(), dir, log))
	require.NoError(p.t, RecoverStreams(dir))

	folder, err := OpenFolder(dir, log)
	require.NoError(p.t, err)
	p.t.Cleanup(folder.Close)
	return folder
}

// A follower learns that an entry is committed only with the leader's next message.
func TestRecoveryAppliesTheLastEntryOfAFollower(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	follower := p.create(jetstream.StreamConfig{Name: "orders"})
	p.publish("1")

	info, err := p.crashAndRecover(follower).temporary.Server.Jsz(nil)
	require.NoError(t, err)
	require.EqualValues(t, 1, info.Messages)
}

func TestRecoveryKeepsTheIntactMessagesOfADamagedReplica(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	p := startPair(t)
	follower := p.create(jetstream.StreamConfig{Name: "orders"})
	for _, id := range []string{"1", "2", "3"} {
		p.publish(id)
	}
	srv := p.servers[follower]
	wait.For(t, "only the files have the messages", func() bool {
		local := replicas.LocalStreams(srv.Server, server.JSzOptions{})[0]
		return local.State.Msgs == 3 && replicas.Snapshot(srv.Server, "orders", local.Cluster.RaftGroup)
	})
	srv.Close()

	store := filepath.Join(p.dirs[follower], FolderName, ClusterDir)
	path := filepath.Join(natsserver.StreamDir(store, "orders"), "msgs", "1.blk")
	intact, err := os.ReadFile(path)
	require.NoError(t, err)
	for record, want := range [][]uint64{{2, 3}, {1, 3}} {
		require.NoError(t, os.WriteFile(path, intact, 0o600))
		flipByte(t, path, record*len(intact)/3+25)

		folder := p.crashAndRecover(follower)
		folder.Close()
		f := openTestFolder(t, filepath.Dir(filepath.Dir(folder.dir)))
		require.Equal(t, want, f.read("orders", jetstream.ConsumerConfig{}))
		require.FileExists(t, filepath.Join(f.dataDir, FolderName, damagedDir, "orders", "1.blk"))
	}
}

func TestRecoveryGivesOnlyTheWatchersOfABucketItsValuesAgain(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	p := startPair(t)
	follower := p.create(jetstream.StreamConfig{Name: "KV_b", Subjects: []string{"$KV.b.>"}, MaxMsgsPerSubject: 5})
	p.create(jetstream.StreamConfig{Name: "mirror", Mirror: &jetstream.StreamSource{Name: "KV_b"}})
	p.create(jetstream.StreamConfig{Name: "reader", Sources: []*jetstream.StreamSource{{Name: "KV_b"}}})
	wait.NoError(t, "the value is stored", func() error {
		_, err := p.js.Publish(t.Context(), "$KV.b.k", []byte("v"), jetstream.WithMsgID("1"))
		return err
	})

	var m jetstream.Msg
	wait.NoError(t, "the value is delivered", func() error {
		c, err := p.js.CreateConsumer(t.Context(), "KV_b", jetstream.ConsumerConfig{Durable: "feed", AckWait: time.Second})
		if err == nil {
			m, err = c.Next(jetstream.FetchMaxWait(time.Second))
		}
		return err
	})
	wait.NoError(t, "the ack is stored", func() error { return m.DoubleAck(t.Context()) })
	wait.For(t, "all three streams have the value", func() bool {
		info, err := p.servers[follower].Server.Jsz(nil)
		return err == nil && info.Messages == 3
	})

	folder := p.crashAndRecover(follower)
	folder.Close()
	f := openTestFolder(t, filepath.Dir(filepath.Dir(folder.dir)))
	require.Equal(t, []string{"k=v"}, f.updatesAfter("b", 20))
	require.Empty(t, f.drain("KV_b", "feed"))

	f.put(f.bucket("b"), "next", "n")
	f.awaitMirror("mirror", "KV_b")
	wait.For(t, "the next value is read", func() bool { return f.state("reader").Msgs >= 2 })
	require.Equal(t, f.messages("KV_b"), f.messages("mirror"))
	require.Equal(t, []string{"v", "n"}, valuesOf(f.messages("reader")))
}

func TestRecoveryAppliesTheLastAcksOfConsumers(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	p := startPair(t)
	follower := p.create(jetstream.StreamConfig{Name: "orders"})
	p.publish("1")

	names := []string{"a", "b", "c", "d", "e", "f", "g", "h"} // some have their follower there
	var messages []jetstream.Msg
	for _, name := range names {
		wait.NoError(t, "the message is delivered", func() error {
			c, err := p.js.CreateConsumer(context.Background(), "orders", jetstream.ConsumerConfig{Durable: name, AckWait: time.Second})
			if err != nil {
				return err
			}
			m, err := c.Next(jetstream.FetchMaxWait(time.Second))
			if err == nil {
				messages = append(messages, m)
			}
			return err
		})
	}
	for _, m := range messages {
		wait.NoError(t, "the ack is stored", func() error { return m.DoubleAck(context.Background()) })
	}

	api := natsserver.Over(p.crashAndRecover(follower).temporary.conn)
	for _, name := range names {
		var info server.ConsumerInfo
		require.NoError(t, api.Call(t.Context(), "CONSUMER.INFO.orders."+name, nil, &info))
		require.EqualValues(t, 1, info.AckFloor.Stream, name)
	}
}

func TestRecoveryKeepsPositionsThatAreNewerThanTheSnapshot(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	p := startPair(t)
	p.create(jetstream.StreamConfig{Name: "orders"})
	p.create(jetstream.StreamConfig{Name: "all", Sources: []*jetstream.StreamSource{{Name: "orders"}}})
	srv := p.servers["n1"].Server
	for i, id := range []string{"1", "2"} {
		p.publish(id)
		wait.For(t, "both streams have the message", func() bool {
			info, err := srv.Jsz(nil)
			return err == nil && info.Messages == uint64(2*i+2)
		})
		if i == 0 {
			wait.NoError(t, "the snapshot is taken", func() error { return srv.JetStreamSnapshotStream(server.DEFAULT_GLOBAL_ACCOUNT, "all") })
		}
	}

	api := natsserver.Over(p.crashAndRecover("n1").temporary.conn)
	wait.For(t, "the source is current", func() bool {
		positions, err := api.Positions(t.Context(), "all")
		return err == nil && positions.Read["orders > >"] == 2
	})
	var info server.StreamInfo
	require.NoError(t, api.Call(t.Context(), "STREAM.INFO.all", nil, &info))
	require.EqualValues(t, 2, info.State.Msgs)
}

// A follower is current and empty for as long as a restore takes, and then gets the messages outside its log.
func TestRecoveryKeepsAStreamWhoseRestoreTookLong(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	p := startPair(t)
	p.create(jetstream.StreamConfig{Name: "orders"})
	p.publish("1")

	var request *server.JSApiStreamRestoreRequest
	var chunks [][]byte
	wait.NoError(t, "the stream is saved", func() error {
		chunks = nil
		return natsserver.Snapshot{Conn: p.js.Conn(), Stream: "orders"}.Take(t.Context(),
			func(r *server.JSApiStreamRestoreRequest) error { request = r; return nil },
			func(chunk []byte) error { chunks = append(chunks, chunk); return nil })
	})

	snapshotters := map[string]*replicas.Snapshotter{"n1": {}, "n2": {}}
	runRounds := func(messages uint64) (follower string) {
		wait.For(t, "the follower is current", func() bool {
			for name, s := range p.servers {
				for _, local := range replicas.LocalStreams(s.Server, server.JSzOptions{}) {
					if leader := local.Cluster.Leader; leader != "" && leader != name && local.State.Msgs == messages {
						follower = name
						return s.Server.JetStreamIsStreamCurrent(server.DEFAULT_GLOBAL_ACCOUNT, "orders")
					}
				}
			}
			return false
		})
		for range 20 {
			snapshotters[follower].SecureNewGroups(p.servers[follower].Server)
		}
		return follower
	}

	wait.NoError(t, "the stream is restored", func() error {
		_ = p.js.DeleteStream(context.Background(), "orders") // if it remains, the restore fails
		writeChunk, err := natsserver.Over(p.js.Conn()).BeginRestore(t.Context(), request)
		if err == nil {
			runRounds(0)
		}
		for _, chunk := range append(chunks, nil) {
			if err == nil {
				err = writeChunk(chunk)
			}
		}
		return err
	})
	p.publish("2")

	info, err := p.crashAndRecover(runRounds(2)).temporary.Server.Jsz(nil)
	require.NoError(t, err)
	require.EqualValues(t, 2, info.Messages)
}
