package natsserver

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

func TestLinksKeepExpiredMessages(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]jetstream.StreamConfig{
		"plain":      {},
		"compressed": {Compression: jetstream.S2Compression},
		"work queue": {Retention: jetstream.WorkQueuePolicy},
		"markers":    {AllowMsgTTL: true, SubjectDeleteMarkerTTL: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const messages = 10
			ctx, store, kept := t.Context(), t.TempDir(), t.TempDir()
			js := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: store})))
			config.Name, config.MaxBytes = "ORDERS", 100_000 // for small files
			stream, err := js.CreateStream(ctx, config)
			require.NoError(t, err)
			_, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing"})
			require.NoError(t, err)
			for range messages {
				_, err := js.Publish(ctx, "ORDERS", make([]byte, 7000))
				require.NoError(t, err)
			}
			for _, file := range StreamFiles(StreamDir(store, "ORDERS")) {
				link := kept + file[len(store):]
				require.NoError(t, os.MkdirAll(filepath.Dir(link), 0o700))
				wait.NoError(t, "a link, while the server may replace the file", func() error { return os.Link(file, link) })
			}

			before := time.Now()
			config.MaxAge = 100 * time.Millisecond
			_, err = js.UpdateStream(ctx, config)
			require.NoError(t, err)
			wait.For(t, "the messages expire", func() bool {
				info, err := stream.Info(ctx)
				return err == nil && info.State.FirstSeq > messages
			})

			found, err := CutBack(StreamDir(kept, "ORDERS"), before)
			require.NoError(t, err)
			require.True(t, found)
			require.Empty(t, repairOrders(t, kept))
			consumer, err := jetStreamOf(t, start(t, newServer(t, server.Options{StoreDir: kept}))).Consumer(ctx, "ORDERS", "billing")
			require.NoError(t, err)
			require.EqualValues(t, messages, consumer.CachedInfo().NumPending)
		})
	}
}
