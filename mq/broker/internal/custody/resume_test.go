package custody

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/testkit/wait"
)

// restoredAt makes gaps of hundreds of trillions, so a test hangs on any work that grows with them.
var restoredAt = time.Unix(1_790_000_000, 0).AddDate(10, 0, 0)

func lastAfterLoss(now time.Time) uint64 {
	last, _ := resumeSequence(0, now, now)
	return last
}

// testFolder is a folder with a client.
type testFolder struct {
	*Folder
	t       *testing.T
	dataDir string
	js      jetstream.JetStream
}

func openTestFolder(t *testing.T, dataDir string) *testFolder {
	folder, err := OpenFolder(dataDir, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(folder.Close)
	js, err := jetstream.New(folder.temporary.conn, jetstream.WithDefaultTimeout(wait.Timeout))
	require.NoError(t, err)
	return &testFolder{folder, t, dataDir, js}
}

// create adds a stream with that many messages.
func (f *testFolder) create(config jetstream.StreamConfig, messages int) jetstream.Stream {
	stream, err := f.js.CreateStream(f.t.Context(), config)
	require.NoError(f.t, err)
	for range messages {
		f.publish(config.Name)
	}
	return stream
}

func (f *testFolder) publish(subject string) uint64 {
	ack, err := f.js.Publish(f.t.Context(), subject, []byte("m"))
	require.NoError(f.t, err)
	return ack.Sequence
}

func (f *testFolder) stream(name string) jetstream.Stream {
	stream, err := f.js.Stream(f.t.Context(), name)
	require.NoError(f.t, err)
	return stream
}

func (f *testFolder) state(name string) jetstream.StreamState {
	return f.stream(name).CachedInfo().State
}

// read acknowledges the messages that a consumer has left, and returns their sequences.
func (f *testFolder) read(stream string, config jetstream.ConsumerConfig) (sequences []uint64) {
	consumer, err := f.js.CreateOrUpdateConsumer(f.t.Context(), stream, config)
	require.NoError(f.t, err)
	info, err := consumer.Info(f.t.Context()) // the response to an update may date from the server's start
	require.NoError(f.t, err)
	for range info.NumPending {
		m, err := consumer.Next(jetstream.FetchMaxWait(wait.Timeout))
		require.NoError(f.t, err)
		require.NoError(f.t, m.DoubleAck(f.t.Context()))
		meta, err := m.Metadata()
		require.NoError(f.t, err)
		sequences = append(sequences, meta.Sequence.Stream)
	}
	return sequences
}

// awaitPending waits for a consumer's count, which follows a publish with a delay.
func (f *testFolder) awaitPending(stream, name string, count uint64) {
	wait.For(f.t, "the consumer has counted the messages", func() bool {
		consumer, err := f.js.Consumer(f.t.Context(), stream, name)
		return err == nil && consumer.CachedInfo().NumPending == count
	})
}

type savedStream struct{ head, content []byte }

func (f *testFolder) save(name string) (s savedStream) {
	var content bytes.Buffer
	require.NoError(f.t, takeSnapshot(f.t.Context(), natsserver.Snapshot{Conn: f.temporary.conn, Stream: name},
		func(req *server.JSApiStreamRestoreRequest) (err error) {
			s.head, err = json.Marshal(req)
			return err
		}, &content))
	s.content = content.Bytes()
	return s
}

// resumed restores streams into a new folder, and returns their warnings.
func resumed(t *testing.T, now time.Time, streams ...savedStream) (f *testFolder, warnings []string) {
	f = openTestFolder(t, t.TempDir())
	for _, s := range streams {
		warning, err := f.ResumeStream(t.Context(), s.head, bytes.NewReader(s.content), now, now)
		require.NoError(t, err)
		if warning != "" {
			warnings = append(warnings, warning)
		}
	}
	return f, warnings
}

// restart opens the folder again. The server finds no index of the stream, as after a crash.
func (f *testFolder) restart(stream string) *testFolder {
	f.Close()
	require.NoError(f.t, os.Remove(filepath.Join(natsserver.StreamDir(f.dir, stream), "msgs", "index.db")))
	return openTestFolder(f.t, f.dataDir)
}

func TestPlanResume(t *testing.T) {
	line := lastAfterLoss(restoredAt)
	for name, c := range map[string]struct {
		storage      server.StorageType
		state        server.StreamState
		memoryMirror string
		last         uint64
		obstacle     string
	}{
		"files":            {storage: server.FileStorage, state: server.StreamState{Msgs: 5, LastSeq: 5}, last: line},
		"restored before":  {storage: server.FileStorage, state: server.StreamState{Msgs: 5, LastSeq: line - 1}, last: line},
		"above the line":   {storage: server.FileStorage, state: server.StreamState{LastSeq: 2 * line}, last: 4 * line},
		"empty, in memory": {storage: server.MemoryStorage, state: server.StreamState{LastSeq: 5}, last: line},
		"in memory":        {storage: server.MemoryStorage, state: server.StreamState{Msgs: 5, LastSeq: 5}, last: 5, obstacle: "it has memory storage"},
		"mirrored":         {storage: server.FileStorage, state: server.StreamState{LastSeq: 5}, memoryMirror: "m", last: 5, obstacle: "its mirror m has memory storage"},
		"too high":         {storage: server.FileStorage, state: server.StreamState{LastSeq: 1 << 60}, last: 1 << 60, obstacle: "its sequences are too high to skip enough"},
	} {
		last, obstacle := planResume(&server.StreamConfig{Storage: c.storage}, &c.state, c.memoryMirror, restoredAt, restoredAt)
		require.Equal(t, c.last, last, name)
		require.Equal(t, c.obstacle, obstacle, name)
	}
}

func TestAStreamThatWasAboveTheLineStaysOnItsSteeperOne(t *testing.T) {
	saved := restoredAt
	last := lastAfterLoss(saved.Add(time.Hour))
	first, _ := resumeSequence(last, saved, saved.Add(time.Minute))
	second, _ := resumeSequence(last, saved, saved.Add(2*time.Hour))
	require.Greater(t, second, first)
}

func TestEachRestoreContinuesAboveTheEarlierOnes(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	original.create(jetstream.StreamConfig{Name: "orders"}, 0)
	backups := []savedStream{original.save("orders")}
	issued := original.publish("orders")
	backups = append(backups, original.save("orders"))

	for i, backup := range []int{1, 2, 0, 3, 1} {
		f, warnings := resumed(t, restoredAt.Add(time.Duration(i)*time.Second), backups[backup])
		require.Empty(t, warnings)
		next := f.publish("orders")
		require.Greater(t, next, issued)
		issued = next
		backups = append(backups, f.save("orders"))
	}
}

func TestAStreamWorksAcrossItsGap(t *testing.T) {
	t.Parallel()
	next := lastAfterLoss(restoredAt) + 1
	for _, retention := range []jetstream.RetentionPolicy{jetstream.LimitsPolicy, jetstream.InterestPolicy, jetstream.WorkQueuePolicy} {
		original := openTestFolder(t, t.TempDir())
		original.create(jetstream.StreamConfig{Name: "orders", Retention: retention, AllowMsgTTL: true}, 0)
		durable := jetstream.ConsumerConfig{Durable: "billing"}
		if retention != jetstream.WorkQueuePolicy {
			durable.AckPolicy = jetstream.AckAllPolicy
		}
		original.read("orders", durable)
		original.publish("orders")
		original.awaitPending("orders", "billing", 1)
		original.read("orders", durable)
		original.publish("orders")

		f, _ := resumed(t, restoredAt, original.save("orders"))
		f = f.restart("orders")
		_, err := f.js.Publish(t.Context(), "orders", nil, jetstream.WithExpectLastSequence(2))
		require.ErrorContains(t, err, "wrong last sequence")
		require.Equal(t, next, f.publish("orders"))
		f = f.restart("orders")
		require.Equal(t, []uint64{2, next}, f.read("orders", durable), retention)

		if retention != jetstream.LimitsPolicy {
			wait.For(t, "the messages are removed", func() bool { return f.state("orders").Msgs == 0 })
		}
		require.NoError(t, f.js.DeleteConsumer(t.Context(), "orders", "billing"))
		require.Equal(t, next+1, f.publish("orders"))
	}
}

func TestReadersAndLimitsPassAGap(t *testing.T) {
	t.Parallel()
	next := lastAfterLoss(restoredAt) + 1
	original := openTestFolder(t, t.TempDir())
	original.create(jetstream.StreamConfig{Name: "orders", MaxMsgs: 3}, 2)
	saved := original.save("orders")

	f, _ := resumed(t, restoredAt, saved)
	f.publish("orders")
	m, err := f.stream("orders").GetMsg(t.Context(), next)
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 2, next}, f.read("orders", jetstream.ConsumerConfig{FilterSubject: "orders"}))
	require.Equal(t, []uint64{next}, f.read("orders", jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 21}))
	require.Equal(t, []uint64{next}, f.read("orders", jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &m.Time}))
	f.publish("orders")
	f.publish("orders")
	require.Equal(t, next, f.state("orders").FirstSeq)

	f, _ = resumed(t, restoredAt, saved)
	f.publish("orders")
	require.NoError(t, f.stream("orders").Purge(t.Context(), jetstream.WithPurgeSequence(21)))
	require.Equal(t, []uint64{next}, f.restart("orders").read("orders", jetstream.ConsumerConfig{}))

	f, _ = resumed(t, restoredAt, saved)
	_, err = f.js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: "orders", MaxAge: 100 * time.Millisecond})
	require.NoError(t, err)
	wait.For(t, "the messages expire", func() bool { return f.state("orders").Msgs == 0 })
	require.Equal(t, next, f.restart("orders").publish("orders"))
}

