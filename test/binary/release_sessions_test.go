package binary_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	mqtt "nekoq/test/mqttclient"
)

const secondsPerDay = 24 * 60 * 60

var releasedRetained = mqtt.Message{
	Topic: "plant/state", Payload: "running", QoS: 1, Retain: true,
	Properties: mqtt.Properties{{ID: mqtt.ContentType, Value: "text/plain"}, {ID: mqtt.UserProperty, Name: "line", Value: "7"}},
}

// lastingSession returns the options of an MQTT 5 session that outlasts the test.
func lastingSession(token, id string) mqtt.Options {
	expiry := mqtt.Property{ID: mqtt.SessionExpiry, Number: secondsPerDay}
	return mqtt.Options{Version: 5, ID: id, Resume: true, Password: token, Properties: mqtt.Properties{expiry}}
}

// fillSessions stores MQTT's replicated state: backlogs of a session and of a shared subscription, a retained
// message, an unfinished publish of QoS 2, and a delayed will.
func fillSessions(t *testing.T, n *process.Nekoq, token string) {
	worker := connectDevice(t, n, lastingSession(token, "worker"))
	worker.subscribe(1, "$share/crew/tasks")
	worker.disconnect()

	sensor := connectDevice(t, n, lastingSession(token, "sensor"))
	sensor.publish(releasedRetained, mqtt.Message{Topic: "tasks", Payload: "shared", QoS: 1})

	display := connectDevice(t, n, lastingSession(token, "display"))
	display.subscribe(2, "readings/#")
	sensor.publish(mqtt.Message{Topic: "readings/1", Payload: "sent", QoS: 1})
	display.expect(mqtt.Publish)
	display.disconnect()

	sensor.publish(mqtt.Message{Topic: "readings/2", Payload: "queued", QoS: 1})
	sensor.hold(heldID, mqtt.Message{Topic: "readings/3", Payload: "once"})
	sensor.disconnect()

	lost := lastingSession(token, "lost")
	lost.Will = &mqtt.Message{Topic: "plant/gone", Payload: "will", QoS: 1, Properties: mqtt.Properties{{ID: mqtt.WillDelay, Number: secondsPerDay}}}
	require.NoError(t, connectDevice(t, n, lost).Close())
}

// useSessions requires everything that fillSessions has stored.
func useSessions(t *testing.T, n *process.Nekoq, token string) {
	sensor := connectDevice(t, n, lastingSession(token, "sensor"))
	require.True(t, sensor.isResumed)
	sensor.hold(heldID, mqtt.Message{Topic: "readings/3", Payload: "once", Dup: true})
	require.NoError(t, sensor.Ack(mqtt.PubRel, heldID, 0))
	sensor.expect(mqtt.PubComp)
	sensor.publish(mqtt.Message{Topic: "readings/4", Payload: "new", QoS: 1})

	display := connectDevice(t, n, lastingSession(token, "display"))
	display.requireNext("readings/1=sent qos=1", "readings/2=queued qos=1", "readings/3=once qos=2", "readings/4=new qos=1")
	connectDevice(t, n, lastingSession(token, "worker")).requireNext("tasks=shared qos=1")

	display.subscribe(1, "plant/#")
	require.Equal(t, releasedRetained, display.expect(mqtt.Publish).Message)

	// A clean start ends the session, which publishes its will.
	connectDevice(t, n, mqtt.Options{ID: "lost", Password: token})
	display.requireNext("plant/gone=will qos=1")
}
