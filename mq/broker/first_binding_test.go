package broker_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/testkit/wait"
)

func TestOnlyJetStreamPublishesNeedTheFirstBinding(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "orders"})

	// Both kinds share the batches of one connection.
	const plain = 50
	nc := n.connect()
	replies, err := nc.SubscribeSync(nc.NewInbox())
	require.NoError(t, err)
	for range plain {
		require.NoError(t, nc.Publish("orders.plain", nil))
		require.NoError(t, nc.PublishRequest("orders.awaited", replies.Subject, nil))
	}

	for range plain {
		reply, err := replies.NextMsg(wait.Timeout)
		require.NoError(t, err)
		require.Contains(t, string(reply.Data), "has never had a binding")
	}
	wait.For(t, "the plain messages are counted as unrouted", func() bool {
		unrouted := call(n, &api.GetTopic, &api.GetTopicRequest{Topic: "orders"}).Unrouted
		return unrouted != nil && unrouted.Messages == plain
	})
}

func TestJetStreamConsumerIsAFirstBinding(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "orders"})
	js := n.queues()
	_, err := js.Publish(t.Context(), "orders.early", nil)
	require.ErrorContains(t, err, "has never had a binding")

	_, err = js.CreateConsumer(t.Context(), "orders", jetstream.ConsumerConfig{Durable: "work"})
	require.NoError(t, err)
	_, err = js.Publish(t.Context(), "orders.late", nil)
	require.NoError(t, err)
}

func TestCloudEventWithASubscriberNeedsNoBinding(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.MQTT.Listen = freeAddr(t) })
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "orders"})
	events, err := cloudevents.OfJSON([]byte(`{"specversion":"1.0","id":"1","source":"/shop","type":"made"}`), false)
	require.NoError(t, err)
	requireRejected := func(why string, messages ...client.NewMessage) {
		_, err := n.client.MQ().Publish(t.Context(), "orders", messages...)
		require.Equal(t, errs.NoBinding, errs.CodeOf(err), "%s: %v", why, err)
	}
	requireRejected("nobody subscribes", events...)

	nc := n.connect()
	subscriber, err := nc.SubscribeSync("orders.made")
	require.NoError(t, err)
	require.NoError(t, nc.Flush())
	requireRejected("subscribers get only events", events[0], client.NewMessageOf("made", nil))

	call(n, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: events})
	_, err = subscriber.NextMsg(wait.Timeout)
	require.NoError(t, err)
}
