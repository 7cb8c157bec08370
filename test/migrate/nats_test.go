package migrate_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/testkit/wait"
)

// natsFeatures fill the source, and return what must hold in NekoQ after the cut-over.
var natsFeatures = []struct {
	name       string
	sinceMinor int
	fill       func(t *testing.T, old natsClient) (check func(*testing.T, natsClient))
}{
	{"sequences", 9, natsSequences},
	{"positions", 9, natsPositions},
	{"large stream", 9, natsLargeStream},
	{"buckets", 9, natsBuckets},
	{"retention", 9, natsRetention},
	{"mirrors and sources", 9, natsMirrors},
	{"seal", 9, natsSeal},
	{"republish and transform", 10, natsRepublish},
	{"pause", 11, natsPause},
	{"sourced work queue", 15, natsSourcedWorkQueue},
	{"idle consumer", 9, natsIdleConsumer},
	{"consumed out of order", 9, natsConsumedOutOfOrder},
	{"full work queue", 15, natsFullWorkQueue},
}

func migrateNATSFeatures(t *testing.T, source *natsSource, n target) (report string) {
	old := source.client()
	checks := map[string]func(*testing.T, natsClient){}
	for _, f := range natsFeatures {
		if old.isAtLeast(f.sinceMinor) {
			checks[f.name] = f.fill(t, old)
		}
	}

	report = n.migrate(0, "nats", source.url, "--cut-over")
	require.Contains(t, report, "key-value buckets: 1")
	old.requireClosed("FILE.a")
	n.migrate(0, "nats", source.url, "--verify")

	moved := n.natsClient()
	for name, check := range checks {
		t.Run(name, func(t *testing.T) { check(t, natsClient{moved.JetStream, t}) })
	}
	return report
}

func TestNATSFeatures(t *testing.T) {
	t.Parallel()
	report := migrateNATSFeatures(t, startNATS(t, currentNATS(t), 1, "max_payload: 2MB"), localTarget(t))
	require.NotContains(t, report, "repeat")
}

// An older server has another snapshot format, which omits what is in memory.
func TestNATSFeaturesOfAnOlderServer(t *testing.T) {
	t.Parallel()
	report := migrateNATSFeatures(t, startNATS(t, olderNATS(t), 1, ""), localTarget(t))
	require.Contains(t, report, `consumer "JOBS.memory": it repeats messages from 2 to 3`)
}

func natsSequences(t *testing.T, old natsClient) func(*testing.T, natsClient) {
	originals := map[string]*jetstream.RawStreamMsg{}
	for name, storage := range map[string]jetstream.StorageType{"FILE": jetstream.FileStorage, "MEMORY": jetstream.MemoryStorage} {
		s := old.create(jetstream.StreamConfig{Name: name, Storage: storage, Duplicates: time.Hour}, 6)
		for _, sequence := range []uint64{1, 3, 6} {
			require.NoError(t, s.DeleteMsg(wait.Context(t), sequence))
		}
		var err error
		originals[name], err = s.GetMsg(wait.Context(t), 4)
		require.NoError(t, err)
	}
	require.NoError(t, old.create(jetstream.StreamConfig{Name: "PURGED"}, 2).Purge(wait.Context(t)))

	return func(t *testing.T, c natsClient) {
		for name, original := range originals {
			m, err := c.stream(name).GetMsg(wait.Context(t), 4)
			require.NoError(t, err)
			require.Equal(t, original, m)
			require.EqualValues(t, 3, c.stream(name).CachedInfo().State.Msgs)
			require.Equal(t, &jetstream.PubAck{Stream: name, Sequence: 4, Duplicate: true}, c.publish(name+".a", 4))
			require.EqualValues(t, 7, c.publish(name+".a", 7).Sequence)
		}
		require.EqualValues(t, 3, c.publish("PURGED.a", 3).Sequence)
	}
}

