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
	content := bytes.Repeat([]byte("0123456789"), 30_000) // three chunks
	for name, config := range map[string]jetstream.ObjectStoreConfig{
		"by default": {Bucket: "o"},
		"with a TTL": {Bucket: "o", TTL: time.Hour},
		"in memory":  {Bucket: "o", Storage: jetstream.MemoryStorage},
	} {
		original := openTestFolder(t, t.TempDir())
		store, err := original.js.CreateObjectStore(t.Context(), config)
		require.NoError(t, err)
		_, err = store.PutBytes(t.Context(), "picture", content)
		require.NoError(t, err)
		original.createMirror(jetstream.StreamConfig{Name: "mirror"}, "OBJ_o")
		before := original.state("OBJ_o")

		f, warnings := resumed(t, restoredAt, original.save("mirror"), original.save("OBJ_o"))
		require.Empty(t, warnings, name)
		watcher := jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 100, FilterSubject: "$O.o.M.>"}
		require.Equal(t, []uint64{lastAfterLoss(restoredAt) + 4}, f.read("OBJ_o", watcher), name)
		require.Equal(t, before.FirstTime, f.state("OBJ_o").FirstTime, "%s: the TTL counts from the same time", name)
		require.Equal(t, f.messages("OBJ_o"), f.messages("mirror"), name)

		store, err = f.js.ObjectStore(t.Context(), "o")
		require.NoError(t, err)
		restored, err := store.GetBytes(t.Context(), "picture")
		require.NoError(t, err)
		require.Equal(t, content, restored, name)
	}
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
	if config.AckPolicy != jetstream.AckNonePolicy {
		config.AckWait = time.Hour
	}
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

// losses are the ways in which a folder goes on after it may have lost messages. streams are in the order of a backup.
var losses = map[string]func(f *testFolder, streams ...string) (_ *testFolder, warnings []string){
	"from snapshots": func(f *testFolder, streams ...string) (*testFolder, []string) {
		var saved []savedStream
		for _, name := range streams {
			saved = append(saved, f.saveWithPositions(name))
		}
		f, warnings := resumed(f.t, restoredAt, saved...)
		f.Close()
		return f.reopen(), warnings
	},
	"in its files": func(f *testFolder, streams ...string) (*testFolder, []string) {
		for _, name := range streams {
			var info server.StreamInfo
			require.NoError(f.t, natsserver.Over(f.temporary.conn).Call(f.t.Context(), "STREAM.INFO."+name, nil, &info))
			require.NoError(f.t, park(f.t.Context(), f.temporary.conn, f.dir, &info.Config))
		}
		f.Close()

		var warnings []string
		for i := range 2 { // it may be repeated
			var err error
			warnings, err = openTestFolder(f.t, f.dataDir).ResumeStored(f.t.Context(), restoredAt.Add(time.Duration(i)*time.Minute))
			require.NoError(f.t, err)
		}
		return f.reopen(), warnings
	},
}

func (f *testFolder) saveWithPositions(stream string) savedStream {
	saved := f.save(stream)
	head, err := parseHead(saved.head)
	require.NoError(f.t, err)
	head.Positions, err = positionsOf(f.t.Context(), f.temporary.conn, f.stream(stream).CachedInfo())
	require.NoError(f.t, err)
	saved.head, err = json.Marshal(head)
	require.NoError(f.t, err)
	return saved
}

// consumeInEveryWay gives a stream with the keys a, b, c and c of bucket b its consumers. It returns what each has left.
func (f *testFolder) consumeInEveryWay(stream string) (left map[string][]string) {
	f.consume(stream, jetstream.ConsumerConfig{Durable: "done"}, true, true, true, true)
	f.consume(stream, jetstream.ConsumerConfig{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy})
	f.consume(stream, jetstream.ConsumerConfig{Durable: "unused"})
	f.consume(stream, jetstream.ConsumerConfig{Durable: "third", DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 3})
	f.consume(stream, jetstream.ConsumerConfig{Durable: "behind"}, true, true)
	f.consume(stream, jetstream.ConsumerConfig{Durable: "in-memory", MemoryStorage: true}, true, true)
	f.consume(stream, jetstream.ConsumerConfig{Durable: "first-pending"}, false, true, true)
	f.consume(stream, jetstream.ConsumerConfig{Durable: "second-pending"}, true, false, true, true)
	f.consume(stream, jetstream.ConsumerConfig{Name: "named", InactiveThreshold: time.Hour}, true, true, true)

	const a, b, c = "$KV.b.a", "$KV.b.b", "$KV.b.c"
	return map[string][]string{
		"done":           nil,
		"new":            nil,
		"unused":         {a, b, c, c},
		"third":          {c, c},
		"behind":         {c, c},
		"in-memory":      {c, c},
		"first-pending":  {a, c},
		"second-pending": {b},
		"named":          {c},
	}
}

