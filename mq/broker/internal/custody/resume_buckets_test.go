package custody

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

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
		"with history":           {jetstream.KeyValueConfig{History: 5}, current},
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

// withCopies returns a folder whose bucket "b" has a mirror, and is the source of a bucket that has overwritten its key.
func withCopies(t *testing.T) *testFolder {
	f := openTestFolder(t, t.TempDir())
	f.put(f.createBucket(jetstream.KeyValueConfig{Bucket: "b"}), "k", "old")
	f.createBucket(jetstream.KeyValueConfig{Bucket: "mirror", Mirror: &jetstream.StreamSource{Name: "b"}})
	successor := f.createBucket(jetstream.KeyValueConfig{Bucket: "successor", Sources: []*jetstream.StreamSource{{Name: "b"}}})
	wait.For(t, "the value is copied", func() bool { return f.state("KV_mirror").Msgs == 1 && f.state("KV_successor").Msgs == 1 })
	f.put(successor, "k", "own")
	return f
}

// requireOwnValue makes the successor of withCopies read its source to the end.
func (f *testFolder) requireOwnValue() {
	f.put(f.bucket("b"), "next", "1")
	wait.For(f.t, "the next value is copied", func() bool { return f.state("KV_successor").Msgs == 2 })
	entry, err := f.bucket("successor").Get(f.t.Context(), "k")
	require.NoError(f.t, err)
	require.Equal(f.t, "own", string(entry.Value()))
}

func TestAMirrorGetsTheRestoredValuesAgainButASourceIsNotReadTwice(t *testing.T) {
	t.Parallel()
	original := withCopies(t)
	successor := original.save("KV_successor")
	positions, err := positionsOf(t.Context(), original.temporary.conn, original.stream("KV_successor").CachedInfo())
	require.NoError(t, err)
	head, err := parseHead(successor.head)
	require.NoError(t, err)
	head.Positions = positions
	successor.head, err = json.Marshal(head)
	require.NoError(t, err)

	f, warnings := resumed(t, restoredAt, original.save("KV_mirror"), original.save("KV_b"), successor)
	require.Empty(t, warnings)
	f = f.restart("KV_successor")
	f.requireOwnValue()

	next := lastAfterLoss(restoredAt) + 1
	wait.For(t, "the mirror has followed", func() bool { return f.state("KV_mirror").LastSeq == next+1 })
	require.Equal(t, []uint64{next, next + 1}, f.read("KV_mirror", jetstream.ConsumerConfig{}))
}

func TestStoredBucketsGiveTheirValuesAgainUnlessTheyAreSourced(t *testing.T) {
	t.Parallel()
	f := withCopies(t)
	f.put(f.createBucket(jetstream.KeyValueConfig{Bucket: "alone"}), "k", "v")
	warnings, err := f.ResumeStored(t.Context(), restoredAt)
	require.NoError(t, err)
	require.Len(t, warnings, 2)
	require.Contains(t, warnings[0], "the watchers of KV_b ")
	require.Contains(t, warnings[1], "the watchers of KV_successor ")

	f = openTestFolder(t, f.dataDir)
	require.Equal(t, []string{"k=v"}, f.updatesAfter("alone", 20))
	f.requireOwnValue()
}
