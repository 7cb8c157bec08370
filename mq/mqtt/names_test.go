package mqtt_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
)

func TestFirstLevelNamesATopic(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		edge := b.addUser("edge", "allow read,write topic", "allow read,write queue")
		stranger := b.connect(b.addUser("stranger", "allow read,write topic/spBv1"))
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "spBv1"})

		for _, name := range []string{"spBv1.0", "$aws", "猫", "50%"} {
			d := b.connect(edge)
			require.Equal(t, byte(0x87), d.publish(name+"/plant", ""), name)

			b.makeQueue(name, name, api.QueueSpec{})
			call(b, &api.SetTopic, &api.SetTopicRequest{Topic: name})
			watcher := b.connect(edge).subscribe(name+"/#", 1)
			require.Equal(t, byte(0x87), stranger.publish(name+"/plant", ""), name)
			require.Zero(t, d.publish(name+"/plant/NBIRTH", ""), name)
			require.Equal(t, name+"/plant/NBIRTH", watcher.receive().Topic)
			require.Equal(t, "plant.NBIRTH", b.take(name).Key)

			worker := b.connect(edge).subscribe("$queue/"+name, 1)
			d.send(mqtt.Message{Topic: name})
			require.Equal(t, name, worker.receive().Topic)
			call(b, &api.Publish, &api.PublishRequest{Topic: name, Messages: []api.NewMessage{{Key: "plant.NCMD"}}})
			require.Equal(t, name+"/plant/NCMD", worker.receive().Topic)
		}
	})
}

// awkwardTopics returns topics below "home" with the characters that mean something to either protocol.
func awkwardTopics(random *rand.Rand, count int) (topics []string) {
	parts := []string{
		"/", "/", ".", " ", "*", ">", "%", "%20", "%25", "20", "%2A", "%3E", "%2F", "%0A", "$", "~", "|", `\`, `"`, "a",
		"\u00a0", "\u2028", "\u3000", "\ufeff", "\ufffd", "猫", "🐈",
	}
	for _, part := range parts {
		topics = append(topics, "home/"+part)
	}

	for len(topics) < count {
		topic := []string{"home/"}
		for range random.IntN(8) {
			topic = append(topic, parts[random.IntN(len(parts))])
		}
		topics = append(topics, strings.Join(topic, ""))
	}
	return topics
}

func TestEveryTopicCrossesTheBridgeAndComesBack(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	b.makeQueue("home", "work", api.QueueSpec{})
	b.makeQueue("home", "keys", api.QueueSpec{})
	sender := b.connect(mqtt.Options{})
	worker := b.connect(mqtt.Options{}).subscribe("$queue/work", 1)

	conn, err := nats.Connect(b.Config.NATS.Listen, nats.Timeout(wait.Timeout), nats.NoEcho())
	require.NoError(t, err)
	defer conn.Close()
	sub, err := conn.SubscribeSync("home.>")
	require.NoError(t, err)
	require.NoError(t, conn.Flush())

	for i, topic := range awkwardTopics(rand.New(rand.NewPCG(1, 2)), 100) {
		require.Zero(t, sender.publish(topic, ""), topic)
		require.Equal(t, topic, worker.receive().Topic, "from MQTT")
		key := b.take("keys").Key
		copied, err := sub.NextMsg(wait.Timeout)
		require.NoError(t, err, topic)

		exact := b.connect(mqtt.Options{}).subscribe(topic, 0)
		back := &nats.Msg{Subject: copied.Subject, Data: []byte("back")}
		if i%2 == 0 {
			back.Header = copied.Header
		}
		require.NoError(t, conn.PublishMsg(back))
		require.Equal(t, topic, worker.receive().Topic, "from NATS")
		require.Equal(t, mqtt.Message{Topic: topic, Payload: "back"}, exact.receive())
		require.Equal(t, key, b.take("keys").Key)
		exact.leave()

		call(b, &api.Publish, &api.PublishRequest{Topic: "home", Messages: []api.NewMessage{{Key: key}}})
		require.Equal(t, topic, worker.receive().Topic, "from the API")
		b.take("keys")
	}
}

func TestLongTopicCrossesAQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.makeQueue("home", "work", api.QueueSpec{})
		b.makeQueue("home", "keys", api.QueueSpec{})
		sender := b.connect(mqtt.Options{})
		worker := b.connect(mqtt.Options{}).subscribe("$queue/work", 1)

		for _, topic := range []string{"home/" + strings.Repeat(" ", 4087) + "/set", "home" + strings.Repeat("/a rather long level", 199)} {
			require.Zero(t, sender.publish(topic, ""))
			require.Equal(t, topic, worker.receive().Topic)
		}
		require.Equal(t, "~.set", b.take("keys").Key)
	})
}

func TestControlCharactersReachNoSubscriber(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	b.makeQueue("home", "work", api.QueueSpec{})
	watcher := b.connect(mqtt.Options{}).subscribe("home/#", 1)
	worker := b.connect(mqtt.Options{}).subscribe("$queue/work", 0)

	want := mqtt.Message{Topic: "home/a%01/b", Properties: mqtt.Properties{{ID: mqtt.UserProperty, Name: "trace", Value: "a%09b"}}}
	require.NoError(t, b.nats().PublishMsg(&nats.Msg{Subject: "home.a\x01.b", Header: nats.Header{"trace": {"a\tb"}}}))
	require.Equal(t, want, watcher.receive())
	require.Equal(t, want, worker.receive())
}

// A publisher that was disconnected for a message would send it again for ever.
func TestPublisherMaySendControlCharacters(t *testing.T) {
	t.Parallel()
	const text, escaped = "a\r\n\t\x01\u0085\uffffb", "a%0D%0A%09%01%C2%85%EF%BF%BFb"
	messageWith := func(text string) mqtt.Message {
		return mqtt.Message{Topic: "home/" + text, Properties: mqtt.Properties{
			{ID: mqtt.ContentType, Value: text},
			{ID: mqtt.ResponseTopic, Value: text},
			{ID: mqtt.UserProperty, Name: text, Value: text},
			{ID: mqtt.UserProperty, Name: "error", Value: "one\r\nNats-Rollup: all"},
		}}
	}
	want := messageWith(escaped)
	want.Properties[3].Value = "one%0D%0ANats-Rollup: all"

	b := startBroker(t, withNATS(t))
	overNATS, err := b.nats().SubscribeSync("home.>")
	require.NoError(t, err)
	watcher := b.connect(mqtt.Options{}).subscribe("home/"+text, 1)
	expect := func(d *device) {
		t.Helper()
		got := d.receive()
		require.Equal(t, want.Topic, got.Topic)
		require.Equal(t, want.Properties, got.Properties)
	}

	sent := messageWith(text)
	sender := b.connect(mqtt.Options{Will: new(sent)})
	sender.send(sent) // past the log
	expect(watcher)

	// The queue comes after this copy, which it would otherwise store.
	copied, err := overNATS.NextMsg(time.Minute)
	require.NoError(t, err)
	require.Equal(t, "one  Nats-Rollup: all", copied.Header.Get("error"))

	b.makeQueue("home", "work", api.QueueSpec{})
	worker := b.connect(mqtt.Options{}).subscribe("$queue/work", 0)
	sent.QoS = 1
	sender.send(sent)
	require.Zero(t, sender.expect(mqtt.PubAck).Code)
	expect(watcher)
	expect(worker)

	sender.Close()
	expect(watcher)
}
