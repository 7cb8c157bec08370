package mqtt_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

func TestMemberPassesOnWhatItCannotTake(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: "secret"})
		login := b.addUser("limited", "allow admin system/mq/*")
		login.Properties = mqtt.Properties{{ID: mqtt.MaximumPacketSize, Number: 200}}
		limited := b.connect(login).subscribe("$share/g/+/jobs", 1)
		b.connect(lasting("trusted", mqtt.Options{})).subscribe("$share/g/+/jobs", 1).leave()

		large := strings.Repeat("x", 300)
		sender := b.connect(mqtt.Options{})
		sender.publish("secret/jobs", "forbidden")
		sender.publish("public/jobs", large)
		time.Sleep(time.Second)
		sender.publish("public/jobs", "permitted")

		require.Equal(t, "permitted", limited.receive().Payload, "it does not wait behind the others")
		limited.expectNothing(time.Second)
		require.Equal(t, []string{"forbidden", large}, b.connect(lasting("trusted", mqtt.Options{})).payloads(2))
	})
}

func TestMessageFromNATSIsPassedOnThroughTheLog(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	b.connect(lasting("large", mqtt.Options{})).subscribe("$share/g/jobs", 1).leave()
	small := b.connect(mqtt.Options{Properties: mqtt.Properties{{ID: mqtt.MaximumPacketSize, Number: 200}}}).subscribe("$share/g/jobs", 1)

	large := strings.Repeat("x", 300)
	conn := b.nats()
	require.NoError(t, conn.Publish("jobs", []byte(large)))
	require.NoError(t, conn.Publish("jobs", []byte("short")))
	require.Equal(t, "short", small.receive().Payload)
	require.Equal(t, large, b.connect(lasting("large", mqtt.Options{})).receive().Payload)
}

func TestDeclinedMessageIsOfferedAgainAfterAReconnect(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.connect(lasting("absent", mqtt.Options{})).subscribe("$share/g/jobs", 1).leave()
		small := mqtt.Options{Properties: mqtt.Properties{{ID: mqtt.MaximumPacketSize, Number: 200}}}
		d := b.connect(lasting("worker", small)).subscribe("$share/g/jobs", 1)

		large := strings.Repeat("x", 300)
		b.connect(mqtt.Options{}).publish("jobs", large)
		d.expectNothing(time.Second)
		d.leave()
		require.Equal(t, large, b.connect(lasting("worker", mqtt.Options{})).receive().Payload)
	})
}
