package broker_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/testkit/wait"
)

func TestRetainedMessagesRightAfterARestart(t *testing.T) {
	t.Parallel()
	const count = 1500
	n := startLegacy(t, 1, server.Deps{}).Nodes[0]
	addr := n.Config.MQTT.Listen

	writer := connectDevice(t, addr)
	for i := range count + 1 {
		writer.send(0x31, mqttText(fmt.Sprint("settings/", i))+"on")
	}
	writer.retain(fmt.Sprint("settings/", count), "") // the stream ends with a deleted message
	n.Stop()

	n.Start()
	var d *device
	wait.For(t, "the subscription is accepted", func() bool { // a node that cannot load the messages in time disconnects
		d = connectDevice(t, addr)
		return d.subscribe("settings/+", 0) == "\x00"
	})
	require.Len(t, d.messagesSoFar(), count)
}

// The consumer that tells a node of retained messages may have been on a node that is gone.
func TestRetainedMessagesOutliveTheirConsumer(t *testing.T) {
	t.Parallel()
	c := startLegacy(t, 3, server.Deps{})
	writer, reader := connectDeviceAs(t, c.Nodes[0].Config.MQTT.Listen, "writer"), connectDeviceAs(t, c.Nodes[1].Config.MQTT.Listen, "reader")
	third, _ := legacyNode(t, c.Nodes[2])
	js, err := jetstream.New(third.connect(), patientAPI)
	require.NoError(t, err)
	var stream jetstream.Stream
	wait.NoError(t, "the stream responds", func() (err error) {
		stream, err = js.Stream(attempt(t), "$MQTT_rmsgs")
		return err
	})

	for _, topic := range []string{"first", "second"} {
		for name := range stream.ConsumerNames(t.Context()).Name() {
			require.NoError(t, stream.DeleteConsumer(t.Context(), name))
		}
		writer.retain(topic, "on")

		require.Equal(t, "\x00", reader.subscribe(topic, 0))
		require.Equal(t, []string{topic + "=on qos=0 retained=1"}, reader.messagesSoFar())
	}
}