func natsPositions(_ *testing.T, old natsClient) func(*testing.T, natsClient) {
	old.create(jetstream.StreamConfig{Name: "JOBS"}, 0)
	old.addConsumer("JOBS", jetstream.ConsumerConfig{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy})
	old.create(jetstream.StreamConfig{Name: "JOBS"}, 3)
	old.addConsumer("JOBS", jetstream.ConsumerConfig{Durable: "last", DeliverPolicy: jetstream.DeliverLastPolicy})
	old.addConsumer("JOBS", jetstream.ConsumerConfig{Durable: "pending", AckWait: time.Hour})
	old.addConsumer("JOBS", jetstream.ConsumerConfig{Durable: "memory", AckWait: time.Hour, MemoryStorage: true})
	old.addConsumer("JOBS", jetstream.ConsumerConfig{Name: "ephemeral", InactiveThreshold: time.Hour})
	old.publish("JOBS.a", 4)
	old.receive("JOBS", "pending", 3, 2)
	old.receive("JOBS", "memory", 3, 2)
	old.receive("JOBS", "ephemeral", 1)

	return func(t *testing.T, c natsClient) {
		for name, next := range map[string]uint64{"new": 1, "last": 3, "ephemeral": 2} {
			require.Equal(t, 5-next, c.consumer("JOBS", name).CachedInfo().NumPending, name)
			require.Equal(t, []uint64{next}, c.receive("JOBS", name, 1), name)
		}
		require.Equal(t, time.Hour, c.consumer("JOBS", "ephemeral").CachedInfo().Config.InactiveThreshold)
		require.EqualValues(t, 1, c.consumer("JOBS", "memory").CachedInfo().AckFloor.Stream)

		if old.Conn().ConnectedClusterName() != "" {
			require.Equal(t, []uint64{2, 3, 4}, c.receive("JOBS", "pending", 3))
			return
		}
		require.Equal(t, []uint64{4}, c.receive("JOBS", "pending", 1))
		c.addConsumer("JOBS", jetstream.ConsumerConfig{Durable: "pending", AckWait: time.Millisecond})
		require.Equal(t, []uint64{2}, c.receive("JOBS", "pending", 1))
	}
}

// A large stream is restored from files.
func natsLargeStream(t *testing.T, old natsClient) func(*testing.T, natsClient) {
	s := old.create(jetstream.StreamConfig{Name: "LARGE", Duplicates: time.Hour, MaxBytes: 1 << 30}, 0)
	old.addConsumer("LARGE", jetstream.ConsumerConfig{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy})
	old.publish("LARGE.a", 1)
	old.addConsumer("LARGE", jetstream.ConsumerConfig{Name: "ephemeral", DeliverPolicy: jetstream.DeliverNewPolicy, InactiveThreshold: time.Hour})
	old.addConsumer("LARGE", jetstream.ConsumerConfig{Durable: "pending", AckWait: time.Hour})

	require.NoError(t, old.Conn().Publish("LARGE.b", make([]byte, min(old.Conn().MaxPayload(), 1<<20+1))))
	for range 1098 {
		require.NoError(t, old.Conn().Publish("LARGE.b", nil))
	}
	old.create(jetstream.StreamConfig{Name: "LARGE_MIRROR", Mirror: &jetstream.StreamSource{Name: "LARGE"}}, 0)
	old.create(jetstream.StreamConfig{Name: "LARGE_AGGREGATE", Sources: []*jetstream.StreamSource{{Name: "LARGE"}}}, 0)
	old.awaitLast("LARGE_MIRROR", 1100)
	old.awaitLast("LARGE_AGGREGATE", 1100)
	old.receive("LARGE", "pending", 3, 2)
	require.NoError(t, s.DeleteMsg(wait.Context(t), 1100))

	return func(t *testing.T, c natsClient) {
		require.True(t, c.publish("LARGE.a", 1).Duplicate)
		require.EqualValues(t, 1101, c.publish("LARGE.a", 2).Sequence)
		c.awaitLast("LARGE_MIRROR", 1101)
		c.awaitLast("LARGE_AGGREGATE", 1101)

		require.Equal(t, []uint64{1}, c.receive("LARGE", "new", 1))
		require.Equal(t, []uint64{2}, c.receive("LARGE", "ephemeral", 1))
		require.EqualValues(t, 1, c.consumer("LARGE", "pending").CachedInfo().AckFloor.Stream)
	}
}

