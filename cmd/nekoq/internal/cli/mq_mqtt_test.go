package cli

import (
	"encoding/json"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/configs"
	mqapi "nekoq/mq/api"
	"nekoq/services/testkit/loopback"
	"nekoq/test/mqttclient"
	"nekoq/test/nodes"
)

// subscribeMQTT connects an MQTT 3.1.1 client with a persistent session, and subscribes it at QoS 1.
func subscribeMQTT(t *testing.T, address, id string, filters ...string) *mqttclient.Client {
	conn, err := net.Dial("tcp", address)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })

	c, ack, err := mqttclient.Open(conn, mqttclient.Options{Version: 4, ID: id, Resume: true})
	require.NoError(t, err)
	require.Zero(t, ack.Code)

	require.NoError(t, c.Subscribe(1, nil, 1, filters...))
	_, err = c.Next()
	require.NoError(t, err)
	return c
}

func TestMQTTCommands(t *testing.T) {
	address := loopback.Addr(t)
	n := nodes.Local(t, func(c *configs.Config) {
		c.NATS.Listen, c.MQTT.Listen = loopback.Addr(t), address
		c.HTTP.DefaultPageSize = 1 // every list has several pages
	})
	s := &terminal{t, n.Client(), n.App}
	words := func(args ...string) string {
		return strings.Join(strings.Fields(s.mq("", append([]string{"mqtt"}, args...)...)), " ")
	}

	subscribeMQTT(t, address, "display", "rooms/#", "$share/workers/jobs")
	sensor := subscribeMQTT(t, address, "sensor", "commands/+")
	require.Equal(t, "disconnected display", words("disconnect", "display"))
	for topic, payload := range map[string]string{"rooms/hall": "21", "rooms/attic": "\x1b[2J"} {
		require.NoError(t, sensor.Publish(2, mqttclient.Message{Topic: topic, Payload: payload, QoS: 1, Retain: true}))
		_, err := sensor.Next()
		require.NoError(t, err)
	}

	require.Contains(t, words("status"), "listener "+address+" sessions 2 connected 1 subscriptions 3 retained messages 2 backlog messages 2")
	require.Regexp(t, `DROPPED display offline \S+ \S+ 3\.1\.1 - local \S+ 2 2 0 sensor connected .* 1 0 0$`, words("sessions"))
	require.NotContains(t, words("sessions", "--state", "connected"), "display")
	require.NotContains(t, words("sessions", "--search", "DISP"), "sensor")
	require.Contains(t, s.run("", "mq", "mqtt", "sessions", "--state", "asleep").errOut, "dropping")

	require.Regexp(t, `DROPPED display \$share/workers/jobs 1 0 0 display rooms/# 1 - -$`, words("subscriptions", "display"))
	require.Regexp(t, `DROPPED sensor commands/\+ 1 - -$`, words("subscriptions", "--search", "comm"))

	require.Regexp(t, `CONTENT rooms/attic 1 \S+ - "\\x1b\[2J" rooms/hall 1 \S+ - 21$`, words("retained"))
	require.NotContains(t, words("retained", "+/hall"), "attic")
	var found mqapi.MQTTRetainedList
	require.NoError(t, json.Unmarshal([]byte(words("retained", "--search", "hall", "-o", "json")), &found))
	require.Len(t, found.Messages, 1)
	require.Equal(t, "21", string(found.Messages[0].Bytes()))

	require.Equal(t, "deleted rooms/hall", words("delete-retained", "rooms/hall"))
	require.Equal(t, "deleted commands/+", words("delete-subscription", "sensor", "commands/+"))
	require.Equal(t, "deleted display", words("delete-session", "display"))
	require.Contains(t, words("status"), "sessions 1 connected 0 subscriptions 0 retained messages 1 backlog messages 0")

	audit := s.run("", "audit").out
	for _, line := range []string{
		"disconnected mqtt_session display", "deleted mqtt_retained rooms/hall", "unsubscribed mqtt_session sensor (commands/+)", "deleted mqtt_session display",
	} {
		require.Contains(t, audit, line)
	}

	require.Equal(t, exit.NotFound, s.run("", "mq", "mqtt", "delete-session", "display").code)
	require.Contains(t, s.run("", "mq", "mqtt", "skip-import", "$MQTT_msgs").errOut, "nothing to skip")
}

func TestMQTTStatusNamesTheSettingOfTheListener(t *testing.T) {
	require.Contains(t, newTerminal(t).mq("", "mqtt", "status"), "mq.mqtt.listen")
}
