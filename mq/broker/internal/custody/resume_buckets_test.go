package custody

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/testkit/wait"
)

func (f *testFolder) createBucket(config jetstream.KeyValueConfig) jetstream.KeyValue {
	bucket, err := f.js.CreateKeyValue(f.t.Context(), config)
	require.NoError(f.t, err)
	return bucket
}

func (f *testFolder) bucket(name string) jetstream.KeyValue {
	bucket, err := f.js.KeyValue(f.t.Context(), name)
	require.NoError(f.t, err)
	return bucket
}

func (f *testFolder) put(bucket jetstream.KeyValue, key, value string) (revision uint64) {
	revision, err := bucket.PutString(f.t.Context(), key, value)
	require.NoError(f.t, err)
	return revision
}

// updatesAfter returns what a watcher that has seen a revision gets when it reconnects.
func (f *testFolder) updatesAfter(bucket string, seen uint64) (updates []string) {
	watcher, err := f.bucket(bucket).WatchAll(f.t.Context(), jetstream.ResumeFromRevision(seen+1))
	require.NoError(f.t, err)
	defer watcher.Stop()

	for entry := range watcher.Updates() {
		switch {
		case entry == nil:
			return updates
		case entry.Operation() == jetstream.KeyValuePut:
			updates = append(updates, entry.Key()+"="+string(entry.Value()))
		default:
			updates = append(updates, entry.Key()+" is deleted")
		}
	}
	return updates
}

func TestAWatcherGetsTheRestoredValuesAgain(t *testing.T) {
	t.Parallel()
	current := []string{"once=1", "twice=2", "gone is deleted"}
	withHistory := []string{"once=1", "twice=1", "gone=1", "twice=2", "gone is deleted"}
	for name, c := range map[string]struct {
		config jetstream.KeyValueConfig
		want   []string
	}{
		"by default":             {jetstream.KeyValueConfig{}, current},
		"with history":           {jetstream.KeyValueConfig{History: 5}, withHistory},
		"with history and a TTL": {jetstream.KeyValueConfig{History: 5, TTL: time.Hour}, withHistory},
		"in memory":              {jetstream.KeyValueConfig{Storage: jetstream.MemoryStorage}, current},
	} {
		original := openTestFolder(t, t.TempDir())
		c.config.Bucket = "b"
		bucket := original.createBucket(c.config)
		for _, key := range []string{"once", "twice", "gone"} {
			original.put(bucket, key, "1")
		}
		original.put(bucket, "twice", "2")
		require.NoError(t, bucket.Delete(t.Context(), "gone"))
		before := original.state("KV_b")
		saved := original.save("KV_b")
		seen := original.put(bucket, "once", "lost")

		// The second restore is of the first copy, whose watcher has seen another write.
		for i := range 2 {
			f, warnings := resumed(t, restoredAt.Add(time.Duration(i)*time.Minute), saved)
			require.Empty(t, warnings, name)
			require.Equal(t, c.want, f.updatesAfter("b", seen), name)
			require.Equal(t, before.Bytes, f.state("KV_b").Bytes, name)
			require.Equal(t, before.LastTime, f.state("KV_b").LastTime, name)

			saved = f.save("KV_b")
			seen = f.put(f.bucket("b"), "once", "lost")
		}
	}
}

func TestAnEmptyBucketSkipsItsSequences(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	original.createBucket(jetstream.KeyValueConfig{Bucket: "b"})

	f, _ := resumed(t, restoredAt, original.save("KV_b"))
	require.Equal(t, lastAfterLoss(restoredAt)+1, f.put(f.bucket("b"), "k", "v"))
}

func TestAWatcherGetsTheRestoredObjectsAgain(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	store, err := original.js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "o"})
	require.NoError(t, err)
	content := bytes.Repeat([]byte("0123456789"), 30_000) // several chunks
	_, err = store.PutBytes(t.Context(), "picture", content)
	require.NoError(t, err)
	_, err = original.js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "expiring", TTL: time.Hour})
	require.NoError(t, err)

	f, warnings := resumed(t, restoredAt, original.save("OBJ_o"), original.save("OBJ_expiring"))
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "the watchers of OBJ_expiring")
	watcher := jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 100}
	require.Equal(t, []uint64{lastAfterLoss(restoredAt) + 1}, f.read("OBJ_o", watcher), "only the description moves")

	store, err = f.js.ObjectStore(t.Context(), "o")
	require.NoError(t, err)
	restored, err := store.GetBytes(t.Context(), "picture")
	require.NoError(t, err)
	require.Equal(t, content, restored)
}

func TestARestoredBucketKeepsTheOrderOfItsTimes(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	bucket := original.createBucket(jetstream.KeyValueConfig{Bucket: "b", History: 5})
	original.put(bucket, "old", "1")
	first, err := original.stream("KV_b").GetMsg(t.Context(), original.put(bucket, "new", "1"))
	require.NoError(t, err)
	original.put(bucket, "new", "2")

	f, _ := resumed(t, restoredAt, original.save("KV_b"))
	since := jetstream.ConsumerConfig{Durable: "since", DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &first.Time}
	_, err = f.js.CreateConsumer(t.Context(), "KV_b", since)
	require.NoError(t, err)
	require.Equal(t, []string{"$KV.b.new", "$KV.b.new"}, f.drain("KV_b", "since"))
}

