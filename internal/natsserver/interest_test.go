package natsserver

import (
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// storeWithBacklog has an interest stream ORDERS. Its two messages wait only for the consumer billing, to which the
// first was delivered twice.
func storeWithBacklog(t *testing.T) string {
	store := t.TempDir()
	srv := start(t, newServer(t, server.Options{StoreDir: store}))
	js := jetStreamOf(t, srv)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Retention: jetstream.InterestPolicy})
	require.NoError(t, err)
	billing, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "billing"})
	require.NoError(t, err)
	shipping, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "shipping"})
	require.NoError(t, err)

	next := func(consumer jetstream.Consumer) jetstream.Msg {
		msg, err := consumer.Next()
		require.NoError(t, err)
		return msg
	}
	publish := func() {
		_, err := js.Publish(t.Context(), "ORDERS", nil)
		require.NoError(t, err)
		require.NoError(t, next(shipping).DoubleAck(t.Context()))
	}
	publish()
	require.NoError(t, next(billing).Nak())
	next(billing)
	publish()

	stop(srv)
	return store
}

func TestBacklogOutlivesTheMetadataOfItsConsumer(t *testing.T) {
	t.Parallel()
	original := storeWithBacklog(t)

	startWithout := func(t *testing.T, files ...func(metaFiles) string) (string, *server.Server, jetstream.Stream) {
		store, dir := copyStore(t, original)
		for _, path := range files {
			require.NoError(t, os.Remove(path(consumerMeta(dir, "billing"))))
		}
		require.Empty(t, repairOrders(t, store))

		srv := start(t, newServer(t, server.Options{StoreDir: store}))
		stream, err := jetStreamOf(t, srv).Stream(t.Context(), "ORDERS")
		require.NoError(t, err)
		return store, srv, stream
	}

	t.Run("it resumes when it is created again", func(t *testing.T) {
		store, _, stream := startWithout(t, metaFiles.path)
		require.True(t, HasPlaceholder(store, "ORDERS"))

		billing, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "billing"})
		require.NoError(t, err)
		require.NoError(t, stream.DeleteConsumer(t.Context(), PlaceholderConsumer))

		info, err := billing.Info(t.Context())
		require.NoError(t, err)
		require.Equal(t, 1, info.NumAckPending)
		require.EqualValues(t, 1, info.NumPending)
	})

	t.Run("a deleted placeholder does not return", func(t *testing.T) {
		store, srv, stream := startWithout(t, metaFiles.path, metaFiles.sumPath)
		require.EqualValues(t, 2, stream.CachedInfo().State.Msgs)
		require.NoError(t, stream.DeleteConsumer(t.Context(), PlaceholderConsumer))
		stop(srv)

		repairOrders(t, store)
		require.False(t, HasPlaceholder(store, "ORDERS"))
	})

	t.Run("a placeholder that would expire prevents the start", func(t *testing.T) {
		store, dir := copyStore(t, original)
		limits := server.StreamConsumerLimits{InactiveThreshold: time.Minute}
		require.NoError(t, streamMeta(dir).update(map[string]any{"consumer_limits": limits}))
		require.NoError(t, os.Remove(consumerMeta(dir, "billing").path()))

		_, err := Repair(store, "ORDERS", func(string, []byte) error { return nil })
		require.ErrorIs(t, err, ErrConsumerAtRisk)
		require.ErrorContains(t, err, "otherwise delete the consumer's directory")

		require.NoError(t, streamMeta(dir).update(map[string]any{"num_replicas": 3}))
		_, err = Repair(store, "ORDERS", func(string, []byte) error { return nil })
		require.ErrorContains(t, err, "otherwise replace this node")
	})

	t.Run("an empty directory is no consumer", func(t *testing.T) {
		store, _, _ := startWithout(t, metaFiles.path, metaFiles.sumPath, metaFiles.statePath)
		require.False(t, HasPlaceholder(store, "ORDERS"))
	})
}

func TestRepairRejectsTheConsumerStatesThatTheServerSkips(t *testing.T) {
	t.Parallel()
	original := storeWithBacklog(t)
	intact := readFile(t, consumerMeta(StreamDir(original, "ORDERS"), "billing").statePath())

	states := [][]byte{[]byte("garbage")}
	for size := range len(intact) + 1 {
		zeroedTail := make([]byte, len(intact))
		copy(zeroedTail, intact[:size])
		states = append(states, intact[:size], zeroedTail)
	}

	for _, state := range states {
		store, dir := copyStore(t, original)
		path := consumerMeta(dir, "billing").statePath()
		require.NoError(t, os.WriteFile(path, state, 0o600))
		_, repairErr := Repair(store, "ORDERS", func(string, []byte) error { return nil })

		srv := start(t, newServer(t, server.Options{StoreDir: store}))
		_, loadErr := jetStreamOf(t, srv).Consumer(t.Context(), "ORDERS", "billing")
		stop(srv)

		if loadErr == nil {
			require.NoError(t, repairErr, "state %x", state)
		} else {
			require.ErrorIs(t, repairErr, ErrConsumerAtRisk, "state %x", state)
			require.ErrorContains(t, repairErr, path)
		}
	}
}