func TestABucketWorksAcrossItsGap(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	bucket, err := original.js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b", History: 5})
	require.NoError(t, err)
	kept, err := bucket.PutString(t.Context(), "k", "kept")
	require.NoError(t, err)
	saved := original.save("KV_b")
	lost, err := bucket.PutString(t.Context(), "k", "lost")
	require.NoError(t, err)

	f, _ := resumed(t, restoredAt, saved)
	bucket, err = f.js.KeyValue(t.Context(), "b")
	require.NoError(t, err)
	keys, err := bucket.Keys(t.Context()) // it watches until nothing is pending
	require.NoError(t, err)
	require.Equal(t, []string{"k"}, keys)

	for _, revision := range []uint64{kept, lost} {
		_, err = bucket.Update(t.Context(), "k", []byte("stale"), revision)
		require.ErrorContains(t, err, "wrong last sequence")
	}
	entry, err := bucket.Get(t.Context(), "k")
	require.NoError(t, err)
	_, err = bucket.Update(t.Context(), "k", []byte("new"), entry.Revision())
	require.NoError(t, err)
	history, err := bucket.History(t.Context(), "k")
	require.NoError(t, err)
	require.Len(t, history, 2)
	require.NoError(t, bucket.Purge(t.Context(), "k"))
	require.EqualValues(t, 1, f.state("KV_b").Msgs)
}