// drain acknowledges what a durable consumer has left, including its pending messages, and returns their subjects.
func (f *testFolder) drain(stream, name string) (subjects []string) {
	consumer, err := f.js.Consumer(f.t.Context(), stream, name)
	require.NoError(f.t, err)
	config := consumer.CachedInfo().Config
	config.AckWait = 100 * time.Millisecond
	consumer, err = f.js.UpdateConsumer(f.t.Context(), stream, config)
	require.NoError(f.t, err)

	seen := map[uint64]bool{} // a slow machine may get a message twice
	for {
		info, err := consumer.Info(f.t.Context())
		require.NoError(f.t, err)
		if info.NumPending == 0 && info.NumAckPending == 0 {
			return subjects
		}

		m, err := consumer.Next(jetstream.FetchMaxWait(wait.Timeout))
		require.NoError(f.t, err)
		require.NoError(f.t, m.DoubleAck(f.t.Context()))
		meta, err := m.Metadata()
		require.NoError(f.t, err)
		if !seen[meta.Sequence.Stream] {
			subjects = append(subjects, m.Subject())
		}
		seen[meta.Sequence.Stream] = true
	}
}

// consume creates a consumer that gets one message for each of acks, and acknowledges it if that is true.
func (f *testFolder) consume(stream string, config jetstream.ConsumerConfig, acks ...bool) {
	config.AckWait = time.Hour
	consumer, err := f.js.CreateConsumer(f.t.Context(), stream, config)
	require.NoError(f.t, err)
	for _, ack := range acks {
		m, err := consumer.Next(jetstream.FetchMaxWait(wait.Timeout))
		require.NoError(f.t, err)
		if ack {
			require.NoError(f.t, m.DoubleAck(f.t.Context()))
		}
	}
}

func TestDurableConsumersOfABucketNeitherRepeatNorSkip(t *testing.T) {
	t.Parallel()
	for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		original := openTestFolder(t, t.TempDir())
		bucket := original.createBucket(jetstream.KeyValueConfig{Bucket: "b", History: 5, Storage: storage})
		for _, key := range []string{"a", "b", "c", "c"} {
			original.put(bucket, key, "v")
		}
		original.consume("KV_b", jetstream.ConsumerConfig{Durable: "done"}, true, true, true, true)
		original.consume("KV_b", jetstream.ConsumerConfig{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy})
		original.consume("KV_b", jetstream.ConsumerConfig{Durable: "unused"})
		original.consume("KV_b", jetstream.ConsumerConfig{Durable: "behind"}, true, true)
		original.consume("KV_b", jetstream.ConsumerConfig{Durable: "first-pending"}, false, true, true)
		original.consume("KV_b", jetstream.ConsumerConfig{Durable: "second-pending"}, true, false, true, true)
		original.consume("KV_b", jetstream.ConsumerConfig{Name: "watcher", InactiveThreshold: time.Hour}, true, true, true, true)

		f, warnings := resumed(t, restoredAt, original.save("KV_b"))
		require.Empty(t, warnings)
		all := []string{"$KV.b.a", "$KV.b.b", "$KV.b.c", "$KV.b.c"}
		for name, want := range map[string][]string{
			"done":           nil,
			"new":            nil,
			"unused":         all,
			"behind":         {"$KV.b.c", "$KV.b.c"},
			"first-pending":  {"$KV.b.a", "$KV.b.c"},
			"second-pending": {"$KV.b.b"},
			"watcher":        all,
		} {
			require.ElementsMatch(t, want, f.drain("KV_b", name), "%s in %s", name, storage)
		}
	}
}

func TestADurableConsumerOfAnObjectStoreSkipsNoChunk(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	original.create(jetstream.StreamConfig{Name: "OBJ_o", Subjects: []string{"$O.o.C.>", "$O.o.M.>"}}, 0)
	for _, subject := range []string{"$O.o.C.1", "$O.o.M.1", "$O.o.C.2", "$O.o.M.2"} {
		original.publish(subject)
	}
	original.consume("OBJ_o", jetstream.ConsumerConfig{Durable: "done"}, true, true, true, true)
	original.consume("OBJ_o", jetstream.ConsumerConfig{Durable: "behind"}, true, false)
	original.consume("OBJ_o", jetstream.ConsumerConfig{Durable: "pending"}, true, true, false, true)

	f, _ := resumed(t, restoredAt, original.save("OBJ_o"))
	require.Empty(t, f.drain("OBJ_o", "done"))
	require.ElementsMatch(t, []string{"$O.o.M.1", "$O.o.C.2", "$O.o.M.2"}, f.drain("OBJ_o", "behind"))
	require.Equal(t, []string{"$O.o.C.2"}, f.drain("OBJ_o", "pending"))
}

