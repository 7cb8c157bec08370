package amqp_test

import (
	"encoding/json"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
)

func TestUpdateKeepsTheDeclaration(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		declare := func() {
			declareQueue(t, ch, "a.q", amqp091.Table{"x-max-length": 5, "x-message-ttl": 0})
			require.NoError(t, ch.ExchangeDeclare("a.x", "direct", true, false, true, false, amqp091.Table{"alternate-exchange": "missing"}))
		}
		declare()

		queue := call(b, &api.GetQueue, &api.GetQueueRequest{Queue: "a.q"})
		require.JSONEq(t, `{"x-max-length": 5, "x-message-ttl": 0}`, string(queue.AMQP.Arguments))
		require.Equal(t, "drop-head", queue.AMQP.Overflow)
		queue.Description = "edited"
		newQueue := call(b, &api.SetQueue, &api.SetQueueRequest{Queue: "a.q", QueueSpec: queue.QueueSpec, IfRevision: &queue.Revision})
		queue.Changed = newQueue.Changed
		require.Equal(t, queue, newQueue)

		topic := call(b, &api.GetTopic, &api.GetTopicRequest{Topic: "a.x"})
		require.Equal(t, &api.Exchange{Type: "direct", Durable: true, Internal: true, Arguments: new(json.RawMessage(`{"alternate-exchange":"missing"}`))}, topic.Exchange)
		topic.Description = "edited"
		newTopic := call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "a.x", TopicSpec: topic.TopicSpec, IfRevision: &topic.Revision})
		topic.Changed = newTopic.Changed
		require.Equal(t, topic, newTopic)

		declare()
	})
}

func TestListedBindingsCanBeDeleted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		declareQueue(t, ch, "q", nil)
		require.NoError(t, ch.QueueBind("q", "\xff..", "amq.direct", false, nil))
		require.NoError(t, ch.QueueBind("q", "", "amq.headers", false, amqp091.Table{"n": 1}))
		require.NoError(t, ch.QueueBind("q", "", "amq.headers", false, amqp091.Table{"n": "1"}))
		require.NoError(t, ch.ExchangeBind("amq.fanout", "#", "amq.topic", false, nil))

		all := call(b, &api.ListBindings, &api.ListBindingsRequest{}).Bindings
		require.Len(t, all, 4)
		require.JSONEq(t, `{"n": 1}`, string(all[1].AMQP.Arguments))
		require.Equal(t, "amq.fanout", all[3].Destination)
		for i, binding := range all {
			require.NoError(t, b.admin().MQ().Unbind(t.Context(), binding))
			require.Equal(t, all[i+1:], call(b, &api.ListBindings, &api.ListBindingsRequest{}).Bindings)
		}
	})
}

func TestOtherClientsPublishPeekAndListConsumers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.channel()
		declareQueue(t, ch, "a.q", amqp091.Table{"x-max-priority": 100})
		message := amqp091.Publishing{Body: []byte("low"), AppId: "shop", Headers: amqp091.Table{"n": 1}}
		require.NoError(t, ch.Publish("", "a.q", false, false, message))
		require.NoError(t, ch.QueueBind("a.q", "any * key", "amq.direct", false, nil))
		peeked := call(b, &api.Peek, &api.PeekRequest{Queue: "a.q"}).Messages
		require.JSONEq(t, `{"app_id": "shop", "headers": {"n": 1}}`, string(peeked[0].Properties))

		_, err := b.admin().Transact(t.Context(),
			client.PublishStep("amq.direct", api.NewMessage{Key: "any * key", Priority: 50, Content: api.ContentOf([]byte("middle"))}),
			client.NewStep(&api.Enqueue, &api.EnqueueRequest{
				Queue: "a.q", Messages: []api.NewMessage{{Priority: 60, Content: api.ContentOf([]byte("high"))}},
			}))
		require.NoError(t, err)

		deliveries, err := ch.Consume("a.q", "worker", false, false, false, false, nil)
		require.NoError(t, err)
		for _, want := range []string{"high", "middle", "low"} {
			require.Equal(t, want, string((<-deliveries).Body))
		}

		consumers := call(b, &api.ListConsumers, &api.ListConsumersRequest{Queue: "a.q"}).Consumers
		require.Len(t, consumers, 1)
		require.Equal(t, "worker", consumers[0].Name)
		require.Equal(t, 1, consumers[0].AMQP)
		require.Equal(t, 3, consumers[0].Unacknowledged)
		require.Equal(t, []string{b.ID()}, consumers[0].Nodes)
	})
}
