package mqtt_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

func TestExpiredMessagesTakeNoRoom(t *testing.T) {
	for _, filter := range []string{"cmd", "$share/g/cmd"} {
		virtual.Test(t, func(t *testing.T) {
			b := startBroker(t, func(cfg *configs.Config) { cfg.MQTT.BacklogMessages = 3 })
			b.connect(lasting("valve", mqtt.Options{})).subscribe(filter, 1).leave()

			sender := b.connect(mqtt.Options{})
			sender.publish("cmd", "close")
			for range 5 {
				sender.send(mqtt.Message{Topic: "cmd", QoS: 1, Properties: mqtt.Properties{{ID: mqtt.MessageExpiry, Number: 1}}})
				sender.expect(mqtt.PubAck)
				time.Sleep(2 * time.Second)
			}

			d := b.connect(lasting("valve", mqtt.Options{}))
			require.Equal(t, "close", d.receive().Payload)
			d.expectNothing(time.Second)
		})
	}
}

func TestAbandonedSessionsExpire(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		persistent := func(id string) mqtt.Options { return mqtt.Options{Version: 4, ID: id, Resume: true} }
		b := startBroker(t)
		b.connect(persistent("abandoned")).leave()
		b.connect(persistent("returning")).leave()
		b.connect(lasting("version 5", mqtt.Options{})).leave()
		time.Sleep(2 * time.Minute)

		// The setting reaches the sessions that are offline already.
		b.Stop()
		b.Config.MQTT.SessionExpiry = time.Minute
		b.Start().WaitReady()
		b.connect(persistent("connected"))
		for range 3 {
			d := b.connect(persistent("returning"))
			require.True(t, d.connAck.Present)
			d.leave()
			time.Sleep(50 * time.Second)
		}

		require.False(t, b.connect(persistent("abandoned")).connAck.Present)
		require.True(t, b.connect(persistent("connected")).connAck.Present)
		require.True(t, b.connect(lasting("version 5", mqtt.Options{})).connAck.Present)
	})
}

func TestQoS0ExpiresWhileItWaits(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		d := b.connect(oneAtATime).subscribe("t", 1)
		sender := b.connect(mqtt.Options{})
		sender.publish("t", "first")
		sender.publish("t", "second")
		for _, seconds := range []uint32{2, 10} {
			sender.send(mqtt.Message{Topic: "t", Properties: mqtt.Properties{{ID: mqtt.MessageExpiry, Number: seconds}}})
		}

		time.Sleep(3500 * time.Millisecond)
		require.Equal(t, []string{"first", "second"}, d.payloads(2))
		require.EqualValues(t, 7, d.receive().Properties.Get(mqtt.MessageExpiry).Number)
		d.expectNothing(time.Second)
	})
}

func TestSessionOutlastsAnOutage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const interval = time.Minute
		expiring := func(id string) mqtt.Options {
			return mqtt.Options{ID: id, Resume: true, Properties: mqtt.Properties{{ID: mqtt.SessionExpiry, Number: uint32(interval.Seconds())}}}
		}
		b := startBroker(t)
		for _, id := range []string{"first", "later", "abandoned"} {
			b.connect(expiring(id)).subscribe("cmd", 1).leave()
		}
		b.connect(mqtt.Options{}).publish("cmd", "close")

		b.Stop()
		time.Sleep(2 * interval)
		b.Start().WaitReady()
		require.Equal(t, "close", b.connect(expiring("first")).receive().Payload)

		time.Sleep(interval * 3 / 4)
		require.Equal(t, "close", b.connect(expiring("later")).receive().Payload)

		time.Sleep(interval / 2)
		require.False(t, b.connect(expiring("abandoned")).connAck.Present)
	})
}
