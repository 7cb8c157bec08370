package server_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/internal/natsserver"
	backupapi "nekoq/services/backup/api"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func (m *member) awaitStreams(what string, holds func(s *api.Streams) bool) (streams *api.Streams) {
	m.t.Helper()
	wait.NoError(m.t, what, func() error {
		if streams = get[api.Cluster](m.t, m.App, "/v1/system/cluster").Streams; streams == nil || !holds(streams) {
			return fmt.Errorf("the streams are %+v", streams)
		}
		return nil
	})
	return streams
}

func (m *member) needsAttention(code string) bool {
	notices := get[api.Attention](m.t, m.App, "/v1/system/attention").Notices
	return slices.ContainsFunc(notices, func(n api.Notice) bool { return n.Code == code })
}

func (m *member) incompleteBackup() (file []byte, manifest backupapi.Manifest, _ error) {
	b, err := m.Client().TakeBackup(m.t.Context(), client.BackupRequest{Stale: true, AllowIncomplete: true})
	if err != nil {
		return nil, manifest, err
	}
	defer b.Close()
	if file, err = io.ReadAll(b); err != nil {
		return nil, manifest, err
	}

	checked, err := verifyBackup(m.t, file)
	if err != nil {
		return nil, manifest, err
	}
	return file, checked.Manifest, nil
}

// A stream with a single copy is named as an exception, protects its node, harms nothing else while that node
// is down, and is reported when it is lost. A fourth node, which has no NATS listener, reports the same.
func TestAStreamWithASingleCopy(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		nodes.TolerateStalls(&n.Config)
		if n.ID() != "n4" {
			n.Config.NATS.Listen, n.Config.NATS.Routes.Listen = "127.0.0.1:0", "127.0.0.1:0"
		}
	}})
	first := &member{c.Nodes[0], t}
	for name, replicas := range map[string]int{"single": 1, "triple": 3} {
		wait.NoError(t, "the stream is created", func() error {
			return first.stream(func(ctx context.Context, js jetstream.JetStream) error {
				_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}, Replicas: replicas})
				return err
			})
		})
	}

	withoutNATS := &member{c.Add(), t}
	requireSingleConsumerIsGuarded(t, first, withoutNATS)
	streams := withoutNATS.awaitStreams("one stream is an exception", func(s *api.Streams) bool {
		return s.Total == 2 && len(s.Affected) == 1 && s.Affected[0].State == api.StreamHealthy
	})
	require.Equal(t, 1, streams.Exceptions)
	require.Equal(t, "single", streams.Affected[0].Name)
	holder := streams.Affected[0].Current[0]

	path := "/v1/system/cluster/members/" + holder
	for _, call := range [][3]string{{"DELETE", path, ""}, {"PUT", path + "/maintenance", `{"on":true}`}} {
		code, body := request(t, call[0], withoutNATS.addr(), call[1], call[2])
		require.GreaterOrEqual(t, code, 400, body)
		require.Contains(t, body, "the last current copy of stream single")
	}

	lost := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodes.Node) bool { return n.ID() == holder })]
	lost.Stop()
	other := &member{c.Running()[0], t}
	other.awaitStreams("both streams suffer", func(s *api.Streams) bool { return s.NoLeader == 1 && s.UnderReplicated == 1 })
	require.True(t, other.needsAttention("streams_no_leader"))
	_, metrics := request(t, "GET", other.addr(), "/metrics", "")
	require.Contains(t, metrics, "\nnekoq_streams_may_fail 0\n")
	c.WaitReady()

	wait.NoError(t, "the removal is forced", func() error {
		code, body := request(t, "DELETE", other.addr(), path+"?force=true", "")
		if _, remains := other.nodes()[holder]; remains {
			return fmt.Errorf("%d %s", code, body)
		}
		return nil
	})
	other.awaitStreams("the stream is lost", func(s *api.Streams) bool { return s.Lost == 1 && s.NoLeader == 0 })
	require.True(t, other.needsAttention("streams_lost"))

	wait.NoError(t, "it is deleted", func() error {
		err := other.stream(func(ctx context.Context, js jetstream.JetStream) error { return js.DeleteStream(ctx, "single") })
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			return nil // an attempt that timed out has succeeded
		}
		return err
	})
	other.awaitStreams("it is forgotten", func(s *api.Streams) bool { return s.Total == 1 && s.Lost == 0 })
}

