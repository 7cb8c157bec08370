package natsserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// copyStore returns a copy of the stream ORDERS. Its index is older than its messages, as after a crash.
func copyStore(t *testing.T, from string) (store, dir string) {
	store = t.TempDir()
	dir = StreamDir(store, "ORDERS")
	require.NoError(t, os.CopyFS(dir, os.DirFS(StreamDir(from, "ORDERS"))))
	require.NoError(t, os.Chtimes(filepath.Join(dir, "msgs", "index.db"), time.Time{}, time.Unix(1, 0)))
	return store, dir
}

func repairOrders(t *testing.T, store string) (kept map[string][]byte) {
	kept = map[string][]byte{}
	_, err := Repair(store, "ORDERS", func(file string, content []byte) error {
		kept[file] = content
		return nil
	})
	require.NoError(t, err)
	return kept
}

func TestRepairLosesOnlyDamagedMessages(t *testing.T) {
	t.Parallel()
	original := t.TempDir()
	srv := start(t, newServer(t, server.Options{StoreDir: original}))
	js := jetStreamOf(t, srv)
	const first = 1 << 60
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", FirstSeq: first})
	require.NoError(t, err)
	for i := range 5 {
		_, err := js.Publish(t.Context(), "ORDERS", fmt.Append(nil, "body", i), jetstream.WithMsgID(fmt.Sprint(i)))
		require.NoError(t, err)
	}
	stop(srv)
	require.Equal(t, []string{"ORDERS"}, StoredStreams(original))

	paths := glob(StreamDir(original, "ORDERS"), "msgs/*.blk")
	file := filepath.Base(paths[len(paths)-1])
	block, err := os.ReadFile(paths[len(paths)-1])
	require.NoError(t, err)
	size := bytes.Index(block, []byte("body1")) - bytes.Index(block, []byte("body0"))
	at := func(message int) int { return len(block) - (5-message)*size }
	flip := func(offset int) []byte {
		flipped := bytes.Clone(block)
		flipped[offset] ^= 4
		return flipped
	}

	for name, c := range map[string]struct {
		content   []byte
		withIndex bool
		left      string
	}{
		"first body":      {content: flip(at(1) - 9), left: "1234"},
		"a body":          {content: flip(at(3) - 9), left: "0134"},
		"a length":        {content: flip(at(2) + 1), left: "0134"},
		"a sequence":      {content: flip(at(2) + 4), left: "0134", withIndex: true},
		"last body":       {content: flip(at(5) - 9), left: "0123"},
		"last length":     {content: flip(at(4) + 1), left: "0123"},
		"zeros":           {content: append(bytes.Clone(block[:at(3)]), make([]byte, 2*size)...), left: "012"},
		"ones":            {content: append(bytes.Clone(block[:at(3)]), bytes.Repeat([]byte{255}, 2*size)...), left: "012"},
		"a truncation":    {content: block[:at(2)+40], left: "01", withIndex: true},
		"an emptied file": {withIndex: true},
		"a torn write":    {content: append(bytes.Clone(block), block[at(4):][:40]...), left: "01234"},
	} {
		t.Run(name, func(t *testing.T) {
			store, dir := copyStore(t, original)
			require.NoError(t, os.WriteFile(filepath.Join(dir, "msgs", file), c.content, 0o600))
			if !c.withIndex {
				require.NoError(t, os.Remove(filepath.Join(dir, "msgs", "index.db")))
			}

			kept := repairOrders(t, store)
			if len(c.left) == 5 {
				require.Empty(t, kept)
			} else {
				require.Equal(t, map[string][]byte{file: append([]byte{}, c.content...)}, kept)
			}
			require.Empty(t, repairOrders(t, store))

			js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store})))
			stream, err := js.Stream(t.Context(), "ORDERS")
			require.NoError(t, err)
			var left string
			for i := range uint64(5) {
				if m, err := stream.GetMsg(t.Context(), first+i); err == nil {
					left += string(bytes.TrimPrefix(m.Data, []byte("body")))
				}
			}
			require.Equal(t, c.left, left)
			require.EqualValues(t, len(left), stream.CachedInfo().State.Msgs)

			ack, err := js.Publish(t.Context(), "ORDERS", nil)
			require.NoError(t, err)
			require.GreaterOrEqual(t, ack.Sequence, uint64(first+5))
		})
	}

	t.Run("the clock was set back", func(t *testing.T) {
		store, dir := copyStore(t, original)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "msgs", file), flip(at(2)), 0o600))
		require.NoError(t, os.Chtimes(filepath.Join(dir, "msgs", "index.db"), time.Time{}, time.Now().AddDate(1, 0, 0)))
		require.Len(t, repairOrders(t, store), 1)
	})

	t.Run("only a crash can undo a removal", func(t *testing.T) {
		store, dir := copyStore(t, original)
		mayRegain, err := Repair(store, "ORDERS", nil)
		require.NoError(t, err)
		require.True(t, mayRegain)

		for _, path := range blockPaths(dir) {
			require.NoError(t, os.Chtimes(path, time.Time{}, time.Unix(1, 0)))
		}
		require.NoError(t, os.Chtimes(indexPath(dir), time.Time{}, time.Now()))
		mayRegain, err = Repair(store, "ORDERS", nil)
		require.NoError(t, err)
		require.False(t, mayRegain)
	})

	t.Run("all files were removed", func(t *testing.T) {
		store, dir := copyStore(t, original)
		for _, path := range blockPaths(dir) {
			require.NoError(t, os.Remove(path))
		}
		require.Len(t, repairOrders(t, store), 1)
	})

	t.Run("a replica is only reported", func(t *testing.T) {
		store, dir := copyStore(t, original)
		_, err := updateMeta(dir, map[string]any{"num_replicas": 3})
		require.NoError(t, err)
		path := filepath.Join(dir, "msgs", file)
		require.NoError(t, os.WriteFile(path, flip(at(2)), 0o600))

		require.Len(t, repairOrders(t, store), 1)
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, flip(at(2)), content)
	})
}