func TestTheConsumersOfABucketAndOfItsMirrorNeitherRepeatNorSkip(t *testing.T) {
	t.Parallel()
	for name, lose := range losses {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			original := openTestFolder(t, t.TempDir())
			bucket := original.createBucket(jetstream.KeyValueConfig{Bucket: "b", History: 5})
			for _, key := range []string{"a", "b", "c", "c"} {
				original.put(bucket, key, "v")
			}
			original.createMirror(jetstream.StreamConfig{Name: "mirror"}, "KV_b")
			left := original.consumeInEveryWay("KV_b")
			original.consumeInEveryWay("mirror")
			original.consume("KV_b", jetstream.ConsumerConfig{Name: "watcher", AckPolicy: jetstream.AckNonePolicy, InactiveThreshold: time.Hour}, false, false)

			f, warnings := lose(original, "mirror", "KV_b")
			require.Empty(t, warnings)
			require.Equal(t, []string{"a=v", "b=v", "c=v", "c=v"}, f.updatesAfter("b", 20))
			f.awaitPending("KV_b", "watcher", 4)
			for consumer, want := range left {
				require.ElementsMatch(t, want, f.drain("KV_b", consumer), consumer)
				require.ElementsMatch(t, want, f.drain("mirror", consumer), "%s of the mirror", consumer)
			}
		})
	}
}

// createMirror returns when the mirror has caught up.
func (f *testFolder) createMirror(config jetstream.StreamConfig, origin string) {
	config.Mirror = &jetstream.StreamSource{Name: origin}
	config.AllowRollup = true
	f.create(config, 0)
	f.awaitMirror(config.Name, origin)
}

func (f *testFolder) awaitMirror(mirror, origin string) {
	wait.For(f.t, mirror+" has caught up", func() bool { return f.state(mirror).LastSeq == f.state(origin).LastSeq })
}

func (f *testFolder) messages(name string) (all []*jetstream.RawStreamMsg) {
	for _, sequence := range f.read(name, jetstream.ConsumerConfig{}) {
		m, err := f.stream(name).GetMsg(f.t.Context(), sequence)
		require.NoError(f.t, err)
		m.Header = nil // a direct get adds the name of the stream
		all = append(all, m)
	}
	return all
}

func valuesOf(messages []*jetstream.RawStreamMsg) (values []string) {
	for _, m := range messages {
		values = append(values, string(m.Data))
	}
	return values
}

func TestTheMirrorsOfABucketMoveWithIt(t *testing.T) {
	t.Parallel()
	for name, lose := range losses {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			original := openTestFolder(t, t.TempDir())
			bucket := original.createBucket(jetstream.KeyValueConfig{Bucket: "b"})
			original.put(bucket, "other", "o")
			original.put(bucket, "k", "1")
			original.createMirror(jetstream.StreamConfig{Name: "archive"}, "KV_b")
			original.put(bucket, "k", "2") // only the archive keeps the first value
			original.awaitMirror("archive", "KV_b")
			original.createMirror(jetstream.StreamConfig{Name: "far", MaxMsgsPerSubject: 1}, "archive")
			original.create(jetstream.StreamConfig{Name: "reader", Sources: []*jetstream.StreamSource{{Name: "archive"}}}, 0)
			wait.For(t, "the archive is read", func() bool { return original.state("reader").Msgs == 3 })

			f, warnings := lose(original, "far", "archive", "KV_b", "reader")
			require.Empty(t, warnings)
			require.Equal(t, []string{"other=o", "k=2"}, f.updatesAfter("b", 20))
			require.Greater(t, f.state("archive").FirstSeq, lastAfterLoss(restoredAt), "the watchers of a mirror get the values too")

			f.put(f.bucket("b"), "next", "n")
			f.awaitMirror("far", "KV_b")
			wait.For(t, "the next value is read", func() bool { return f.state("reader").Msgs >= 4 })
			require.Equal(t, f.messages("KV_b"), f.messages("far"))
			require.Equal(t, []string{"o", "1", "2", "n"}, valuesOf(f.messages("archive")))
			require.Equal(t, []string{"o", "1", "2", "n"}, valuesOf(f.messages("reader")))
		})
	}
}

