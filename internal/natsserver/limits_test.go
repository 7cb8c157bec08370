package natsserver

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// limitedOrders is the stream ORDERS on a running server.
type limitedOrders struct {
	t      *testing.T
	store  string
	srv    *server.Server
	js     jetstream.JetStream
	stream jetstream.Stream
}

func startLimited(t *testing.T, store string, config jetstream.StreamConfig) *limitedOrders {
	srv := start(t, newServer(t, server.Options{StoreDir: store}))
	js := jetStreamOf(t, srv)
	config.Name = "ORDERS"
	config.Subjects = []string{"orders.*"}
	stream, err := js.CreateStream(t.Context(), config)
	require.NoError(t, err)
	return &limitedOrders{t: t, store: store, srv: srv, js: js, stream: stream}
}

func (o *limitedOrders) put(key string, size int, header nats.Header) (sequence uint64) {
	ack, err := o.js.PublishMsg(o.t.Context(), &nats.Msg{Subject: "orders." + key, Header: header, Data: make([]byte, size)})
	require.NoError(o.t, err)
	return ack.Sequence
}

// crash returns the files as a crash would leave them, repaired as those of a stream with that many replicas.
func (o *limitedOrders) crash(replicas int) (store string) {
	wait.NoError(o.t, "no file vanishes during the copy", func() error {
		store = o.t.TempDir()
		return os.CopyFS(store, os.DirFS(o.store))
	})
	stop(o.srv)
	dir := StreamDir(store, "ORDERS")
	_ = os.Chtimes(indexPath(dir), time.Time{}, time.Unix(1, 0)) // it may not exist

	_, err := updateMeta(dir, map[string]any{"num_replicas": replicas})
	require.NoError(o.t, err)
	configured := modTime(streamMeta(StreamDir(o.store, "ORDERS")).path())
	require.NoError(o.t, os.Chtimes(streamMeta(dir).path(), time.Time{}, configured))
	require.Empty(o.t, repairOrders(o.t, store))
	_, err = updateMeta(dir, map[string]any{"num_replicas": 1})
	require.NoError(o.t, err)
	return store
}

func TestOverwrittenMessagesDisplaceNoLiveOnesAfterACrash(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]jetstream.StreamConfig{
		"max_msgs":    {MaxMsgsPerSubject: 1, MaxMsgs: 50},
		"max_bytes":   {MaxMsgsPerSubject: 1, MaxBytes: 60_000},
		"history":     {MaxMsgsPerSubject: 5, MaxBytes: 60_000},
		"compressed":  {MaxMsgsPerSubject: 1, MaxBytes: 60_000, Compression: jetstream.S2Compression},
		"discard new": {MaxMsgsPerSubject: 2, MaxMsgs: 50, Discard: jetstream.DiscardNew},
	} {
		for _, replicas := range []int{1, 3} {
			t.Run(fmt.Sprint(name, " with replicas ", replicas), func(t *testing.T) {
				orders := startLimited(t, t.TempDir(), config)
				orders.put("old", 10, nil)
				stop(orders.srv)
				orders = startLimited(t, orders.store, config)

				for round := range 3 {
					var last uint64
					for i := range 100 {
						if i%20 == 0 {
							orders.put(fmt.Sprint("cold", round, "-", i), 10, nil)
						}
						last = orders.put("hot", 1000, nats.Header{"Round": {fmt.Sprint(round)}})
					}
					live := messagesOf(t, orders.stream)

					orders = startLimited(t, orders.crash(replicas), config)
					require.Equal(t, live, messagesOf(t, orders.stream))
					require.EqualValues(t, len(live), orders.stream.CachedInfo().State.Msgs)
					require.Equal(t, last, orders.stream.CachedInfo().State.LastSeq)
				}
			})
		}
	}
}

func TestRemovedMessagesDoNotCountForTheirSubjectAfterACrash(t *testing.T) {
	t.Parallel()
	config := jetstream.StreamConfig{MaxMsgsPerSubject: 2, MaxMsgs: 10, AllowRollup: true}
	for name, addAndRemove := range map[string]func(*testing.T, *limitedOrders){
		"deleted": func(t *testing.T, orders *limitedOrders) {
			for range 20 {
				require.NoError(t, orders.stream.DeleteMsg(t.Context(), orders.put("kept", 10, nil)))
			}
		},
		"purged": func(t *testing.T, orders *limitedOrders) {
			for i := range 20 {
				orders.put(fmt.Sprint(i), 10, nil)
				require.NoError(t, orders.stream.Purge(t.Context(), jetstream.WithPurgeSubject(fmt.Sprint("orders.", i))))
			}
		},
		"rolled up": func(_ *testing.T, orders *limitedOrders) {
			for range 20 {
				orders.put("sum", 10, nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}})
			}
		},
	} {
		for _, replicas := range []int{1, 3} {
			t.Run(fmt.Sprint(name, " with replicas ", replicas), func(t *testing.T) {
				orders := startLimited(t, t.TempDir(), config)
				orders.put("kept", 10, nil)
				addAndRemove(t, orders)
				orders.put("last", 10, nil)
				live := messagesOf(t, orders.stream)

				orders = startLimited(t, orders.crash(replicas), config)
				require.Equal(t, live, messagesOf(t, orders.stream))
			})
		}
	}
}