// messagesOf returns the sequences of the readable messages.
func messagesOf(t *testing.T, stream jetstream.Stream) (sequences []uint64) {
	for next := uint64(1); ; {
		m, err := stream.GetMsg(t.Context(), next, jetstream.WithGetMsgSubject(">"))
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			return sequences
		}
		require.NoError(t, err)
		sequences, next = append(sequences, m.Sequence), m.Sequence+1
	}
}

func TestRepairAcceptsAllThatTheServerWrites(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]jetstream.StreamConfig{
		"limits":     {MaxBytes: 120_000}, // makes the files small
		"compressed": {MaxBytes: 120_000, Compression: jetstream.S2Compression},
		"bucket":     {MaxBytes: 120_000, MaxMsgsPerSubject: 1},
		"interest":   {Retention: jetstream.InterestPolicy},
	} {
		t.Run(name, func(t *testing.T) {
			store, random := t.TempDir(), rand.New(rand.NewPCG(1, 2))
			config.Name, config.Subjects = "ORDERS", []string{"orders.*"}
			subject := func() string { return fmt.Sprint("orders.", random.IntN(8)) }

			for range 8 {
				srv := start(t, newServer(t, server.Options{StoreDir: store}))
				js := jetStreamOf(t, srv)
				stream, err := js.CreateStream(t.Context(), config)
				require.NoError(t, err)
				_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "some", FilterSubject: "orders.1"})
				require.NoError(t, err)

				for range 40 {
					ack, err := js.Publish(t.Context(), subject(), make([]byte, random.IntN(4000)))
					require.NoError(t, err)
					sequence := ack.Sequence - random.Uint64N(min(ack.Sequence, 5))
					switch random.IntN(30) {
					case 0:
						err = stream.Purge(t.Context(), jetstream.WithPurgeSequence(sequence+1))
					case 1:
						err = stream.Purge(t.Context(), jetstream.WithPurgeSubject(subject()))
					case 2, 3, 4:
						_ = stream.DeleteMsg(t.Context(), sequence) // it may be gone
					case 5, 6, 7:
						_ = stream.SecureDeleteMsg(t.Context(), sequence)
					}
					require.NoError(t, err)
				}
				want := messagesOf(t, stream)
				stop(srv)

				copied, _ := copyStore(t, store)
				require.Empty(t, repairOrders(t, copied))
				require.NoError(t, os.RemoveAll(indexPath(StreamDir(copied, "ORDERS"))))
				srv = start(t, newServer(t, server.Options{StoreDir: copied}))
				stream, err = jetStreamOf(t, srv).Stream(t.Context(), "ORDERS")
				require.NoError(t, err)
				require.Equal(t, want, messagesOf(t, stream))
				stop(srv)
			}
		})
	}
}