func TestAMirrorDoesNotGetTheValuesOfItsBucketTwice(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	bucket := original.createBucket(jetstream.KeyValueConfig{Bucket: "b", History: 5})
	original.put(bucket, "k", "1")
	original.put(bucket, "k", "2")
	original.createBucket(jetstream.KeyValueConfig{Bucket: "mirror", History: 5, Mirror: &jetstream.StreamSource{Name: "b"}})
	wait.For(t, "the values are copied", func() bool { return original.state("KV_mirror").Msgs == 2 })

	f, warnings := resumed(t, restoredAt, original.save("KV_mirror"), original.save("KV_b"))
	require.Equal(t, []string{watcherWarning("KV_b", hasMirror)}, warnings)

	f = f.restart("KV_mirror")
	next := f.put(f.bucket("b"), "k", "3")
	wait.For(t, "the mirror has followed", func() bool { return f.state("KV_mirror").LastSeq == next })
	require.Equal(t, []uint64{1, 2, next}, f.read("KV_mirror", jetstream.ConsumerConfig{}))
}

// withSuccessor returns a folder whose bucket "b" is the source of a bucket that has overwritten one of its two keys.
func withSuccessor(t *testing.T, storage jetstream.StorageType) *testFolder {
	f := openTestFolder(t, t.TempDir())
	bucket := f.createBucket(jetstream.KeyValueConfig{Bucket: "b"})
	f.put(bucket, "k", "old")
	f.put(bucket, "other", "1")

	successor := f.createBucket(jetstream.KeyValueConfig{Bucket: "successor", Storage: storage, Sources: []*jetstream.StreamSource{{Name: "b"}}})
	wait.For(t, "the values are copied", func() bool { return f.state("KV_successor").Msgs == 2 })
	f.put(successor, "k", "own")
	return f
}

// reopen opens a closed folder as a node does, with its memory streams.
func (f *testFolder) reopen() *testFolder {
	f = openTestFolder(f.t, f.dataDir)
	NewParking(filepath.Dir(f.dir), new(atomic.Bool), slog.New(slog.DiscardHandler)).Unpark(f.t.Context(), f.temporary.conn, false)
	return f
}

// requireOwnValue makes the successor of withSuccessor read its source to the end.
func (f *testFolder) requireOwnValue() {
	f.put(f.bucket("b"), "next", "1")
	wait.For(f.t, "the next value is copied", func() bool { return f.state("KV_successor").Msgs == 3 })
	entry, err := f.bucket("successor").Get(f.t.Context(), "k")
	require.NoError(f.t, err)
	require.Equal(f.t, "own", string(entry.Value()))
}

func TestARestoredBucketIsNotReadTwiceAsASource(t *testing.T) {
	t.Parallel()
	for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		t.Run(storage.String(), func(t *testing.T) {
			original := withSuccessor(t, storage)
			successor := original.save("KV_successor")
			positions, err := positionsOf(t.Context(), original.temporary.conn, original.stream("KV_successor").CachedInfo())
			require.NoError(t, err)
			head, err := parseHead(successor.head)
			require.NoError(t, err)
			head.Positions = positions
			successor.head, err = json.Marshal(head)
			require.NoError(t, err)

			f, warnings := resumed(t, restoredAt, original.save("KV_b"), successor)
			require.Empty(t, warnings)
			f.Close()
			f.reopen().requireOwnValue()
		})
	}
}

func TestStoredBucketsGiveTheirValuesAgainUnlessOthersWouldReadThemTwice(t *testing.T) {
	t.Parallel()
	for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		t.Run(storage.String(), func(t *testing.T) {
			f := withSuccessor(t, storage)
			for _, name := range []string{"alone", "consumed", "mirrored"} {
				f.put(f.createBucket(jetstream.KeyValueConfig{Bucket: name}), "k", "v")
			}
			f.createBucket(jetstream.KeyValueConfig{Bucket: "mirror", Mirror: &jetstream.StreamSource{Name: "mirrored"}})
			f.consume("KV_consumed", jetstream.ConsumerConfig{Durable: "feed", MemoryStorage: storage == jetstream.MemoryStorage}, true)
			for _, name := range []string{"KV_successor", "KV_consumed"} {
				var info server.StreamInfo
				require.NoError(t, natsserver.Over(f.temporary.conn).Call(t.Context(), "STREAM.INFO."+name, nil, &info))
				require.NoError(t, park(t.Context(), f.temporary.conn, f.dir, &info.Config))
			}
			f.Close()

			warnings, err := openTestFolder(t, f.dataDir).ResumeStored(t.Context(), restoredAt)
			require.NoError(t, err)
			require.Len(t, warnings, 4) // one is about the successor
			require.Subset(t, warnings, []string{
				watcherWarning("KV_b", "it has sources or is one"),
				watcherWarning("KV_consumed", "it has a durable consumer"),
				watcherWarning("KV_mirrored", "it has a mirror"),
			})

			f = f.reopen()
			require.Equal(t, []string{"k=v"}, f.updatesAfter("alone", 20))
			require.Empty(t, f.drain("KV_consumed", "feed"))
			f.requireOwnValue()
		})
	}
}
