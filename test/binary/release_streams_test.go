package binary_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// streamAPIs returns clients of JetStream itself and of the domain mq, by the name of the stream to keep there.
func streamAPIs(t *testing.T, n *process.Nekoq) map[string]jetstream.JetStream {
	nc := connectNATS(t, n, n.NATS)
	plain, err := jetstream.New(nc)
	require.NoError(t, err)
	domain, err := jetstream.NewWithDomain(nc, "mq")
	require.NoError(t, err)
	return map[string]jetstream.JetStream{"plain": plain, "domain": domain}
}

// fillStreams stores streams with two messages, and consumers that have acknowledged the first.
func fillStreams(t *testing.T, n *process.Nekoq) {
	ctx := wait.Context(t)
	for name, js := range streamAPIs(t, n) {
		stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, MaxAge: 24 * time.Hour})
		require.NoError(t, err)
		consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "reader", MaxAckPending: 7})
		require.NoError(t, err)

		for _, text := range []string{"first", "second"} {
			_, err := js.Publish(ctx, name+".new", []byte(text))
			require.NoError(t, err)
		}
		requireNextMessage(ctx, t, consumer, "first")
	}
}

// useStreams requires the configurations and positions of fillStreams.
func useStreams(t *testing.T, n *process.Nekoq) {
	for name, js := range streamAPIs(t, n) {
		var stream jetstream.Stream
		var consumer jetstream.Consumer
		wait.NoError(t, "the stream "+name+" is available", func() (err error) {
			if stream, err = js.Stream(t.Context(), name); err == nil {
				consumer, err = stream.Consumer(t.Context(), "reader")
			}
			return err
		})

		require.Equal(t, 24*time.Hour, stream.CachedInfo().Config.MaxAge)
		require.Equal(t, 7, consumer.CachedInfo().Config.MaxAckPending)
		requireNextMessage(wait.Context(t), t, consumer, "second")
	}
}

func requireNextMessage(ctx context.Context, t *testing.T, consumer jetstream.Consumer, want string) {
	message, err := consumer.Next(jetstream.FetchMaxWait(wait.Timeout))
	require.NoError(t, err)
	require.Equal(t, want, string(message.Data()))
	require.NoError(t, message.DoubleAck(ctx))
}