func TestRepairKeepsRemovedKeysAway(t *testing.T) {
	t.Parallel()
	ctx, original := t.Context(), t.TempDir()
	srv := start(t, newServer(t, server.Options{StoreDir: original}))
	js := jetStreamOf(t, srv)
	config := compressedOrders
	config.Subjects = []string{"key.*"}
	config.MaxMsgsPerSubject = 1
	config.MaxAge = time.Hour
	stream, err := js.CreateStream(ctx, config)
	require.NoError(t, err)

	const keys = 70
	for key := range keys {
		_, err := js.Publish(ctx, fmt.Sprint("key.", key), make([]byte, 1000))
		require.NoError(t, err)
	}
	require.Len(t, awaitCompression(t, original), 2)

	// Only every tenth key stays, so the files begin and end with removed values. A limit removes those.
	var want []uint64
	for key := range keys {
		if key%10 == 5 {
			want = append(want, uint64(key+1))
			continue
		}
		marker, err := js.Publish(ctx, fmt.Sprint("key.", key), nil)
		require.NoError(t, err)
		require.NoError(t, stream.DeleteMsg(ctx, marker.Sequence))
	}
	stop(srv)

	store, dir := copyStore(t, original)
	require.Empty(t, repairOrders(t, store))
	require.NoError(t, os.Remove(indexPath(dir)))
	stream, err = jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store}))).Stream(ctx, "ORDERS")
	require.NoError(t, err)
	require.Equal(t, want, messagesOf(t, stream))

	content, err := os.ReadFile(blockPaths(dir)[0])
	require.NoError(t, err)
	require.NotEqual(t, content, decompress(content), "the file is still compressed")
}

func TestRepairCompletesAnUpdate(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	srv := start(t, newServer(t, server.Options{StoreDir: store}))
	createOrders(t, jetStreamOf(t, srv))
	stop(srv)

	dir := StreamDir(store, "ORDERS")
	require.NoError(t, os.Chtimes(filepath.Join(dir, server.JetStreamMetaFileSum), time.Time{}, time.Unix(1, 0)))
	_, err := updateMeta(dir, map[string]any{"description": "new"})
	require.NoError(t, err)
	require.Empty(t, repairOrders(t, store))
	requireOrders(t, jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store}))))
}

func TestADeletedStreamIsNotStored(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	srv := start(t, newServer(t, server.Options{StoreDir: store}))
	createOrders(t, jetStreamOf(t, srv))
	stop(srv)

	require.NoError(t, os.CopyFS(StreamDir(store, ".RENAMED"), os.DirFS(StreamDir(store, "ORDERS"))))
	require.NoError(t, os.Remove(filepath.Join(StreamDir(store, "ORDERS"), server.JetStreamMetaFile)))
	require.Empty(t, StoredStreams(store))
}

// compressedOrders has files of 32 KB, for about 30 of the messages of publishOrders.
var compressedOrders = jetstream.StreamConfig{Name: "ORDERS", MaxBytes: 127_000, Compression: jetstream.S2Compression}

func publishOrders(t *testing.T, js jetstream.JetStream, from, to int) {
	for i := from; i < to; i++ {
		wait.NoError(t, "a message is stored", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := js.Publish(ctx, "ORDERS", make([]byte, 1000), jetstream.WithMsgID(fmt.Sprint(i)))
			return err
		})
	}
}

// awaitCompression waits until all files of ORDERS but the last are compressed, and returns them.
func awaitCompression(t *testing.T, store string) (paths []string) {
	paths = blockPaths(StreamDir(store, "ORDERS"))
	for _, path := range paths[:len(paths)-1] {
		wait.For(t, path+" is compressed", func() bool {
			content, _ := os.ReadFile(path)
			return !bytes.Equal(content, decompress(content))
		})
	}
	return paths[:len(paths)-1]
}

// countReadable returns how many messages of ORDERS a standalone server can read from a copy of its files.
func countReadable(t *testing.T, from string) (count int) {
	store, dir := t.TempDir(), StreamDir(from, "ORDERS")
	require.NoError(t, os.CopyFS(StreamDir(store, "ORDERS"), os.DirFS(dir)))
	require.NoError(t, SetSingleReplica(StreamDir(store, "ORDERS")))
	stream, err := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store}))).Stream(t.Context(), "ORDERS")
	require.NoError(t, err)

	for sequence := range stream.CachedInfo().State.LastSeq {
		if _, err := stream.GetMsg(t.Context(), sequence+1); err == nil {
			count++
		}
	}
	return count
}

