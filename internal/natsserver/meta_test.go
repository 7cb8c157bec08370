package natsserver

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// recoverWithoutSum is SetSingleReplica as our releases with nats-server 2.15.3 had it.
func recoverWithoutSum(t *testing.T, dir string) (consumer metaFiles) {
	require.NoError(t, streamMeta(dir).update(map[string]any{"num_replicas": 1}))
	consumer = consumerMetas(dir)[0]
	_, err := updateMeta(consumer.dir, map[string]any{"num_replicas": 0})
	require.NoError(t, err)
	return consumer
}

func readFile(t *testing.T, path string) []byte {
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	return content
}

func TestConsumerWithAnOutdatedChecksum(t *testing.T) {
	t.Parallel()
	original := t.TempDir()
	pair, _ := startPair(t, original)
	stop(pair[1])
	stop(pair[0])

	for name, c := range map[string]struct {
		from, to           string
		hasOlderSum, loads bool
	}{
		"recovered":             {hasOlderSum: true, loads: true},
		"recovered and copied":  {loads: true},
		"an interrupted update": {from: `"max_waiting":512`, to: `"max_waiting":513`, hasOlderSum: true, loads: true},
		"a damaged value":       {from: `"max_waiting":512`, to: `"max_waiting":513`},
		"damaged replicas":      {from: `"num_replicas":0`, to: `"num_replicas":1`},
		"a damaged field name":  {from: "max_waiting", to: "max_wailing", hasOlderSum: true},
		"damaged syntax":        {from: ",", to: "}", hasOlderSum: true},
	} {
		t.Run(name, func(t *testing.T) {
			store, dir := copyStore(t, original)
			consumer := recoverWithoutSum(t, dir)
			text := readFile(t, consumer.path())
			require.Contains(t, string(text), c.from)
			text = bytes.Replace(text, []byte(c.from), []byte(c.to), 1)
			require.NoError(t, os.WriteFile(consumer.path(), text, 0o600))

			older := consumer.path()
			if c.hasOlderSum {
				older = consumer.sumPath()
			}
			require.NoError(t, os.Chtimes(older, time.Time{}, time.Unix(1, 0)))
			before, err := os.Stat(consumer.sumPath())
			require.NoError(t, err)

			for range 2 {
				require.Empty(t, repairOrders(t, store))
				require.Equal(t, text, readFile(t, consumer.path()))
				require.Equal(t, c.loads, bytes.Equal(consumer.sumOf(text), readFile(t, consumer.sumPath())))
			}
			after, err := os.Stat(consumer.sumPath())
			require.NoError(t, err)
			require.True(t, os.SameFile(before, after), "a full disk has no room for a new file")

			js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store})))
			if !c.loads {
				_, err := js.Consumer(t.Context(), "ORDERS", "billing")
				require.ErrorIs(t, err, jetstream.ErrConsumerNotFound)
				_, err = js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "billing"})
				require.NoError(t, err)
			}
			requireOrders(t, js)
		})
	}

	t.Run("the restore of its files needs no repair", func(t *testing.T) {
		_, dir := copyStore(t, original)
		recoverWithoutSum(t, dir)
		var snapshot bytes.Buffer
		require.NoError(t, WriteTar(&snapshot, os.DirFS(dir)))

		store := t.TempDir()
		srv := start(t, newServer(t, server.Options{StoreDir: store}))
		config := server.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}, Storage: server.FileStorage}
		writeChunk, err := Over(connect(t, srv)).BeginRestore(t.Context(), &server.JSApiStreamRestoreRequest{Config: config})
		require.NoError(t, err)
		require.NoError(t, SplitSnapshot(&snapshot, writeChunk))
		stop(srv)

		requireOrders(t, jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store}))))
	})
}

