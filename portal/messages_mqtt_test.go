package portal_test

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/portal/portaltest"
	"nekoq/services/testkit/loopback"
	"nekoq/test/mqttclient"
)

// subscribeMQTT connects an MQTT 3.1.1 client with a persistent session, and subscribes it at QoS 1.
func subscribeMQTT(t *testing.T, address, id, filter string) *mqttclient.Client {
	conn, err := net.Dial("tcp", address)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })

	c, ack, err := mqttclient.Open(conn, mqttclient.Options{Version: 4, ID: id, Resume: true})
	require.NoError(t, err)
	require.Zero(t, ack.Code)

	require.NoError(t, c.Subscribe(1, nil, 1, filter))
	_, err = c.Next()
	require.NoError(t, err)
	return c
}

// An operator follows a notice to the session that drops messages, and removes what clients have left.
func TestMQTT(t *testing.T) {
	t.Parallel()
	const backlog, display = 10, "<b>display</b> & #1"
	address := loopback.Addr(t)
	server := portaltest.StartNode(t, func(c *configs.Config) {
		c.NATS.Listen, c.MQTT.Listen, c.MQTT.BacklogMessages = loopback.Addr(t), address, backlog
	})
	subscribeMQTT(t, address, display, "rooms/#")
	sensor := subscribeMQTT(t, address, "sensor", "commands/+")

	page := server.Open("/portal/messages/mqtt")
	confirm := func(action, verb string) {
		page.Click("Select all")
		page.Click(action)
		page.Click(verb)
	}
	page.WaitText("2 sessions (2 connected)")
	page.Fill("Client ID, user or address", "DISPLAY")
	page.Click("Search")
	page.WaitGone("sensor")
	page.Click("Select all")
	page.Click("Disconnect …")
	page.Click("Disconnect")
	page.WaitText("2 sessions (1 connected)")

	for range backlog + 2 {
		require.NoError(t, sensor.Publish(2, mqttclient.Message{Topic: "rooms/hall", Payload: "<i>warm</i>", QoS: 1, Retain: true}))
		_, err := sensor.Next()
		require.NoError(t, err)
	}
	page.Go("/portal/messages/mqtt?state=dropping")
	page.WaitText("Full backlogs have dropped 2 messages.")
	page.WaitText(display)
	page.WaitGone("sensor")
	page.CheckAccess()
	page.Picture("messages-mqtt")
	confirm("Delete …", "Delete")
	page.WaitText("No session has dropped messages.")

	page.Click("Subscriptions")
	page.WaitText("commands/+")
	confirm("Delete …", "Delete")
	page.WaitText("No subscriptions.")

	page.Click("Retained messages")
	page.Fill("Topic filter", "+/attic")
	page.Click("Search")
	page.WaitText("No matching retained messages.")
	page.Fill("Topic filter", "+/hall")
	page.Click("Search")
	page.WaitText("<i>warm</i>")
	confirm("Delete …", "Delete")
	page.WaitText("1 session (0 connected) · 0 subscriptions · 0 retained messages")

	// The response of a node without the listener, whose import cannot read a stream.
	page.Eval(`window.fetch = ((send) => async (path, options) => {
		if (path === '/v1/mq/mqtt') return Response.json({import: {done: false, problem: 'stream $MQTT_msgs has no leader'}, backlog: {}});
		if (path !== '/v1/mq/mqtt/import/skip') return send(path, options);
		window.skipped = options.body;
		return Response.json({});
	})(fetch)`)
	page.WaitText("Set mq.mqtt.listen")
	page.Click("Skip a stream …")
	page.Click("Skip stream")
	page.WaitFor(`window.skipped === '{"stream":"$MQTT_msgs"}'`)
}