func TestMirrorsFollowAndSourcesSkip(t *testing.T) {
	t.Parallel()
	next := lastAfterLoss(restoredAt) + 1
	original := openTestFolder(t, t.TempDir())
	original.create(jetstream.StreamConfig{Name: "orders"}, 1)
	original.create(jetstream.StreamConfig{Name: "mirror", Mirror: &jetstream.StreamSource{Name: "orders"}}, 0)
	original.create(jetstream.StreamConfig{Name: "all", AllowMsgTTL: true, Sources: []*jetstream.StreamSource{{Name: "orders"}}}, 0)
	wait.For(t, "the message is copied", func() bool { return original.state("mirror").Msgs == 1 && original.state("all").Msgs == 1 })

	f, warnings := resumed(t, restoredAt, original.save("mirror"), original.save("orders"), original.save("all"))
	require.Empty(t, warnings)
	f = f.restart("all")
	require.Equal(t, next, f.publish("orders"))
	wait.For(t, "the next message is copied", func() bool { return f.state("mirror").Msgs == 2 && f.state("all").Msgs == 2 })

	f = f.restart("mirror")
	require.Equal(t, []uint64{1, next}, f.read("mirror", jetstream.ConsumerConfig{}))
	require.Equal(t, []uint64{1, next}, f.read("all", jetstream.ConsumerConfig{}))
}

