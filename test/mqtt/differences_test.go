package mqtt_test

import (
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"

	mqtt "nekoq/test/mqttclient"
)

// differences are where NekoQ departs from Mosquitto 2.0.11 on purpose. The clients use MQTT 5.
var differences = map[string]struct {
	scenario         scenario
	mosquitto, nekoQ string
}{
	"MQTT 3.1": {
		func(b *broker) {
			d := &device{Client: mqtt.New(b.dial(), v311), t: b.t}
			b.note(describe(d.response(d.Send(mqtt.Connect<<4, mqtt.Text("MQIsdp")+"\x03\x02\x00\x00"+mqtt.Text("old")))))
		},
		"CONNACK 0x00", "CONNACK 0x01",
	},
	"statistics": {
		func(b *broker) { b.note(b.connect().subscribe("$SYS/broker/uptime", 0)) },
		"SUBACK 0x00", "SUBACK 0x8f",
	},
	"publish to $SYS": {
		func(b *broker) { b.note(b.connect().publish(message("$SYS/mine", "", 1))) },
		"PUBACK 0x87", "PUBACK 0x00",
	},
	"publish to $share": {
		func(b *broker) { b.note(b.connect().publish(message("$share/g/mine", "", 1))) },
		"PUBACK 0x87", "PUBACK 0x90",
	},
	"$queue names a queue": {
		func(b *broker) { b.note(b.connect().subscribe("$queue/missing", 1)) },
		"SUBACK 0x01", "SUBACK 0x8f",
	},
	"long topic": {
		func(b *broker) {
			topic := strings.Repeat("x", 4097)
			b.note(b.connect().subscribe(topic, 1), b.connect().publish(message(topic, "", 1)))
		},
		"SUBACK 0x01 PUBACK 0x00", "SUBACK 0x8f DISCONNECT 0x90",
	},
	"control characters": {
		func(b *broker) {
			fatal := []bool{isFatal(b.connect().subscribe("a\n", 0))}
			for _, topic := range []string{"a\t", "a\x7f", "a\u0085", "a\ufdd0", "a\U0001ffff"} {
				fatal = append(fatal, isFatal(b.connect().publish(message(topic, "", 1))))
			}
			b.note(fatal)
		},
		"[true true true true true true]", "[false false false false false false]",
	},
	"no subscribers": {
		func(b *broker) {
			d := b.connect()
			b.note(describe(d.response(d.Publish(1, message("unheard", "", 1)))))
		},
		"PUBACK 0x10", "PUBACK 0x00",
	},
	"reason for a takeover": {
		func(b *broker) {
			old := b.resume("replaced")
			b.resume("replaced")
			b.note(describe(old.next()))
		},
		"closed", "DISCONNECT 0x8e",
	},
	"reason for a malformed CONNECT": {
		func(b *broker) { b.note(describe(b.open(mqtt.Options{ID: "a\x00"}).connAck)) },
		"closed", "CONNACK 0x81",
	},
	"undefined payload format": {
		func(b *broker) { b.note(b.connect().publish(message("format", "", 1, number(mqtt.PayloadFormat, 2)))) },
		"PUBACK 0x00", "DISCONNECT 0x82",
	},
	"overlapping subscriptions": {
		func(b *broker) {
			d := b.connect()
			d.subscribe("overlap/#", 0, number(mqtt.SubscriptionID, 1))
			d.subscribe("overlap/+", 1, number(mqtt.SubscriptionID, 2))
			d.publish(message("overlap/a", "x", 1))
			b.note(sorted(d.receiveAll()))
		},
		"[overlap/a=x qos=0 subscription=1 overlap/a=x qos=1 subscription=2]", "[overlap/a=x qos=1 subscription=1 subscription=2]",
	},
	"QoS of a shared subscription": {
		func(b *broker) { b.note(b.connect().subscribe("$share/g/exact", 2)) },
		"SUBACK 0x02", "SUBACK 0x01",
	},
	"absent member of a shared subscription": {
		func(b *broker) {
			absent := b.resume("absent")
			absent.subscribe("$share/g/absent", 1)
			absent.disconnect()

			d := b.subscriber("$share/g/absent", 1)
			for _, payload := range []string{"first", "first", "second", "second"} {
				d.publish(message("absent", payload, 1))
			}
			b.note(d.next().Payload, d.next().Payload)
		},
		"first second", "first first",
	},
	"repeated SUBSCRIBE replaces No Local": {
		func(b *broker) {
			d := b.subscriber("replaced", noLocal|1)
			d.subscribe("replaced", 1)
			d.publish(message("replaced", "own", 1))
			b.note(d.receiveAll())
		},
		"[]", "[replaced=own qos=1]",
	},
	"delayed will of a session that ends with its connection": {
		func(b *broker) {
			watcher := b.subscriber("will/due", 1)
			b.open(withDelayedWill("will/due", hour, 0)).drop()
			b.pass(1)
			b.note(watcher.receiveAll())
		},
		"[]", "[will/due=gone qos=1]",
	},
	"clean start publishes a delayed will": {
		func(b *broker) {
			watcher := b.subscriber("will/cleaned", 1)
			b.open(withDelayedWill("will/cleaned", hour, hour)).drop()
			b.open(mqtt.Options{ID: "will/cleaned"})
			b.note(watcher.receiveAll())
		},
		"[]", "[will/cleaned=gone qos=1]",
	},
	"takeover of a session that continues publishes the will": {
		func(b *broker) {
			watcher := b.subscriber("will/continued", 1)
			b.open(withDelayedWill("will/continued", 0, hour))
			b.resume("will/continued")
			b.note(watcher.receiveAll())
		},
		"[]", "[will/continued=gone qos=1]",
	},
	"retained message for a shared subscription": {
		func(b *broker) {
			b.connect().publish(retained("shared/kept", "x"))
			b.note(b.subscriber("$share/g/shared/kept", 1).receiveAll())
		},
		"[shared/kept=x qos=1 retained]", "[]",
	},
	"packet of one byte too many": {
		func(b *broker) {
			const limit, overhead = 100, len("\x30\x00\x00\x05limit\x00")
			d := b.connect(number(mqtt.MaximumPacketSize, limit))
			d.subscribe("limit", 0)
			d.publish(message("limit", strings.Repeat("x", limit-overhead), 0))
			d.publish(message("limit", strings.Repeat("x", limit-overhead+1), 0))
			b.note(len(d.receiveAll()))
		},
		"2", "1",
	},
	"many retained messages": {
		func(b *broker) {
			const count = 1100
			writer := b.open(mqtt.Options{Version: v311})
			for i := range uint16(count) {
				require.NoError(b.t, writer.Publish(i+1, retained(fmt.Sprint("many/", i), "x")))
			}
			for range count {
				writer.next()
			}

			d := b.subscriber("many/+", 1)
			for range 1020 {
				d.receive()
			}
			b.pass(1)
			b.note(1020 + len(d.receiveAll()))
		},
		"1020", "1100",
	},
}