func TestRolledUpMessagesStayRemovedAfterACrash(t *testing.T) {
	t.Parallel()
	config := jetstream.StreamConfig{MaxMsgsPerSubject: 2, MaxMsgs: 10, AllowRollup: true}
	rollup := nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}
	for _, replicas := range []int{1, 3} {
		orders := startLimited(t, t.TempDir(), config)
		meta := streamMeta(StreamDir(orders.store, "ORDERS"))
		require.NoError(t, os.Chtimes(meta.path(), time.Time{}, time.Now().Add(-time.Hour)))
		kept := orders.put("kept", 10, nil)
		for i := range 20 { // as when a key expires, and then its delete marker
			orders.put(fmt.Sprint(i), 10, nil)
			require.NoError(t, orders.stream.DeleteMsg(t.Context(), orders.put(fmt.Sprint(i), 0, rollup)))
		}
		again := orders.put("0", 10, nil)

		orders = startLimited(t, orders.crash(replicas), config)
		require.Equal(t, []uint64{kept, again}, messagesOf(t, orders.stream))
	}
}

func TestOverwrittenAndThenDeletedKeysStayRemovedAfterACrash(t *testing.T) {
	t.Parallel()
	config := jetstream.StreamConfig{MaxMsgsPerSubject: 1, MaxMsgs: 10}
	for _, replicas := range []int{1, 3} {
		orders := startLimited(t, t.TempDir(), config)
		meta := streamMeta(StreamDir(orders.store, "ORDERS"))
		require.NoError(t, os.Chtimes(meta.path(), time.Time{}, time.Now().Add(-time.Hour)))
		kept := orders.put("kept", 10, nil)
		for i := range 20 {
			orders.put(fmt.Sprint(i), 10, nil)
			require.NoError(t, orders.stream.DeleteMsg(t.Context(), orders.put(fmt.Sprint(i), 10, nil)))
		}
		again := orders.put("0", 10, nil)

		orders = startLimited(t, orders.crash(replicas), config)
		require.Equal(t, []uint64{kept, again}, messagesOf(t, orders.stream))
	}
}

func TestRollupThatHadNoEffectErasesNothingAfterACrash(t *testing.T) {
	t.Parallel()
	config := jetstream.StreamConfig{MaxMsgsPerSubject: 5, MaxMsgs: 10}
	config.Sources = []*jetstream.StreamSource{{Name: "ORIGIN"}}
	orders := startLimited(t, t.TempDir(), jetstream.StreamConfig{})
	orders.put("a", 10, nil)

	origin := jetstream.StreamConfig{Name: "ORIGIN", AllowRollup: true}
	origin.SubjectTransform = &jetstream.SubjectTransformConfig{Source: "ORIGIN", Destination: "orders.a"}
	_, err := orders.js.CreateStream(t.Context(), origin)
	require.NoError(t, err)
	rollup := nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}
	_, err = orders.js.PublishMsg(t.Context(), &nats.Msg{Subject: "ORIGIN", Header: rollup})
	require.NoError(t, err)

	config.Name = "ORDERS"
	config.Subjects = []string{"orders.*"}
	_, err = orders.js.UpdateStream(t.Context(), config)
	require.NoError(t, err)
	wait.NoError(t, "the rollup arrives", func() error {
		_, err := orders.stream.GetMsg(t.Context(), 2)
		return err
	})

	config.AllowRollup = true
	config.Sources = nil
	_, err = orders.js.UpdateStream(t.Context(), config)
	require.NoError(t, err)

	orders = startLimited(t, orders.crash(1), config)
	require.Equal(t, []uint64{1, 2}, messagesOf(t, orders.stream))
}

func TestIndexDescribesOnlyTheFilesOfACleanStop(t *testing.T) {
	t.Parallel()
	config := jetstream.StreamConfig{MaxMsgsPerSubject: 1, MaxMsgs: 10}
	orders := startLimited(t, t.TempDir(), config)
	orders.put("a", 10, nil)
	stop(orders.srv)

	dir := StreamDir(orders.store, "ORDERS")
	index := readIndex(dir)
	require.True(t, index.describes(blockPaths(dir)))

	startLimited(t, orders.store, config).put("a", 10, nil)
	require.False(t, index.describes(blockPaths(dir)))
}
