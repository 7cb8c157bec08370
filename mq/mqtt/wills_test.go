package mqtt_test

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

// withStatus is a device without a client ID, whose will is the retained status "offline".
func withStatus(topic string) mqtt.Options {
	return mqtt.Options{Will: &mqtt.Message{Topic: topic, Payload: "offline", Retain: true}}
}

func (b *broker) retainedAt(topic string) string {
	b.t.Helper()
	return b.connect(mqtt.Options{}).subscribe(topic, 0).receive().Payload
}

func TestWillsOfADeadNodeReplaceOnlyOlderMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, brokers := startCluster(t)
		survivor, victim := brokers[0], brokers[1]
		for _, topic := range []string{"back", "gone", "edited", "cleared"} {
			victim.connect(withStatus(topic)).retain(topic, "online")
		}
		survivor.connect(mqtt.Options{}).retain("edited", "in maintenance")
		time.Sleep(time.Second)
		survivor.connect(mqtt.Options{}).retain("cleared", "")
		time.Sleep(time.Second)

		victim.Kill()
		survivor.connect(withStatus("back")).retain("back", "online again")
		watcher := survivor.connect(mqtt.Options{}).subscribe("back", 0)
		require.Equal(t, "online again", watcher.receive().Payload)
		watcher.expectNothing(40 * time.Second)

		require.Equal(t, "online again", survivor.retainedAt("back"))
		require.Equal(t, "offline", survivor.retainedAt("gone"))
		require.Equal(t, "offline", survivor.retainedAt("edited"))
		require.Equal(t, "offline", survivor.retainedAt("cleared"))
	})
}

func TestWillThatAPartitionHasDelayed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, brokers := startCluster(t)
		old := brokers[1].connect(withStatus("status"))
		c.Isolate(brokers[1].Node)
		require.NoError(t, old.Close())

		time.Sleep(time.Second)
		brokers[0].connect(withStatus("status")).retain("status", "online")
		c.Heal()
		time.Sleep(40 * time.Second)
		require.Equal(t, "online", brokers[0].retainedAt("status"))
	})
}

func TestLateWillsOfOneNode(t *testing.T) {
	losses := map[string]func(*broker, mqtt.Options){
		"keep-alive": func(b *broker, o mqtt.Options) {
			o.KeepAlive = 10
			b.connect(o).retain(o.Will.Topic, "online")
		},
		"delay": func(b *broker, o mqtt.Options) {
			o.Will.Properties = mqtt.Properties{{ID: mqtt.WillDelay, Number: 10}}
			require.NoError(b.t, b.connect(lasting(o.Will.Topic, o)).Close())
		},
		"crash": func(b *broker, o mqtt.Options) {
			b.connect(o).retain(o.Will.Topic, "online")
			b.Kill()
			b.Start().WaitReady()
		},
	}
	for name, lose := range losses {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				b := startBroker(t)
				lose(b, withStatus("gone"))
				lose(b, withStatus("back"))
				lose(b, withStatus("cleared"))
				time.Sleep(time.Millisecond)
				b.connect(withStatus("cleared")).retain("cleared", "")
				b.connect(withStatus("back")).retain("back", "online again")

				time.Sleep(time.Minute)
				require.Equal(t, "online again", b.retainedAt("back"))
				require.Equal(t, "offline", b.retainedAt("gone"))
				b.connect(mqtt.Options{}).subscribe("cleared", 0).expectNothing(time.Second)
			})
		})
	}
}

func TestDevicesShareTheTopicOfTheirWills(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		devices := []*device{b.connect(withStatus("fleet")), b.connect(withStatus("fleet"))}
		watcher := b.connect(mqtt.Options{}).subscribe("fleet", 0)
		b.connect(mqtt.Options{}).retain("fleet", "complete")

		for _, d := range devices {
			require.NoError(t, d.Close())
		}
		require.Equal(t, []string{"complete", "offline", "offline"}, watcher.payloads(3))
	})
}

func TestSocketOutlastsItsDevice(t *testing.T) {
	for name, end := range map[string]func(*broker, *device){
		"a balancer closes it": func(b *broker, old *device) { require.NoError(b.t, old.Close()) },
		"its node stops":       func(b *broker, _ *device) { b.Stop() },
		"its node dies":        func(b *broker, _ *device) { b.Kill() },
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				_, brokers := startCluster(t)
				old := brokers[1].connect(withStatus("status"))
				time.Sleep(time.Second)
				successor := brokers[0].connect(withStatus("status"))
				successor.retain("status", "online")
				time.Sleep(3 * time.Second)

				end(brokers[1], old)
				time.Sleep(40 * time.Second)
				require.Equal(t, "online", brokers[0].retainedAt("status"))

				require.NoError(t, successor.Close())
				time.Sleep(time.Second)
				require.Equal(t, "offline", brokers[0].retainedAt("status"))
			})
		})
	}
}

func TestStatusOutlastsTheSuccessor(t *testing.T) {
	options := withStatus("status")
	options.ID = "successor"
	for name, next := range map[string]func(*broker){
		"it stays away":        func(*broker) {},
		"it starts clean":      func(b *broker) { b.connect(options) },
		"a backend repeats it": func(b *broker) { b.connect(mqtt.Options{}).retain("status", "asleep") },
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				b := startBroker(t)
				old := b.connect(withStatus("status"))
				time.Sleep(time.Second)
				successor := b.connect(options)
				successor.retain("status", "asleep")
				successor.leave()
				next(b)
				time.Sleep(3 * time.Second)

				require.NoError(t, old.Close())
				time.Sleep(time.Second)
				require.Equal(t, "asleep", b.retainedAt("status"))
			})
		})
	}
}

func TestDeviceThatIsHeardHasNoSuccessor(t *testing.T) {
	for name, end := range map[string]func(*broker, *device){
		"it closes":  func(b *broker, d *device) { require.NoError(b.t, d.Close()) },
		"a takeover": func(b *broker, _ *device) { b.connect(mqtt.Options{ID: "first"}) },
		"a crash": func(b *broker, _ *device) {
			b.Kill()
			b.Start().WaitReady()
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				b := startBroker(t)
				options := withStatus("fleet")
				options.ID = "first"
				first := b.connect(options)
				visitor := b.connect(withStatus("fleet"))
				visitor.retain("fleet", "complete")
				visitor.leave()
				time.Sleep(2 * time.Second)
				first.send(mqtt.Message{Topic: "reading"})
				time.Sleep(time.Second)

				end(b, first)
				time.Sleep(time.Minute)
				require.Equal(t, "offline", b.retainedAt("fleet"))
			})
		})
	}
}

func TestWillAfterATCPReset(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	socket := b.socket().(*net.TCPConn)
	_, _, err := mqtt.Open(socket, withStatus("lamp"))
	require.NoError(t, err)
	b.connect(mqtt.Options{}).retain("lamp", "on")
	watcher := b.connect(mqtt.Options{}).subscribe("lamp", 0)

	require.NoError(t, socket.SetLinger(0))
	require.NoError(t, socket.Close())
	require.Equal(t, []string{"on", "offline"}, watcher.payloads(2))
}
