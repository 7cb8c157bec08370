package broker_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/testkit/wait"
)

func TestRetainedMessagesRightAfterARestart(t *testing.T) {
	t.Parallel()
	const count = 1500
	addr, dir := freeAddr(t), t.TempDir()
	settings := func(cfg *configs.Config) { cfg.MQTT.Listen, cfg.Node.DataDir = addr, dir }
	n := startNode(t, server.Deps{}, settings)

	writer := connectDevice(t, addr)
	for i := range count + 1 {
		writer.send(0x31, mqttText(fmt.Sprint("settings/", i))+"on")
	}
	writer.retain(fmt.Sprint("settings/", count), "") // the stream ends with a deleted message
	require.NoError(t, n.client.Close())
	require.NoError(t, n.app.Stop(context.Background()))

	startNode(t, server.Deps{}, settings)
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
	var addrs []string
	nodes := startThree(t, func(cfg *configs.Config) {
		cfg.MQTT.Listen = freeAddr(t)
		addrs = append(addrs, cfg.MQTT.Listen)
	})
	writer, reader := connectDeviceAs(t, addrs[0], "writer"), connectDeviceAs(t, addrs[1], "reader")
	js, err := jetstream.New(nodes[2].connect(), patientAPI)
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