func TestRepairOfASingleCompressedCopy(t *testing.T) {
	t.Parallel()
	original := t.TempDir()
	srv := start(t, newServer(t, server.Options{StoreDir: original}))
	js := jetStreamOf(t, srv)
	_, err := js.CreateStream(t.Context(), compressedOrders)
	require.NoError(t, err)
	publishOrders(t, js, 0, 70)
	require.Len(t, awaitCompression(t, original), 2)
	stop(srv)

	t.Run("damage costs only its file", func(t *testing.T) {
		store, dir := copyStore(t, original)
		content, err := os.ReadFile(blockPaths(dir)[0])
		require.NoError(t, err)
		content[len(content)/2] ^= 1
		require.NoError(t, os.WriteFile(blockPaths(dir)[0], content, 0o600))

		require.Equal(t, map[string][]byte{"1.blk": content}, repairOrders(t, store))
		require.InDelta(t, 40, countReadable(t, store), 2)
	})

	t.Run("a crash left the next file empty", func(t *testing.T) {
		store, dir := copyStore(t, original)
		require.NoError(t, os.Truncate(blockPaths(dir)[2], 0))
		require.NoError(t, os.Remove(filepath.Join(dir, "msgs", "index.db")))
		require.Empty(t, repairOrders(t, store))
		before := countReadable(t, store)

		srv := start(t, newServer(t, server.Options{StoreDir: store}))
		_, err := jetStreamOf(t, srv).Publish(t.Context(), "ORDERS", nil)
		require.NoError(t, err)
		stop(srv)
		require.Equal(t, before+1, countReadable(t, store))
	})
}

func TestCompressedReplicasSurviveACrash(t *testing.T) {
	t.Parallel()
	startBoth := func(t *testing.T, stores []string) (pair []*server.Server) {
		route := silentAddr(t)
		for i, store := range stores {
			pair = append(pair, start(t, newServer(t, server.Options{
				ServerName: fmt.Sprint("n", i), StoreDir: store, SyncAlways: true, Routes: []*url.URL{{Scheme: "nats", Host: route.String()}},
				Cluster: server.ClusterOpts{Name: "pair", Host: "127.0.0.1", Port: -1},
			})))
			route = pair[i].ClusterAddr()
		}
		return pair
	}
	awaitMessages := func(t *testing.T, srv *server.Server, count uint64) {
		wait.For(t, "the replica has all messages", func() bool {
			info, err := srv.Jsz(nil)
			return err == nil && info.Messages == count
		})
	}

	for name, atCrash := range map[string]int{"in the snapshot's file": 45, "two files later": 100} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stores := []string{t.TempDir(), t.TempDir()}
			pair := startBoth(t, stores)
			js, config := jetStreamOf(t, pair[0]), compressedOrders
			config.Replicas = 2
			wait.NoError(t, "the stream is created", func() error {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := js.CreateStream(ctx, config)
				return err
			})

			publishOrders(t, js, 0, 40)
			for _, srv := range pair {
				awaitMessages(t, srv, 40)
				wait.NoError(t, "it has a snapshot", func() error { return srv.JetStreamSnapshotStream(server.DEFAULT_GLOBAL_ACCOUNT, "ORDERS") })
			}
			publishOrders(t, js, 40, atCrash)

			crashed := make([]string, len(pair))
			for i, srv := range pair {
				awaitMessages(t, srv, uint64(atCrash))
				awaitCompression(t, stores[i])
				wait.NoError(t, "the files are copied", func() error {
					crashed[i] = t.TempDir()
					return os.CopyFS(crashed[i], os.DirFS(stores[i]))
				})
				require.Empty(t, repairOrders(t, crashed[i]))
			}
			stop(pair[0])
			stop(pair[1])

			pair = startBoth(t, crashed)
			publishOrders(t, jetStreamOf(t, pair[0]), atCrash, atCrash+3)
			for _, srv := range pair {
				awaitMessages(t, srv, uint64(atCrash+3))
			}

			for i, srv := range pair {
				stop(srv)
				require.Empty(t, repairOrders(t, crashed[i]))
				require.Equal(t, atCrash+3, countReadable(t, crashed[i]))
			}

			first, err := os.ReadFile(blockPaths(StreamDir(crashed[0], "ORDERS"))[0])
			require.NoError(t, err)
			require.Less(t, len(first), 10_000, "a file before the snapshot stays compressed")
		})
	}
}