func TestMemoryStorageGetsNoGap(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	original.create(jetstream.StreamConfig{Name: "cache", Storage: jetstream.MemoryStorage}, 1)
	original.create(jetstream.StreamConfig{Name: "empty", Storage: jetstream.MemoryStorage}, 0)
	original.create(jetstream.StreamConfig{Name: "orders"}, 1)
	original.create(jetstream.StreamConfig{Name: "near", Mirror: &jetstream.StreamSource{Name: "orders"}}, 0)
	original.create(jetstream.StreamConfig{Name: "far", Storage: jetstream.MemoryStorage, Mirror: &jetstream.StreamSource{Name: "near"}}, 0)

	f, warnings := resumed(t, restoredAt,
		original.save("far"), original.save("near"), original.save("cache"), original.save("empty"), original.save("orders"))
	require.Len(t, warnings, 2)
	require.Contains(t, warnings[0], "stream cache may issue the sequences after 1 again")
	require.Contains(t, warnings[1], "stream orders may issue the sequences after 1 again, because its mirror far")
	require.EqualValues(t, 2, f.publish("cache"))
	require.EqualValues(t, 2, f.publish("orders"))
	require.Equal(t, lastAfterLoss(restoredAt)+1, f.publish("empty"))

	f, warnings = resumed(t, restoredAt, original.save("near"), original.save("orders"), original.save("far"))
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "mirror far has file storage now")
	require.Equal(t, jetstream.FileStorage, f.stream("far").CachedInfo().Config.Storage)
}

func TestASnapshotOfAnOlderServerSkipsToo(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	original.create(jetstream.StreamConfig{Name: "orders"}, 1)
	head := original.save("orders").head
	original.Close()
	var files bytes.Buffer
	require.NoError(t, natsserver.WriteTar(&files, original.StreamFiles("orders")))

	f, _ := resumed(t, restoredAt, savedStream{head, files.Bytes()})
	f.publish("orders")
	require.Equal(t, []uint64{1, lastAfterLoss(restoredAt) + 1}, f.read("orders", jetstream.ConsumerConfig{}))
	require.NoDirExists(t, filepath.Join(f.dir, conversionDir))
}

func TestStreamsThatWereRestoredEarlierSkip(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	original.create(jetstream.StreamConfig{Name: "orders"}, 1)
	original.create(jetstream.StreamConfig{Name: "mirrored"}, 1)
	original.create(jetstream.StreamConfig{Name: "cache", Storage: jetstream.MemoryStorage}, 1)
	original.create(jetstream.StreamConfig{Name: "mirror", Storage: jetstream.MemoryStorage, Mirror: &jetstream.StreamSource{Name: "mirrored"}}, 0)

	f := openTestFolder(t, t.TempDir())
	for _, name := range []string{"mirror", "cache", "mirrored", "orders"} {
		s := original.save(name)
		require.NoError(t, f.RestoreStream(t.Context(), s.head, bytes.NewReader(s.content)))
	}
	f.Close()

	for range 2 {
		warnings, err := openTestFolder(t, f.dataDir).ResumeStored(t.Context(), restoredAt)
		require.NoError(t, err)
		require.Len(t, warnings, 2)
		require.Contains(t, warnings[0], "stream cache may issue")
		require.Contains(t, warnings[1], "stream mirrored may issue")
	}

	f = openTestFolder(t, f.dataDir)
	require.Greater(t, f.publish("orders"), lastAfterLoss(restoredAt))
	require.EqualValues(t, 2, f.publish("mirrored"))
}

// The repair keeps the sequences of a lost file from being used again, and must not put the gap into another file.
func TestRepairKeepsAGapBetweenFiles(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	original.create(jetstream.StreamConfig{Name: "orders"}, 1)
	f, _ := resumed(t, restoredAt, original.save("orders"))
	lost := f.publish("orders")
	f.Close()

	dir := filepath.Join(natsserver.StreamDir(f.dir, "orders"), "msgs")
	files, err := filepath.Glob(filepath.Join(dir, "*.blk"))
	require.NoError(t, err)
	require.NoError(t, os.Remove(files[len(files)-1]))
	require.NoError(t, os.Chtimes(filepath.Join(dir, "index.db"), time.Time{}, time.Unix(1, 0)))

	f = openTestFolder(t, f.dataDir)
	f.publish("orders")
	require.Equal(t, []uint64{1, lost + 1}, f.read("orders", jetstream.ConsumerConfig{}))
}

func TestRecoverySkipsWhatOtherReplicasMayHaveIssued(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	follower := p.create(jetstream.StreamConfig{Name: "orders"})
	p.publish("1")

	js, err := jetstream.New(p.crashAndRecover(follower).temporary.conn, jetstream.WithDefaultTimeout(wait.Timeout))
	require.NoError(t, err)
	ack, err := js.Publish(t.Context(), "orders", nil)
	require.NoError(t, err)
	require.Greater(t, ack.Sequence, uint64(1_000_000))
}