func natsBuckets(t *testing.T, old natsClient) func(*testing.T, natsClient) {
	kv := retryNATS(old, old.CreateKeyValue, jetstream.KeyValueConfig{Bucket: "settings", History: 2})
	for revision := range 3 {
		old.publish("$KV.settings.colour", revision)
	}
	wait.NoError(t, "the bucket is watched", func() error {
		_, err := kv.WatchAll(t.Context())
		return err
	})

	content := strings.Repeat("picture", 50_000)
	files := retryNATS(old, old.CreateObjectStore, jetstream.ObjectStoreConfig{Bucket: "files"})
	wait.NoError(t, "the object is stored", func() error {
		_, err := files.PutString(t.Context(), "logo", content)
		return err
	})

	return func(t *testing.T, c natsClient) {
		kv := retryNATS(c, c.KeyValue, "settings")
		require.Len(t, retryNATS(c, func(ctx context.Context, key string) ([]jetstream.KeyValueEntry, error) { return kv.History(ctx, key) }, "colour"), 2)
		_, err := kv.Update(wait.Context(t), "colour", nil, 3)
		require.NoError(t, err)

		files := retryNATS(c, c.ObjectStore, "files")
		require.Equal(t, content, retryNATS(c, func(ctx context.Context, name string) (string, error) { return files.GetString(ctx, name) }, "logo"))
	}
}

func natsRetention(_ *testing.T, old natsClient) func(*testing.T, natsClient) {
	streams := []jetstream.StreamConfig{{Name: "QUEUE", Retention: jetstream.WorkQueuePolicy}, {Name: "INTEREST", Retention: jetstream.InterestPolicy}}
	for _, s := range streams {
		old.create(s, 0)
		old.addConsumer(s.Name, jetstream.ConsumerConfig{Durable: "work", MemoryStorage: true})
		old.create(s, 3)
		old.receive(s.Name, "work", 1)
	}

	return func(t *testing.T, c natsClient) {
		for _, s := range streams {
			require.Equal(t, []uint64{2, 3}, c.receive(s.Name, "work", 2))
			wait.For(t, s.Name+" is empty", func() bool { return c.stream(s.Name).CachedInfo().State.Msgs == 0 })
		}
	}
}

func natsMirrors(t *testing.T, old natsClient) func(*testing.T, natsClient) {
	origin := old.create(jetstream.StreamConfig{Name: "ORIGIN"}, 3)
	from := []*jetstream.StreamSource{{Name: "ORIGIN"}}
	streams := []jetstream.StreamConfig{
		{Name: "MIRROR", Mirror: from[0]},
		{Name: "AGGREGATE", Sources: from, Duplicates: 100 * time.Millisecond},
		{Name: "DRAINED", Sources: from, Duplicates: 100 * time.Millisecond, Retention: jetstream.WorkQueuePolicy},
	}
	for _, s := range streams {
		old.create(s, 0)
		old.awaitLast(s.Name, 3)
	}
	old.addConsumer("DRAINED", jetstream.ConsumerConfig{Durable: "work"})
	old.receive("DRAINED", "work", 3)
	require.NoError(t, origin.DeleteMsg(wait.Context(t), 1))

	return func(t *testing.T, c natsClient) {
		c.publish("ORIGIN.a", 4)
		for _, s := range streams {
			c.awaitLast(s.Name, 4)
			m, err := c.stream(s.Name).GetMsg(wait.Context(t), 4)
			require.NoError(t, err)
			require.Equal(t, "ORIGIN.a4", string(m.Data), s.Name)
		}
		require.EqualValues(t, 4, c.stream("MIRROR").CachedInfo().State.Msgs)
	}
}

