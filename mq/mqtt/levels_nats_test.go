package mqtt_test

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
)

// rootsOfLevels maps names that are not plain to the first token of their subjects.
var rootsOfLevels = map[string]string{
	"spBv1.0": "spBv1//0", "a b": "a%20b", "a%20b": "a%2520b", "*": "%2A", ">": "%3E", ".": "//",
	"$aws": "$aws", "猫": "猫", "_INBOX.a": "_INBOX//a",
}

func TestTopicOfALevelStoresEachMessageOnce(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	edge := b.connect(mqtt.Options{ID: "edge"})
	conn := b.nats()
	js, err := jetstream.New(conn)
	require.NoError(t, err)

	event := api.NewMessage{Key: "event", Headers: api.Headers{
		{Name: "ce-specversion", Value: "1.0"},
		{Name: "ce-id", Value: "1"},
		{Name: "ce-source", Value: "test"},
		{Name: "ce-type", Value: "event"},
	}}
	for name, root := range rootsOfLevels {
		b.makeQueue(name, name, api.QueueSpec{})
		require.NoError(t, conn.Publish(root+".v1//0", nil))
		require.Equal(t, "v1//0", b.take(name).Key, name)

		live := make(chan *nats.Msg, 3)
		_, err := conn.ChanSubscribe(root+".>", live)
		require.NoError(t, err)
		require.NoError(t, conn.FlushTimeout(wait.Timeout))

		edge.publish(name+"/v1.0", "")
		require.Equal(t, root+".v1//0", wait.Receive(t, "the copy from MQTT", live).Subject)
		call(b, &api.Publish, &api.PublishRequest{Topic: name, Messages: []api.NewMessage{event}})
		require.Equal(t, root+".event", wait.Receive(t, "the copy of the event", live).Subject)

		// With a subscriber, this one goes through the server, behind the copies.
		ack, err := js.Publish(wait.Context(t), root+".last", nil)
		require.NoError(t, err, name)
		require.Equal(t, name, ack.Stream)
		for _, key := range []string{"v1//0", "event", "last"} {
			require.Equal(t, key, b.take(name).Key, name)
		}
	}
}

func TestTopicOfALevelOpensOnlyItsOwnSubjects(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	ann := b.addUser("ann", "allow * topic", "deny * topic/secret*")
	for name, root := range rootsOfLevels {
		require.False(t, b.natsAllows(ann, root+".x"), name)
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: name})
		require.True(t, b.natsAllows(ann, root+".x"), name)
	}

	for name, subject := range map[string]string{
		"secret.0": "secret//0.x", "\u00a0secret": "secret.x", "a\nb": "a%0Ab.x", "a/b": "a.b", "*": "$JS.API.STREAM.DELETE.other",
		"$KV": "$KV.x", "$MQ": "$MQ.ASK.x", "$SRV": "$SRV.PING", "$JS": "$JS.x",
	} {
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: name})
		require.False(t, b.natsAllows(ann, subject), name)
	}

	b.setRules("ann", "allow read,write topic/spB*")
	require.True(t, b.natsAllows(ann, "spBv1//0.x"))
	b.setRules("ann", "allow read,write topic/spB*", "deny read,write mqtt/spBv1.0/+/NCMD/#")
	require.False(t, b.natsAllows(ann, "spBv1//0.plant.NCMD"))
}