func requireSingleConsumerIsGuarded(t *testing.T, withNATS, observer *member) {
	wait.NoError(t, "the consumer is created", func() error {
		return withNATS.stream(func(ctx context.Context, js jetstream.JetStream) error {
			_, err := js.CreateOrUpdateConsumer(ctx, "triple", jetstream.ConsumerConfig{Durable: "lonely", Replicas: 1})
			return err
		})
	})
	streams := observer.awaitStreams("both streams are exceptions", func(s *api.Streams) bool {
		return s.Exceptions == 2 && s.UnderReplicated+s.NoLeader == 0
	})
	require.Equal(t, "lonely", streams.Affected[1].SingleConsumers[0].Name)

	code, body := request(t, "DELETE", observer.addr(), "/v1/system/cluster/members/"+streams.Affected[1].SingleConsumers[0].Node, "")
	require.GreaterOrEqual(t, code, 400, body)
	require.Contains(t, body, "triple's consumer lonely")

	wait.NoError(t, "the consumer is replicated", func() error {
		return withNATS.stream(func(ctx context.Context, js jetstream.JetStream) error {
			_, err := js.UpdateConsumer(ctx, "triple", jetstream.ConsumerConfig{Durable: "lonely"})
			return err
		})
	})
}

// A consumer on a stopped node makes a backup incomplete, but its stream and the other consumers are saved.
func TestABackupLacksOnlyTheConsumerOfAStoppedNode(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		nodes.TolerateStalls(&n.Config)
		n.Config.NATS.Listen, n.Config.NATS.Routes.Listen = "127.0.0.1:0", "127.0.0.1:0"
	}})
	var holder string
	wait.NoError(t, "the stream has two messages, and one is consumed", func() error {
		return (&member{c.Nodes[0], t}).stream(func(ctx context.Context, js jetstream.JetStream) error {
			_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "orders", Replicas: 3})
			for _, id := range []string{"1", "2"} {
				if err == nil {
					_, err = js.Publish(ctx, "orders", nil, jetstream.WithMsgID(id))
				}
			}
			lonely, lonelyErr := js.CreateOrUpdateConsumer(ctx, "orders", jetstream.ConsumerConfig{Durable: "lonely", Replicas: 1})
			if err := errors.Join(err, lonelyErr); err != nil {
				return err
			}
			holder = lonely.CachedInfo().Cluster.Leader

			// An attempt that timed out may have taken the first message, and this one would acknowledge the second.
			if err := js.DeleteConsumer(ctx, "orders", "worker"); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
				return err
			}
			worker, err := js.CreateConsumer(ctx, "orders", jetstream.ConsumerConfig{Durable: "worker", Replicas: 3})
			if err != nil {
				return err
			}
			m, err := worker.Next(jetstream.FetchContext(ctx))
			if err != nil {
				return err
			}
			return m.DoubleAck(ctx)
		})
	})
	c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodes.Node) bool { return n.ID() == holder })].Stop()

	var file []byte
	wait.NoError(t, "the backup lacks only that consumer", func() (err error) {
		var manifest backupapi.Manifest
		file, manifest, err = (&member{c.Running()[0], t}).incompleteBackup()
		if err == nil && !slices.Equal(manifest.LeftOut, []string{"orders (only its consumer lonely)"}) {
			return fmt.Errorf("it lacks %v", manifest.Omissions())
		}
		return err
	})

	dir := t.TempDir()
	_, err := restoreBackup(t, file, dir)
	require.NoError(t, err)
	restored, _ := startSwitch(t, dir, nil)
	js, disconnect := jetStream(t, restored)
	defer disconnect()
	worker, err := js.Consumer(t.Context(), "orders", "worker")
	require.NoError(t, err)
	require.EqualValues(t, 1, worker.CachedInfo().AckFloor.Stream)
	require.EqualValues(t, 1, worker.CachedInfo().NumPending)
}