func TestTheLastMessageOutlivesTheFilesOfTombstones(t *testing.T) {
	t.Parallel()
	const backlog = 2200 // their tombstones fill two files
	open := func(t *testing.T, store string, syncInterval time.Duration) (*server.Server, jetstream.JetStream, jetstream.Stream) {
		srv := start(t, newServer(t, server.Options{StoreDir: store, SyncInterval: syncInterval}))
		js := jetStreamOf(t, srv)
		stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}, MaxBytes: 127_000})
		require.NoError(t, err)
		return srv, js, stream
	}
	crash := func(t *testing.T, srv *server.Server, store string) {
		stop(srv)
		require.NoError(t, os.RemoveAll(filepath.Join(StreamDir(store, "ORDERS"), "msgs", "index.db")))
		require.Empty(t, repairOrders(t, store))
	}

	// fill leaves one message, and two files of tombstones after it.
	fill := func(t *testing.T, store string, syncInterval time.Duration) *server.Server {
		srv, js, stream := open(t, store, syncInterval)
		for range backlog {
			require.NoError(t, js.Conn().Publish("orders.old", nil))
		}
		_, err := js.Publish(t.Context(), "orders.new", nil)
		require.NoError(t, err)
		for sequence := range uint64(backlog) {
			require.NoError(t, stream.DeleteMsg(t.Context(), sequence+1))
		}
		return srv
	}
	requireLeft := func(t *testing.T, stream jetstream.Stream, messages int) {
		require.EqualValues(t, messages, stream.CachedInfo().State.Msgs)
		require.EqualValues(t, backlog+1, stream.CachedInfo().State.LastSeq)
	}

	awaitDrop := func(t *testing.T, store string) {
		wait.For(t, "the server drops a file of tombstones", func() bool {
			return len(blockPaths(StreamDir(store, "ORDERS"))) <= 2
		})
	}

	t.Run("it needs no repair", func(t *testing.T) {
		store := t.TempDir()
		srv := fill(t, store, 50*time.Millisecond)
		awaitDrop(t, store)
		stop(srv)
		require.NoError(t, os.Remove(indexPath(StreamDir(store, "ORDERS"))))
		_, _, stream := open(t, store, time.Hour)
		requireLeft(t, stream, 1)
	})

	for name, left := range map[string]int{"it outlives a second crash": 1, "and so does its deletion": 0} {
		t.Run(name, func(t *testing.T) {
			store := t.TempDir()
			crash(t, fill(t, store, time.Hour), store)
			require.Greater(t, len(blockPaths(StreamDir(store, "ORDERS"))), 2)

			srv, _, stream := open(t, store, 50*time.Millisecond)
			awaitDrop(t, store)
			requireLeft(t, stream, 1)
			if left == 0 {
				require.NoError(t, stream.DeleteMsg(t.Context(), backlog+1))
			}
			crash(t, srv, store)
			_, _, stream = open(t, store, time.Hour)
			requireLeft(t, stream, left)
		})
	}
}

// startOrders starts a server, and stores messages of these sizes in files of 32 KB.
func startOrders(t *testing.T, store string, config jetstream.StreamConfig, sizes ...int) (*server.Server, jetstream.Stream) {
	srv := start(t, newServer(t, server.Options{StoreDir: store}))
	js := jetStreamOf(t, srv)
	config.Name, config.MaxBytes = "ORDERS", 120_000
	stream, err := js.CreateStream(t.Context(), config)
	require.NoError(t, err)
	for _, size := range sizes {
		_, err := js.Publish(t.Context(), "ORDERS", make([]byte, size))
		require.NoError(t, err)
	}
	return srv, stream
}

// crashOrders returns a repaired copy of the files of a running server.
func crashOrders(t *testing.T, from string) (store string) {
	wait.NoError(t, "no file vanishes during the copy", func() error {
		store = t.TempDir()
		return os.CopyFS(store, os.DirFS(from))
	})
	_ = os.Chtimes(indexPath(StreamDir(store, "ORDERS")), time.Time{}, time.Unix(1, 0)) // it may not exist
	require.Empty(t, repairOrders(t, store))
	return store
}

