package mqtt_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/mqttlink"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

// oneAtATime is a client that takes one unacknowledged message.
var oneAtATime = mqtt.Options{Properties: mqtt.Properties{{ID: mqtt.ReceiveMaximum, Number: 1}}}

func TestUpdatesFollowTheRetainedMessagesAndArriveOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		sender := b.connect(mqtt.Options{})
		for i := range 7 {
			sender.retain(fmt.Sprint("door/", i), fmt.Sprint("old ", i))
		}

		d := b.connect(oneAtATime).subscribe("door/+", 1)
		sender.retain("door/3", "new 3")
		sender.send(mqtt.Message{Topic: "door/4", Payload: "new 4", Retain: true})
		sender.send(mqtt.Message{Topic: "door/5", Payload: "new 5"})
		sender.publish("door/6", "new 6")

		got := d.payloads(9)
		require.ElementsMatch(t, []string{"old 0", "old 1", "old 2", "old 5", "old 6", "new 3", "new 4", "new 5", "new 6"}, got)
		require.Less(t, slices.Index(got, "old 5"), slices.Index(got, "new 5"))
		require.Less(t, slices.Index(got, "old 6"), slices.Index(got, "new 6"))
		d.expectNothing(time.Second)
	})
}

func TestQoS0WaitsOnlyForTheBacklogOfItsTopic(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		d := b.connect(oneAtATime).subscribe("#", 1)
		sender := b.connect(mqtt.Options{})
		for _, topic := range []string{"job", "job", "job", "status"} {
			sender.publish(topic, topic)
		}
		unacknowledged := d.expect(mqtt.Publish)

		sender.send(mqtt.Message{Topic: "control", Payload: "stop"})
		sender.send(mqtt.Message{Topic: "status", Payload: "newest"})
		require.Equal(t, "stop", d.receive().Payload)
		d.expectNothing(time.Second)

		require.NoError(t, d.Ack(mqtt.PubAck, unacknowledged.ID, 0))
		require.Equal(t, []string{"job", "job", "status", "newest"}, d.payloads(4))
	})
}

func TestQoS2PacketIDIsReusedAfterAReboot(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		d := b.connect(mqtt.Options{}).subscribe("meter", 1)
		for _, payload := range []string{"first", "first", "second", "second"} {
			meter := b.connect(lasting("meter", mqtt.Options{}))
			meter.send(mqtt.Message{Topic: "meter", Payload: payload, QoS: 2})
			meter.expect(mqtt.PubRec)
			require.NoError(t, meter.Close())
		}

		require.Equal(t, []string{"first", "second"}, d.payloads(2))
		d.expectNothing(time.Second)
	})
}

func TestNATSClientCannotPassOnAStamp(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	d := b.connect(mqtt.Options{}).subscribe("t", 0)

	fromOtherCluster := mqttlink.Stamp{Source: 1, After: 1 << 40}
	header := nats.Header{mqttlink.StampHeader: {fromOtherCluster.Header()}}
	require.NoError(t, b.nats().PublishMsg(&nats.Msg{Subject: "t", Header: header, Data: []byte("at once")}))
	require.Equal(t, "at once", d.receive().Payload)
}

func TestResumedSessionGetsTheRestOfItsRetainedMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		sender := b.connect(mqtt.Options{})
		for i := range 5 {
			sender.retain(fmt.Sprint("door/", i), "old")
		}
		d := b.connect(lasting("panel", oneAtATime)).subscribe("door/+", 1)
		d.expect(mqtt.Publish)
		d.leave()

		sender.send(mqtt.Message{Topic: "door/4", Payload: "new", Retain: true})
		sender.send(mqtt.Message{Topic: "door/5", Payload: "superseded", Retain: true})
		sender.publish("door/5", "new")
		d = b.connect(lasting("panel", oneAtATime))
		require.ElementsMatch(t, []string{"old", "old", "old", "old", "new", "new"}, d.payloads(6))
		d.expectNothing(time.Second)
	})
}