// Restores that a client fails or never finishes leave the other streams and their backup alone.
func TestFailedRestoresBlockNothing(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		nodes.TolerateStalls(&n.Config)
		n.Config.NATS.Listen, n.Config.NATS.Routes.Listen = "127.0.0.1:0", "127.0.0.1:0"
	}})
	first := &member{c.Nodes[0], t}
	wait.NoError(t, "the stream is created", func() error {
		return first.stream(func(ctx context.Context, js jetstream.JetStream) error {
			_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "orders", Replicas: 3})
			return err
		})
	})
	conn, err := nats.Connect(first.App.NATSAddr().String(), nats.Timeout(wait.Timeout))
	require.NoError(t, err)
	defer conn.Close()

	config := server.StreamConfig{Name: "broken", Storage: server.FileStorage}
	writeChunk, err := natsserver.Over(conn).BeginRestore(t.Context(), &server.JSApiStreamRestoreRequest{Config: config})
	require.NoError(t, err)
	chunkErr := writeChunk([]byte("not a snapshot"))
	endErr := writeChunk(nil)
	require.Error(t, cmp.Or(chunkErr, endErr))

	// The listener waits for the ends of 256 restores, and passes further ones on unchanged.
	const subject, ends = "$JS.SNAPSHOT.RESTORE.stuck.1", 300
	stuck, err := conn.SubscribeSync(subject)
	require.NoError(t, err)
	for range ends {
		require.NoError(t, conn.PublishRequest(subject, "_INBOX.mine", nil))
	}
	unchanged := 0
	for range ends {
		m, err := stuck.NextMsg(wait.Timeout)
		require.NoError(t, err)
		if m.Reply == "_INBOX.mine" {
			unchanged++
		}
	}
	require.InDelta(t, ends-256, unchanged, 1) // the failed one may still count

	wait.NoError(t, "a backup has the other stream", func() error {
		_, manifest, err := first.incompleteBackup()
		if err == nil && !slices.Contains(manifest.Streams, backupapi.Stream{Name: "orders"}) {
			return fmt.Errorf("it lacks %v", manifest.Omissions())
		}
		return err
	})
}

