package broker_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/server"
)

func TestMQTTSessionsMoveIntoACluster(t *testing.T) {
	t.Parallel()
	c := startLegacy(t, 1, server.Deps{})
	first := c.Nodes[0]
	meter, _ := dialDevice(t, first.Config.MQTT.Listen, keepSession, "meter")
	meter.retain("interval", "60")

	// A device that connects at once does not replace the streams that are being moved.
	second := c.Add().Config.MQTT.Listen
	connectDevice(t, second).retain("status", "online")
	meter, response := dialDevice(t, second, keepSession, "meter")
	require.Equal(t, "\x01\x00", response, "the session is present")
	meter.subscribe("interval", 0)
	require.Equal(t, []string{"interval=60 qos=0 retained=1"}, meter.messagesSoFar())
}