func TestRepairRemovesTheFalseTombstoneOfAnEarlierServer(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	srv, _ := startOrders(t, store, jetstream.StreamConfig{}, 5, 5)
	stop(srv)

	head := make([]byte, recordHead)
	le.PutUint32(head, minRecord)
	le.PutUint64(head[4:], 2|isTombstone)
	tombstone := slices.Concat(head, checksum(newHash("ORDERS-2"), head[4:20]))
	require.NoError(t, os.WriteFile(filepath.Join(StreamDir(store, "ORDERS"), "msgs", "2.blk"), tombstone, 0o600))

	_, stream := startOrders(t, crashOrders(t, store), jetstream.StreamConfig{})
	require.Equal(t, []uint64{1, 2}, messagesOf(t, stream))

	_, stream = startOrders(t, store, jetstream.StreamConfig{})
	require.Equal(t, []uint64{1}, messagesOf(t, stream), "without the repair")
}

func TestADeletedFirstMessageOutlivesItsTombstone(t *testing.T) {
	t.Parallel()
	for _, crashes := range []bool{false, true} {
		t.Run(fmt.Sprint("after a crash: ", crashes), func(t *testing.T) {
			store := t.TempDir()
			srv, stream := startOrders(t, store, jetstream.StreamConfig{}, 5, 5, 5, 33_000)
			require.NoError(t, stream.DeleteMsg(t.Context(), 1))
			if crashes {
				store = crashOrders(t, store)
			}
			stop(srv)

			_, stream = startOrders(t, store, jetstream.StreamConfig{}, 5, 33_000)
			require.NoError(t, stream.DeleteMsg(t.Context(), 4))
			require.NoError(t, stream.DeleteMsg(t.Context(), 5))
			require.NoError(t, stream.DeleteMsg(t.Context(), 6))

			_, stream = startOrders(t, crashOrders(t, store), jetstream.StreamConfig{})
			state := stream.CachedInfo().State
			require.Equal(t, []uint64{2, 2, 6}, []uint64{state.Msgs, state.FirstSeq, state.LastSeq})
		})
	}
}

// The server keeps an emptied file for its tombstones.
func TestAnEmptiedFileStaysEmpty(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	srv, stream := startOrders(t, store, jetstream.StreamConfig{}, 5, 5, 5, 33_000)
	require.NoError(t, stream.DeleteMsg(t.Context(), 2))
	stop(srv)

	srv, stream = startOrders(t, store, jetstream.StreamConfig{}, 5, 33_000)
	earlier := crashOrders(t, store)
	require.NoError(t, stream.DeleteMsg(t.Context(), 5))
	stop(srv)

	// nats-server 2.15.3 recorded that deletion only in its index.
	saved, err := os.ReadFile(indexPath(StreamDir(store, "ORDERS")))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(indexPath(StreamDir(earlier, "ORDERS")), saved, 0o600))
	_, stream = startOrders(t, crashOrders(t, earlier), jetstream.StreamConfig{})
	require.Equal(t, []uint64{1, 3, 4, 6}, messagesOf(t, stream))

	startOrders(t, store, jetstream.StreamConfig{}, 5)
	_, stream = startOrders(t, crashOrders(t, store), jetstream.StreamConfig{})
	require.Equal(t, []uint64{1, 3, 4, 6, 7}, messagesOf(t, stream))
}

func TestADeliveredSequenceIsNotUsedAgain(t *testing.T) {
	t.Parallel()
	original := t.TempDir()
	srv, stream := startOrders(t, original, jetstream.StreamConfig{}, 5, 5, 33_000)
	_, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "later", DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 99})
	require.NoError(t, err)
	consumer, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "last", DeliverPolicy: jetstream.DeliverLastPolicy})
	require.NoError(t, err)
	_, err = consumer.Next(jetstream.FetchMaxWait(wait.Timeout))
	require.NoError(t, err)
	require.NoError(t, stream.DeleteMsg(t.Context(), 1))
	stop(srv)

	for name, c := range map[string]struct {
		removed []string
		notices int
	}{
		"the server has dropped its tombstone": {removed: []string{"index.db", "2.blk"}},
		"the last files are gone":              {removed: []string{"index.db", "2.blk", "3.blk"}, notices: 1},
	} {
		t.Run(name, func(t *testing.T) {
			store, dir := copyStore(t, original)
			for _, file := range c.removed {
				require.NoError(t, os.Remove(filepath.Join(dir, "msgs", file)))
			}
			require.Len(t, repairOrders(t, store), c.notices)
			_, stream := startOrders(t, store, jetstream.StreamConfig{})
			require.EqualValues(t, 3, stream.CachedInfo().State.LastSeq)
		})
	}
}