func TestAMirrorThatWasBehindItsBucketCatchesUp(t *testing.T) {
	t.Parallel()
	for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		original := openTestFolder(t, t.TempDir())
		bucket := original.createBucket(jetstream.KeyValueConfig{Bucket: "b", History: 5})
		original.createMirror(jetstream.StreamConfig{Name: "empty", Storage: storage}, "KV_b")
		empty := original.save("empty")
		original.put(bucket, "k", "1")
		original.createMirror(jetstream.StreamConfig{Name: "behind", Storage: storage}, "KV_b")
		behind := original.save("behind")
		original.put(bucket, "k", "2")

		f, warnings := resumed(t, restoredAt, empty, behind, original.save("KV_b"))
		require.Empty(t, warnings)
		f.Close()
		f = f.reopen()
		require.Equal(t, []string{"k=1", "k=2"}, f.updatesAfter("b", 20))
		for _, mirror := range []string{"empty", "behind"} {
			f.awaitMirror(mirror, "KV_b")
			require.Equal(t, f.messages("KV_b"), f.messages(mirror), "%s in %s", mirror, storage)
			require.Equal(t, storage, f.stream(mirror).CachedInfo().Config.Storage)
		}
	}
}

func TestAMirrorAfterItsBucketInABackupIsNamed(t *testing.T) {
	t.Parallel()
	original := openTestFolder(t, t.TempDir())
	original.put(original.createBucket(jetstream.KeyValueConfig{Bucket: "b"}), "k", "v")
	original.createMirror(jetstream.StreamConfig{Name: "mirror"}, "KV_b")

	_, warnings := resumed(t, restoredAt, original.save("KV_b"), original.save("mirror"))
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "mirror mirror gets the messages of KV_b twice")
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

func TestABucketIsNotReadTwiceAsASource(t *testing.T) {
	t.Parallel()
	for name, lose := range losses {
		for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
			t.Run(name+"/"+storage.String(), func(t *testing.T) {
				t.Parallel()
				f, warnings := lose(withSuccessor(t, storage), "KV_b", "KV_successor")
				require.Equal(t, []string{"k=old", "other=1"}, f.updatesAfter("b", 20))

				if name == "in its files" && storage == jetstream.MemoryStorage {
					require.Equal(t, []string{repeatWarning("KV_successor", 3, isInMemory)}, warnings)
				} else {
					require.Empty(t, warnings)
					require.Equal(t, []string{"other=1", "k=own"}, f.updatesAfter("successor", 20))
				}
				f.requireOwnValue()
			})
		}
	}
}

func TestAWatcherOfABucketThatHasOnlySourcesGetsItsValuesAgain(t *testing.T) {
	t.Parallel()
	for name, lose := range losses {
		original := openTestFolder(t, t.TempDir())
		original.put(original.createBucket(jetstream.KeyValueConfig{Bucket: "b"}), "k", "v")
		source := &jetstream.StreamSource{Name: "KV_b", SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: "$KV.b.>", Destination: "$KV.all.>"}}}
		original.create(jetstream.StreamConfig{Name: "KV_all", MaxMsgsPerSubject: 5, Sources: []*jetstream.StreamSource{source}}, 0)
		wait.For(t, "the value is copied", func() bool { return original.state("KV_all").Msgs == 1 })

		f, warnings := lose(original, "KV_b", "KV_all")
		require.Empty(t, warnings, name)
		f.put(f.bucket("b"), "next", "v")
		wait.For(t, "the next value is copied", func() bool { return f.state("KV_all").Msgs >= 2 })
		require.Equal(t, []string{"k=v", "next=v"}, f.updatesAfter("all", 20), name)
	}
}