func natsSourcedWorkQueue(_ *testing.T, old natsClient) func(*testing.T, natsClient) {
	old.create(jetstream.StreamConfig{Name: "OUTBOX", Retention: jetstream.WorkQueuePolicy}, 2)
	old.create(jetstream.StreamConfig{Name: "SENT", Sources: []*jetstream.StreamSource{{Name: "OUTBOX"}}}, 0)
	awaitSent := func(c natsClient, last uint64) {
		c.awaitLast("SENT", last)
		wait.For(c.t, "OUTBOX is empty", func() bool { return c.stream("OUTBOX").CachedInfo().State.Msgs == 0 })
	}
	awaitSent(old, 2)

	return func(t *testing.T, c natsClient) {
		c.publish("OUTBOX.a", 3)
		awaitSent(c, 3)
		require.Equal(t, 1, c.stream("OUTBOX").CachedInfo().State.Consumers)
	}
}

func natsSeal(_ *testing.T, old natsClient) func(*testing.T, natsClient) {
	old.create(jetstream.StreamConfig{Name: "SEALED"}, 2)
	old.create(jetstream.StreamConfig{Name: "SEALED", Sealed: true, MaxMsgSize: 1}, 0)

	return func(t *testing.T, c natsClient) {
		_, err := c.Publish(wait.Context(t), "SEALED.a", nil)
		require.ErrorContains(t, err, "sealed")
		require.EqualValues(t, 2, c.stream("SEALED").CachedInfo().State.Msgs)
	}
}

func natsRepublish(_ *testing.T, old natsClient) func(*testing.T, natsClient) {
	old.create(jetstream.StreamConfig{Name: "ECHO"}, 0)
	old.create(jetstream.StreamConfig{
		Name:             "LOUD",
		SubjectTransform: &jetstream.SubjectTransformConfig{Source: "LOUD.>", Destination: "LOUD.x.>"},
		RePublish:        &jetstream.RePublish{Source: "LOUD.>", Destination: "ECHO.>"},
	}, 2)
	old.awaitLast("ECHO", 2)

	return func(t *testing.T, c natsClient) {
		c.publish("LOUD.a", 3)
		c.awaitLast("ECHO", 3)
		require.Equal(t, "LOUD.a3", string(retryNATS(c, c.stream("ECHO").GetLastMsgForSubject, "ECHO.x.a").Data))
	}
}

func natsPause(_ *testing.T, old natsClient) func(*testing.T, natsClient) {
	until := time.Now().Add(time.Hour).UTC()
	old.create(jetstream.StreamConfig{Name: "PAUSED"}, 1)
	old.addConsumer("PAUSED", jetstream.ConsumerConfig{Durable: "later", PauseUntil: &until})

	return func(t *testing.T, c natsClient) {
		require.Equal(t, &until, c.consumer("PAUSED", "later").CachedInfo().Config.PauseUntil)
	}
}

