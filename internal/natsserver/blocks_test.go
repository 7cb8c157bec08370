package natsserver

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// copyStore returns a copy of the stream ORDERS. Its index is older than its messages, as after a crash.
func copyStore(t *testing.T, from string) (store, dir string) {
	store = t.TempDir()
	dir = StreamDir(store, "ORDERS")
	require.NoError(t, os.CopyFS(dir, os.DirFS(StreamDir(from, "ORDERS"))))
	require.NoError(t, os.Chtimes(filepath.Join(dir, "msgs", "index.db"), time.Time{}, time.Unix(1, 0)))
	return store, dir
}

func salvage(t *testing.T, dir string) (kept map[string][]byte) {
	kept = map[string][]byte{}
	require.NoError(t, Salvage(dir, func(file string, content []byte) error {
		kept[file] = content
		return nil
	}))
	return kept
}

func TestSalvageLosesOnlyDamagedMessages(t *testing.T) {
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

			if kept := salvage(t, dir); len(c.left) == 5 {
				require.Empty(t, kept)
			} else {
				require.Equal(t, map[string][]byte{file: append([]byte{}, c.content...)}, kept)
			}
			require.Empty(t, salvage(t, dir))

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

	t.Run("a replica is only reported", func(t *testing.T) {
		_, dir := copyStore(t, original)
		_, err := updateMeta(dir, map[string]any{"num_replicas": 3})
		require.NoError(t, err)
		path := filepath.Join(dir, "msgs", file)
		require.NoError(t, os.WriteFile(path, flip(at(2)), 0o600))

		require.Len(t, salvage(t, dir), 1)
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, flip(at(2)), content)
	})
}

func TestSalvageAcceptsAllThatTheServerWrites(t *testing.T) {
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
					switch sequence := ack.Sequence - random.Uint64N(min(ack.Sequence, 5)); random.IntN(30) {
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
				stop(srv)

				_, dir := copyStore(t, store)
				require.Empty(t, salvage(t, dir))
			}
		})
	}
}
