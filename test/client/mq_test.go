package client_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// startServer starts a whole server, and returns its client.
func startServer(t *testing.T, cfg client.Config) *client.Client {
	cfg.Endpoints, cfg.Timeout = []string{nodes.Local(t).Config.Native.Listen}, wait.Timeout
	return nodes.Connect(t, cfg)
}

// startQueue starts a server whose topic "orders" routes the keys "order.*" to the queue "work".
func startQueue(t *testing.T, topic client.TopicSpec, cfg client.Config) *client.Client {
	c := startServer(t, cfg)
	mq := c.MQ()
	require.NoError(t, second(mq.CreateTopic(t.Context(), "orders", topic)))
	require.NoError(t, second(mq.CreateQueue(t.Context(), "work", client.QueueSpec{})))
	require.NoError(t, second(mq.Bind(t.Context(), client.Binding{Topic: "orders", Queue: "work", Key: "order.*"})))
	return c
}

// runUntilCleanup runs a consumer or worker until the test ends.
func runUntilCleanup[T any](t *testing.T, run func(context.Context, T) error, options T) {
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, run(t.Context(), options)) })
	t.Cleanup(running.Wait)
}

func TestSlowHandlerReturnsPrefetchedMessages(t *testing.T) {
	for name, test := range map[string]struct {
		topic          client.TopicSpec
		returned, kept string
	}{
		"plain":   {client.TopicSpec{}, "12345", "0"},
		"ordered": {client.TopicSpec{OrderBy: "key"}, "135", "024"},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				mq, handled := startQueue(t, test.topic, client.Config{}).MQ(), make(chan byte, 100)
				runUntilCleanup(t, mq.Subscribe, client.Subscription{Queue: "work", Prefetch: 100, Handle: func(_ context.Context, m *client.Message) error {
					if m.Bytes()[0] == '0' {
						time.Sleep(8 * time.Second)
					}
					handled <- m.Bytes()[0]
					return nil
				}})
				time.Sleep(time.Second)

				var messages []client.NewMessage
				for i := range 6 {
					messages = append(messages, client.NewMessageOf(fmt.Sprint("order.", i%2), fmt.Append(nil, i)))
				}
				require.NoError(t, second(mq.Publish(t.Context(), "orders", messages...)))
				time.Sleep(3 * time.Second)

				taken, err := mq.Take(t.Context(), client.TakeMessages{Queue: "work", Max: 100})
				require.NoError(t, err)
				var returned, kept []byte
				for _, m := range taken {
					returned = append(returned, m.Bytes()...)
					require.EqualValues(t, 1, m.Attempt)
					require.NoError(t, mq.Ack(t.Context(), "work", m))
				}
				require.Equal(t, test.returned, string(returned))

				time.Sleep(6 * time.Second)
				for len(handled) > 0 {
					kept = append(kept, <-handled)
				}
				require.Equal(t, test.kept, string(kept))
			})
		})
	}
}

func TestUnroutedMessagesAreLogged(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var log strings.Builder
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		c, ctx := startQueue(t, client.TopicSpec{}, client.Config{Logger: logger}), t.Context()

		for _, key := range []string{"order.new", "first", "repeated"} {
			require.NoError(t, second(c.MQ().Publish(ctx, "orders", client.NewMessageOf("order.new", nil), client.NewMessageOf(key, nil))))
		}
		time.Sleep(time.Minute)
		require.NoError(t, second(c.Transact(ctx, client.PublishStep("orders", client.NewMessageOf("later", nil)))))

		require.NoError(t, c.Close())
		require.Regexp(t, `^.* topic=orders key=first\n.* topic=orders key=later\n$`, log.String())
	})
}