func TestConsumerOfAnInterestStreamIsNeverSkipped(t *testing.T) {
	t.Parallel()
	original := t.TempDir()
	srv := start(t, newServer(t, server.Options{StoreDir: original}))
	js := jetStreamOf(t, srv)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Retention: jetstream.InterestPolicy})
	require.NoError(t, err)
	_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "billing"})
	require.NoError(t, err)
	_, err = js.Publish(t.Context(), "ORDERS", nil)
	require.NoError(t, err)
	stop(srv)

	requireAtRisk := func(t *testing.T, store, path string) {
		_, err := Repair(store, "ORDERS", func(string, []byte) error { return nil })
		require.ErrorIs(t, err, ErrConsumerAtRisk)
		require.ErrorContains(t, err, path)
	}
	requireLoaded := func(t *testing.T, store string) {
		require.Empty(t, repairOrders(t, store))
		js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store})))
		consumer, err := js.Consumer(t.Context(), "ORDERS", "billing")
		require.NoError(t, err)
		require.EqualValues(t, 1, consumer.CachedInfo().NumPending)
	}

	intact := string(readFile(t, consumerMetas(StreamDir(original, "ORDERS"))[0].sumPath()))
	for name, sum := range map[string]string{
		"an empty checksum":               "",
		"a zeroed checksum":               string(make([]byte, len(intact))),
		"a checksum that is too long":     "longer than a checksum",
		"a checksum with a damaged start": "0000" + intact[4:],
		"a checksum with a damaged end":   intact[:len(intact)-4] + "0000",
	} {
		t.Run(name, func(t *testing.T) {
			store, dir := copyStore(t, original)
			require.NoError(t, os.WriteFile(consumerMetas(dir)[0].sumPath(), []byte(sum), 0o600))
			requireLoaded(t, store)
		})
	}

	t.Run("a missing checksum", func(t *testing.T) {
		store, dir := copyStore(t, original)
		require.NoError(t, os.Remove(consumerMetas(dir)[0].sumPath()))
		requireLoaded(t, store)
	})

	t.Run("the checksum of other content, until the metadata is saved again", func(t *testing.T) {
		store, dir := copyStore(t, original)
		consumer := consumerMetas(dir)[0]
		require.NoError(t, consumer.writeSum([]byte("other content")))
		requireAtRisk(t, store, consumer.path())

		require.NoError(t, os.Chtimes(consumer.sumPath(), time.Time{}, time.Unix(1, 0)))
		requireLoaded(t, store)
	})

	t.Run("truncated metadata", func(t *testing.T) {
		store, dir := copyStore(t, original)
		consumer := consumerMetas(dir)[0]
		require.NoError(t, os.Truncate(consumer.path(), 10))
		requireAtRisk(t, store, consumer.path())

		require.NoError(t, os.Remove(consumer.sumPath()))
		requireAtRisk(t, store, consumer.path())
	})

	t.Run("an unreadable checksum", func(t *testing.T) {
		store, dir := copyStore(t, original)
		consumer := consumerMetas(dir)[0]
		require.NoError(t, os.Remove(consumer.sumPath()))
		require.NoError(t, os.Mkdir(consumer.sumPath(), 0o700)) // permissions do not stop root
		requireAtRisk(t, store, consumer.sumPath())
	})

	t.Run("a staged update is no damage", func(t *testing.T) {
		store, dir := copyStore(t, original)
		consumer := consumerMetas(dir)[0]
		staged := bytes.Replace(readFile(t, consumer.path()), []byte("{"), []byte(`{"description":"staged",`), 1)
		require.NoError(t, os.WriteFile(consumer.path()+".new", staged, 0o600))
		require.NoError(t, consumer.writeSum(staged))
		requireLoaded(t, store)
	})
}

// The server writes meta.inf.new and its checksum, and then renames the former.
func TestRepairLeavesAStagedUpdateToTheServer(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	srv := start(t, newServer(t, server.Options{StoreDir: store}))
	createOrders(t, jetStreamOf(t, srv))
	stop(srv)

	dir := StreamDir(store, "ORDERS")
	metas := append(consumerMetas(dir), streamMeta(dir))
	for _, m := range metas {
		staged := bytes.Replace(readFile(t, m.path()), []byte("{"), []byte(`{"description":"staged",`), 1)
		require.NoError(t, os.WriteFile(m.path()+".new", staged, 0o600))
		require.NoError(t, m.writeSum(staged))
	}

	require.Empty(t, repairOrders(t, store))
	requireOrders(t, jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store}))))
	for _, m := range metas {
		require.Contains(t, string(readFile(t, m.path())), "staged")
	}
}
