package mqtt_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
)

var requestProperties = mqtt.Properties{
	{ID: mqtt.ContentType, Value: "text/plain"},
	{ID: mqtt.CorrelationData, Value: "\x00\xff"},
	{ID: mqtt.UserProperty, Name: "a b", Value: "two words"},
	{ID: mqtt.UserProperty, Name: "Nats-Rollup", Value: "all"},
	{ID: mqtt.UserProperty, Name: "zone", Value: "north"},
}

func TestPublishReachesQueues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.makeQueue("orders", "work", api.QueueSpec{})
		d := b.connect(mqtt.Options{})
		for qos := range byte(3) {
			d.send(mqtt.Message{Topic: "orders/eu/new", Payload: string('0' + rune(qos)), QoS: qos, Properties: requestProperties})
		}

		for _, payload := range []string{"0", "1", "2"} {
			m := b.take("work")
			require.Equal(t, []string{"eu.new", payload}, []string{m.Key, string(m.Bytes())})
			require.Equal(t, api.Headers{
				{Name: "Content-Type", Value: "text/plain"},
				{Name: "Mqtt-Correlation-Data", Value: "AP8="},
				{Name: "a%20b", Value: "two words"},
				{Name: "zone", Value: "north"},
				{Name: "Nmqtt-Pub", Value: payload},
			}, m.Headers[:5])
		}
	})
}

func TestFullQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.makeQueue("orders", "work", api.QueueSpec{MaxMessages: 1})
		watcher := b.connect(mqtt.Options{}).subscribe("orders", 1)
		current, old := b.connect(mqtt.Options{}), b.connect(mqtt.Options{Version: 4, KeepAlive: 60})
		require.Zero(t, current.publish("orders", "a"))
		require.Equal(t, byte(0x97), current.publish("orders", "refused"))

		// MQTT 3.1.1 waits, in order, while its pings and the other clients go on.
		old.send(mqtt.Message{Topic: "orders", Payload: "b", QoS: 1})
		old.send(mqtt.Message{Topic: "elsewhere", QoS: 1})
		for range 3 {
			old.expectNothing(50 * time.Second)
			require.NoError(t, old.Send(mqtt.PingReq<<4, ""))
			old.expect(mqtt.PingResp)
		}
		require.Zero(t, current.publish("elsewhere", ""))

		require.Equal(t, "a", b.takeText("work"))
		require.Equal(t, []uint16{1, 2}, []uint16{old.expect(mqtt.PubAck).ID, old.expect(mqtt.PubAck).ID})
		require.Equal(t, "b", b.takeText("work"))
		require.Equal(t, []string{"a", "b"}, watcher.payloads(2))
	})
}

func TestMessageThatItsTopicRejects(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "small", TopicSpec: api.TopicSpec{MaxMessageBytes: 64}})
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "closed", TopicSpec: api.TopicSpec{Producers: []string{"others"}}})
		watcher := b.connect(mqtt.Options{}).subscribe("#", 1)

		large := strings.Repeat("x", 100)
		for _, topic := range []string{"small", "closed"} {
			require.Equal(t, byte(0x83), b.connect(mqtt.Options{}).publish(topic, large))

			// MQTT 3.1.1 has no reason codes. The client repeats what is unacknowledged, so nobody may get that.
			old := b.connect(mqtt.Options{Version: 4})
			old.send(mqtt.Message{Topic: "other", Payload: "before", QoS: 1})
			old.send(mqtt.Message{Topic: topic, Payload: large, QoS: 1})
			_ = old.Publish(3, mqtt.Message{Topic: "other", Payload: "after", QoS: 1}) // the connection may have ended
			old.expect(mqtt.PubAck)
			_, err := old.Next()
			require.ErrorIs(t, err, io.EOF)
			require.Equal(t, "before", watcher.receive().Payload)
			watcher.expectNothing(time.Second)
		}
	})
}

func TestConsumeAQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, brokers := startCluster(t)
		b := brokers[0]
		b.makeQueue("orders", "work", api.QueueSpec{})
		sender, d := b.connect(mqtt.Options{}), brokers[1].connect(mqtt.Options{ID: "worker"})
		require.Equal(t, byte(0x8f), d.trySubscribe("$queue/missing", 1))
		require.Equal(t, byte(1), d.trySubscribe("$queue/work", 2))

		sender.send(mqtt.Message{Topic: "orders/new one", Payload: "done", QoS: 1, Properties: requestProperties})
		require.Equal(t, mqtt.Message{Topic: "orders/new one", Payload: "done", QoS: 1, Properties: requestProperties}, d.receive())
		call(b, &api.Enqueue, &api.EnqueueRequest{Queue: "work", Messages: []api.NewMessage{{Content: api.ContentOf([]byte("bad"))}}})
		bad := d.expect(mqtt.Publish)
		require.Equal(t, "$queue/work", bad.Topic)
		require.NoError(t, d.Ack(mqtt.PubAck, bad.ID, 0x80))

		// A message stays with a connected client, however long that takes.
		sender.send(mqtt.Message{Topic: "orders", Payload: "slow", QoS: 1})
		d.expect(mqtt.Publish)
		consumer := call(b, &api.ListConsumers, &api.ListConsumersRequest{Queue: "work"}).Consumers[0]
		require.Equal(t, []string{"worker", "mqtt"}, []string{consumer.Name, consumer.Clients[0].Protocol})
		other := brokers[2].connect(mqtt.Options{}).subscribe("$queue/work", 0)
		other.expectNothing(5 * time.Minute)
		require.NoError(t, d.Close())
		require.Equal(t, "slow", other.receive().Payload)

		wait.For(t, "all are settled", func() bool { return b.group("work").Acked == 2 })
		require.EqualValues(t, 1, b.group("work").Dead)
	})
}

func TestMessageThatKillsItsClientDiesAlone(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.makeQueue("orders", "work", api.QueueSpec{MaxDeliveries: 2})
		sender := b.connect(mqtt.Options{})
		for _, payload := range []string{"poison", "b", "c"} {
			sender.publish("orders", payload)
		}

		for _, held := range []int{3, 3, 1} {
			d := b.connect(mqtt.Options{ID: "worker"}).subscribe("$queue/work", 1)
			for range held {
				d.expect(mqtt.Publish)
			}
			d.expectNothing(time.Second)
			require.NoError(t, d.Close())
			time.Sleep(time.Second)
		}

		d := b.connect(mqtt.Options{ID: "worker"}).subscribe("$queue/work", 1)
		require.Equal(t, []string{"b", "c"}, d.payloads(2))
		require.EqualValues(t, 1, b.group("work").Dead)
	})
}

func TestQueueSharesCreditWithTheBacklog(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.makeQueue("orders", "work", api.QueueSpec{})
		narrow := lasting("worker", mqtt.Options{Properties: mqtt.Properties{{ID: mqtt.ReceiveMaximum, Number: 1}}})
		d, sender := b.connect(narrow).subscribe("$queue/work", 1).subscribe("news", 1), b.connect(mqtt.Options{})
		sender.publish("news", "news")
		sender.publish("orders", "order")
		first := d.expect(mqtt.Publish)
		d.expectNothing(time.Minute)
		require.NoError(t, d.Ack(mqtt.PubAck, first.ID, 0))
		require.Equal(t, "order", d.receive().Payload)
		d.leave()

		sender.publish("orders", "while away")
		require.Equal(t, "while away", b.connect(narrow).receive().Payload)
	})
}