func TestNATSGuide(t *testing.T) {
	t.Parallel()
	source, n := startNATS(t, currentNATS(t), 1, ""), localTarget(t)
	old, moved := source.client(), n.natsClient()
	old.create(jetstream.StreamConfig{Name: "ORDERS"}, 2)
	g := n.guide("migrate-nats.md", "nats://nats1:4222", source.url)

	require.Contains(t, g.next("--dry-run").waitExit(0), "messages: 2")
	require.Empty(t, moved.streamNames())
	require.Empty(t, n.phase("nats"))

	follow := g.next("--follow")
	follow.waitOutput("lag: 0 streams")
	source.servers[0].Kill()
	source.start(0) // under another name
	last := old.publish("ORDERS.a", 3).Sequence
	moved.awaitLast("ORDERS", last)

	cutOver := g.next("--cut-over")
	wait.For(t, "the source rejects a publish", func() bool {
		ack, err := old.Publish(wait.Context(t), "ORDERS.a", nil, jetstream.WithRetryAttempts(0))
		if err == nil {
			last = ack.Sequence
		}
		return err != nil
	})
	cutOver.waitExit(0)
	follow.waitExit(0)
	require.Equal(t, last+1, moved.publish("ORDERS.b", 1).Sequence)

	// The way back, with the calls of `nats stream backup` and `nats stream restore`.
	ctx := wait.Context(t)
	require.NoError(t, old.DeleteStream(ctx, "ORDERS"))
	var write func([]byte) error
	require.NoError(t, natsserver.Snapshot{Conn: moved.Conn(), Stream: "ORDERS"}.Take(ctx, func(req *server.JSApiStreamRestoreRequest) (err error) {
		write, err = natsserver.Over(old.Conn()).BeginRestore(ctx, req)
		return err
	}, func(chunk []byte) error { return write(chunk) }))
	require.NoError(t, write(nil))
	require.Equal(t, last+2, old.publish("ORDERS.b", 2).Sequence)
}

func TestNATSCopyIsInertAndVerified(t *testing.T) {
	t.Parallel()
	source, n := startNATS(t, currentNATS(t), 1, ""), localTarget(t)
	old, moved, ctx := source.client(), n.natsClient(), wait.Context(t)
	for _, name := range []string{"BUSY", "DAMAGED", "GONE", "IDLE"} {
		old.create(jetstream.StreamConfig{Name: name}, 3)
	}
	old.addConsumer("BUSY", jetstream.ConsumerConfig{Durable: "work"})
	retryNATS(old, old.stream("IDLE").CreatePushConsumer, jetstream.ConsumerConfig{Durable: "push", DeliverSubject: "out", InactiveThreshold: time.Hour})
	early, err := moved.Conn().SubscribeSync("out")
	require.NoError(t, err)

	n.migrate(0, "nats", source.url)
	moved.requireClosed("BUSY.a")
	created := moved.stream("IDLE").CachedInfo().Created

	old.create(jetstream.StreamConfig{Name: "BUSY", MaxMsgs: 9}, 5)
	old.receive("BUSY", "work", 1)
	old.addConsumer("BUSY", jetstream.ConsumerConfig{Durable: "added"})
	old.create(jetstream.StreamConfig{Name: "NEW"}, 0)
	require.NoError(t, old.DeleteStream(ctx, "GONE"))
	require.NoError(t, moved.stream("DAMAGED").DeleteMsg(ctx, 2))
	report := n.migrate(4, "nats", source.url, "--verify")
	for _, difference := range []string{
		`"BUSY": messages 4 to 5 are missing`, `"BUSY": the configuration differs in max_msgs`, `"BUSY.work": delivered`,
		`"BUSY.added": missing`, `"NEW": missing`, `"GONE": only in NekoQ`, `"DAMAGED": message 2 is missing`,
	} {
		require.Contains(t, report, difference)
	}

	push := retryNATS(moved, moved.stream("IDLE").PushConsumer, "push").CachedInfo()
	require.Zero(t, push.Delivered.Consumer)
	require.Greater(t, push.Config.InactiveThreshold, 365*24*time.Hour)

	n.migrate(0, "nats", source.url, "--cut-over")
	require.Equal(t, []string{"BUSY", "DAMAGED", "IDLE", "NEW"}, moved.streamNames())
	require.Equal(t, created, moved.stream("IDLE").CachedInfo().Created, "an unchanged stream is copied once")
	first, err := early.NextMsg(wait.Timeout)
	require.NoError(t, err)
	require.Equal(t, "IDLE.a1", string(first.Data))
}
