package broker_test

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

// awaitConsumers waits until every node lists and counts exactly these clients of a queue's only group.
func awaitConsumers(t *testing.T, three []*node, queue string, want ...api.ConsumerClient) {
	t.Helper()
	for _, n := range three {
		wait.For(t, fmt.Sprintf("the consumers are %+v", want), func() bool {
			activity := call(n, &api.ListQueues, &api.ListQueuesRequest{Prefix: queue, Activity: true}).Queues[0].Groups[0].Activity
			var got []api.ConsumerClient
			for _, c := range call(n, &api.ListConsumers, &api.ListConsumersRequest{Queue: queue}).Consumers {
				got = append(got, c.Clients...)
			}
			return assert.ObjectsAreEqual(want, got) && activity.Consumers == len(want) && !activity.Incomplete
		})
	}
}

func TestEveryNodeListsConsumersWithTheirAddresses(t *testing.T) {
	t.Parallel()
	three := startThree(t, func(c *configs.Config) { c.AMQP.Listen = "127.0.0.1:0" })
	call(three[0], &api.SetTopic, &api.SetTopicRequest{Topic: "orders"})
	call(three[0], &api.SetQueue, &api.SetQueueRequest{Queue: "work", QueueSpec: api.QueueSpec{AckWait: operation.Duration(time.Hour)}})
	call(three[0], &api.Bind, &api.Binding{Topic: "orders", Queue: "work"})
	awaitIntake(t, three, "work")

	// follow checks a consumer while it is idle, while it is busy, and after it has left.
	follow := func(want api.ConsumerClient, received, leave func()) {
		awaitConsumers(t, three, "work", want)
		call(three[0], &api.Publish, publication("orders", "a"))
		received()
		want.Unacknowledged = 1
		awaitConsumers(t, three, "work", want)
		leave()
		awaitConsumers(t, three, "work")
	}

	socket, err := net.Dial("tcp", three[1].app.HTTPAddr().String())
	require.NoError(t, err)
	defer socket.Close()
	_, err = fmt.Fprint(socket, "GET /v1/mq/queues/work/subscription?prefetch=1 HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n")
	require.NoError(t, err)
	follow(api.ConsumerClient{Protocol: "http", Address: socket.LocalAddr().String(), Node: "n2"}, func() {}, func() { _ = socket.Close() })

	// At least one of the two is not on the leader. Fetch unsubscribes after its batch.
	for i, node := range []string{"n1", "n2"} {
		nc := three[i].connect(nats.CustomInboxPrefix("_INBOX." + node))
		js, err := jetstream.NewWithDomain(nc, "mq", patientAPI)
		require.NoError(t, err)
		consumer, err := js.Consumer(t.Context(), "orders", "work")
		require.NoError(t, err)
		batch, err := consumer.Fetch(1, jetstream.FetchMaxWait(time.Hour), jetstream.FetchHeartbeat(10*time.Minute))
		require.NoError(t, err)

		follow(api.ConsumerClient{Protocol: "nats", Address: nc.LocalAddr(), Node: node}, func() {
			require.NotNil(t, wait.Receive(t, "a message", batch.Messages()))
			wait.For(t, "only the inbox for responses remains", func() bool { return nc.NumSubscriptions() == 1 })
		}, nc.Close)
	}

	var conn *amqp091.Connection
	wait.For(t, "the cluster accepts AMQP", func() bool {
		conn, err = amqp091.Dial("amqp://" + three[2].app.AMQPAddr().String())
		return err == nil
	})
	ch, err := conn.Channel()
	require.NoError(t, err)
	deliveries, err := ch.Consume("work", "worker", false, false, false, false, nil)
	require.NoError(t, err)

	follow(api.ConsumerClient{Protocol: "amqp", Address: conn.LocalAddr().String(), Node: "n3"},
		func() { wait.Receive(t, "a delivery", deliveries) }, func() { _ = conn.Close() })
}