// Streams of every retention and storage are moved and copied under load, so that the new nodes alone have
// exactly their messages.
func TestEveryKindOfStreamOutlivesItsFirstNode(t *testing.T) {
	slow.Test(t, "JetStream's elections take real time")
	t.Parallel()
	c := nodes.NewCluster(t, nodes.Options{Nodes: 1, Setup: func(n *nodes.Node) {
		nodes.TolerateStalls(&n.Config)
		n.Config.NATS.Listen, n.Config.NATS.Routes.Listen = loopback.Addr(t), "127.0.0.1:0"
	}})
	first := &member{c.Nodes[0], t}
	written := []string{"limits", "interest", "work", "memory"}
	configs := []jetstream.StreamConfig{
		{Name: "limits"},
		{Name: "memory", Storage: jetstream.MemoryStorage},
		{Name: "interest", Retention: jetstream.InterestPolicy},
		{Name: "work", Retention: jetstream.WorkQueuePolicy},
		{Name: "sourced", Sources: []*jetstream.StreamSource{{Name: "limits"}}},
	}
	for _, config := range configs {
		wait.NoError(t, config.Name+" is created", func() error {
			return first.stream(func(ctx context.Context, js jetstream.JetStream) error {
				s, err := js.CreateStream(ctx, config)
				if err == nil {
					_, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "idle"})
				}
				return err
			})
		})
	}

	// Each message is repeated with its ID until it is acknowledged.
	conn, err := nats.Connect(first.Config.NATS.Listen, nats.Timeout(wait.Timeout), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))
	require.NoError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Second))
	require.NoError(t, err)
	count := 0
	publish := func() {
		count++
		for _, subject := range written {
			wait.NoError(t, "the publish succeeds", func() error {
				_, err := js.Publish(context.Background(), subject, nil, jetstream.WithMsgID(fmt.Sprint(count)))
				return err
			})
		}
	}
	for range 20 {
		publish()
	}

	var growth sync.WaitGroup
	grown := make(chan struct{})
	growth.Go(func() {
		defer close(grown)
		c.Add()
		c.Add()
		first.awaitStreams("all have three replicas", func(s *api.Streams) bool { return s.Total == len(configs) && len(s.Affected) == 0 })
	})
	defer growth.Wait()
	for done := false; !done; {
		select {
		case <-grown:
			done = true
		case <-time.After(20 * time.Millisecond): // paces the load
			publish()
		}
	}

	first.Stop()
	for _, config := range configs {
		wait.NoError(t, config.Name+" is whole", func() error {
			return (&member{c.Nodes[1], t}).stream(func(ctx context.Context, js jetstream.JetStream) error {
				s, err := js.Stream(ctx, config.Name)
				if err != nil {
					return err
				}
				if info := s.CachedInfo(); info.State.Msgs != uint64(count) || info.Config.Retention != config.Retention || info.Cluster.Leader == "" {
					return fmt.Errorf("%d messages were published, and the stream is %+v", count, info)
				}
				return nil
			})
		})
	}
}

// A restore brings back a stream with memory storage, once: a restart ends it as usual.
func TestAMemoryStreamIsRestored(t *testing.T) {
	t.Parallel()
	name := strings.Repeat("n", 255)
	original, _ := startSwitch(t, t.TempDir(), nil)
	js, disconnect := jetStream(t, original)
	defer disconnect()
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{"cache"}, Storage: jetstream.MemoryStorage})
	require.NoError(t, err)
	_, err = js.Publish(t.Context(), "cache", []byte("kept"))
	require.NoError(t, err)

	dir := t.TempDir()
	_, err = restoreBackup(t, takeBackup(t, original.Client()), dir)
	require.NoError(t, err)
	restored, stop := startSwitch(t, dir, nil)
	js, disconnect = jetStream(t, restored)
	stream, err := js.Stream(t.Context(), name)
	require.NoError(t, err)
	require.Equal(t, jetstream.MemoryStorage, stream.CachedInfo().Config.Storage)
	m, err := stream.GetMsg(t.Context(), 1)
	require.NoError(t, err)
	require.Equal(t, "kept", string(m.Data))
	disconnect()
	stop()

	restarted, _ := startSwitch(t, dir, nil)
	js, disconnect = jetStream(t, restarted)
	defer disconnect()
	_, err = js.Stream(t.Context(), name)
	require.ErrorIs(t, err, jetstream.ErrStreamNotFound)
}

func TestAParkedStreamThatCannotLoadIsKeptAndReported(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, stop := startSwitch(t, dir, nil)
	stop()
	path := filepath.Join(dir, "nats", "alone", "parked", "abc")
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte(`{"config":{"name":"cache","storage":"memory"}}`+"\ntruncated"), 0o600))

	sw, _ := startSwitch(t, dir, nil)
	wait.NoError(t, "it needs attention", func() error {
		found, err := client.Call(t.Context(), sw.Client(), &api.GetAttention, &api.NodeRequest{})
		if err == nil && !strings.Contains(fmt.Sprint(found.Notices), "streams_not_moved") {
			err = fmt.Errorf("the notices are %v", found.Notices)
		}
		return err
	})
	require.FileExists(t, path)
}
