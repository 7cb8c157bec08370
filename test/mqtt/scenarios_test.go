package mqtt_test

import (
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"

	mqtt "nekoq/test/mqttclient"
)

var (
	topics = []string{
		"a", "a/b", "a/b/c", "a/", "a//c", "/a", "/", "A/b", "a.b", "a/b.c/d", "a/.", "./a", "a/é☃", "a/b*", "a/>b", "a/$b", "$own/b", "a/%20",
		"a/ ", "living room/lamp", "a/*", "a/>", "a/>/b", "$NRG/a", "_GR_/a",
	}
	filters = append([]string{"#", "+", "+/+", "/+", "a/#", "a/+", "a/+/c", "+/b/#", "a/+/#", "$own/#"}, topics...)
)

func liveMessages(b *broker) {
	for _, filter := range filters {
		d := b.subscriber(filter, 0)
		b.connect().disconnect() // nothing internal reaches a wildcard

		for _, topic := range topics {
			d.publish(message(topic, "x", 0))
		}
		b.note(filter, d.receiveAll())
		d.disconnect()
	}
}

func retainedMessages(b *broker) {
	writer := b.connect()
	for _, topic := range topics {
		writer.publish(retained(topic, "old"))
		writer.publish(retained(topic, "new"))
	}
	writer.publish(retained("A/b", ""))
	writer.publish(retained("$own/b", "")) // Mosquitto would match these two with a leading wildcard
	writer.publish(retained("$NRG/a", ""))

	for i, filter := range filters {
		d := b.subscriber(filter, byte(i%2))
		b.note(filter, sorted(d.receiveAll()))
		d.disconnect()
	}

	for _, topic := range topics {
		writer.publish(retained(topic, ""))
	}
}

// own returns a topic or client ID that the run with the other version does not use.
func (b *broker) own(name string) string { return fmt.Sprint("v", b.version, "/", name) }

// commonScenarios run with MQTT 3.1.1 and with MQTT 5.
var commonScenarios = map[string]scenario{
	"client IDs and sessions": func(b *broker) {
		writer := b.connect()
		for i, id := range []string{"host.bridge", "host_bridge", "host%2Ebridge", "a b", "a*", "a>", "a/b", "é", "00:1a", strings.Repeat(".", 200)} {
			id, topic := b.own(id), b.own(fmt.Sprint("session/", i))
			d := b.resume(id)
			b.note(id, describe(d.connAck), d.subscribe(topic, 1))
			d.disconnect()

			writer.publish(message(topic, "while away", 1))
			d = b.resume(id)
			b.note(describe(d.connAck), d.receive())
		}
		b.note(describe(b.resume("").connAck))
	},
	"clean start discards the session": func(b *broker) {
		name := b.own("clean")
		d := b.resume(name)
		d.subscribe(name, 1)
		d.disconnect()
		b.connect().publish(message(name, "while away", 1))

		d = b.open(mqtt.Options{ID: name})
		d.publish(message(name, "later", 1))
		b.note(describe(d.connAck), d.receiveAll())
		d.disconnect()
		b.note(describe(b.resume(name).connAck))
	},
	"QoS": func(b *broker) {
		writer := b.connect()
		for i, topic := range topics {
			d := b.subscriber(b.own("qos/"+topic), byte(i%3))
			for qos := range byte(3) {
				b.note(writer.publish(message(b.own("qos/"+topic), "x", qos)), d.receive())
			}
		}
	},
	"retained message of QoS 0": func(b *broker) {
		topic := b.own("lamp")
		d := b.subscriber(topic, 1)
		for _, payload := range []string{"on", ""} {
			d.publish(mqtt.Message{Topic: topic, Payload: payload, Retain: true})
			b.note(d.receive(), b.subscriber(topic, 1).receiveAll())
		}
	},
	"repeated subscription": func(b *broker) {
		topic := b.own("again")
		d := b.connect()
		d.publish(retained(topic, "kept"))
		for _, qos := range []byte{2, 0, 1} {
			b.note(d.subscribe(topic, qos), d.receive())
			b.note(d.publish(message(topic, "live", 2)), d.receiveAll())
		}

		b.note(d.unsubscribe(topic), d.unsubscribe(topic))
		b.note(d.publish(message(topic, "unheard", 1)), d.receiveAll())
	},
	"overlapping subscriptions": func(b *broker) {
		d := b.open(mqtt.Options{Version: v311}) // MQTT 5 is among the differences
		b.note(describe(d.response(d.Subscribe(1, nil, 1, b.own("overlap/#"), b.own("overlap/+"), b.own("overlap/a")))))
		for qos := range byte(2) {
			d.publish(message(b.own("overlap/a"), "x", qos))
			b.note(d.receiveAll())
		}
	},
	"unacknowledged messages come first, with their IDs": func(b *broker) {
		name := b.own("resend")
		writer, d := b.connect(), b.resume(name)
		d.subscribe(name, 1)
		writer.publish(message(name, "acknowledged", 1))
		writer.publish(message(name, "unacknowledged", 1))
		d.receive()
		first := d.next()
		d.disconnect()

		writer.publish(message(name, "while away", 1))
		d = b.resume(name)
		writer.publish(message(name, "new", 1))
		second := d.next()
		b.note(first.ID == second.ID, d.acknowledge(second), d.receiveAll())
	},
	"incoming QoS 2 survives a reconnect": func(b *broker) {
		name := b.own("incoming")
		reader, d := b.subscriber(name, 2), b.resume(name)
		m := message(name, "once", 2)
		b.note(describe(d.response(d.Publish(7, m))))
		d.drop()

		d, m.Dup = b.resume(name), true
		b.note(describe(d.response(d.Publish(7, m))), describe(d.response(d.Ack(mqtt.PubRel, 7, 0))))
		b.note(describe(d.response(d.Publish(7, message(name, "same ID", 2)))), describe(d.response(d.Ack(mqtt.PubRel, 7, 0))))
		b.note(reader.receiveAll())
	},
	"PUBREL is repeated after a lost PUBCOMP": func(b *broker) {
		name := b.own("released")
		reader, d := b.subscriber(name, 2), b.resume(name)
		b.note(d.publish(message(name, "once", 2)))
		d.drop()

		again := b.resume(name)
		b.note(describe(again.response(again.Ack(mqtt.PubRel, d.lastID, 0))), reader.receiveAll())
	},
	"outgoing QoS 2 survives a reconnect": func(b *broker) {
		name := b.own("outgoing")
		d := b.resume(name)
		d.subscribe(name, 2)
		b.connect().publish(message(name, "once", 2))
		b.note(describe(d.next()))
		d.drop()

		d = b.resume(name)
		p := d.next()
		b.note(describe(p), describe(d.response(d.Ack(mqtt.PubRec, p.ID, 0))))
		d.drop()

		d = b.resume(name)
		release := d.next()
		require.NoError(b.t, d.Ack(mqtt.PubComp, p.ID, 0))
		b.note(describe(release), release.ID == p.ID, d.receiveAll())
	},
	"wills": func(b *broker) {
		watcher := b.subscriber(b.own("status/+"), 1)
		withWill := func(name string, keepAlive uint16) *device {
			return b.open(mqtt.Options{ID: b.own(name), KeepAlive: keepAlive, Will: new(retained(b.own("status/"+name), "gone"))})
		}

		withWill("polite", 0).disconnect()
		withWill("lost *", 0).drop()
		b.note(watcher.receive())
		withWill("silent", 1)
		b.note(watcher.receive())
		b.note(sorted(b.subscriber(b.own("status/+"), 1).receiveAll()))
	},
	"takeover publishes the will": func(b *broker) {
		name := b.own("takeover")
		watcher := b.subscriber(name, 1)
		b.open(mqtt.Options{ID: name, Will: new(message(name, "offline", 1))})
		b.open(mqtt.Options{ID: name}).publish(message(name, "online", 1))
		b.note(watcher.receiveAll())
	},
	"shared subscription": func(b *broker) {
		topic := b.own("jobs")
		writer := b.connect()
		first, second, other := b.subscriber("$share/a/"+topic, 1), b.subscriber("$share/a/"+topic, 1), b.subscriber("$share/b/"+topic, 1)

		for i := range 4 {
			writer.publish(message(topic, fmt.Sprint(i), 1))
			b.note(other.receive())
		}
		b.note(sorted(receiveTogether(4, first, second)))

		b.note(first.unsubscribe("$share/a/" + topic))
		for qos := range byte(2) {
			writer.publish(message(topic, "for the last member", qos))
			b.note(second.receive())
		}
	},
	"protocol errors": func(b *broker) {
		for _, filter := range []string{"", "a#", "a/#/b", "a+", "+a/b", "a\x00", "\xff"} {
			b.note(filter, isFatal(b.connect().subscribe(filter, 0)))
		}
		for _, topic := range []string{"", "a/+", "a/#", "a\x00"} {
			b.note(topic, isFatal(b.connect().publish(message(topic, "", 1))))
		}
	},
}

// isFatal hides the reason code, for which the standard often leaves a choice.
func isFatal(response string) bool {
	return response == "closed" || strings.HasPrefix(response, "DISCONNECT")
}

// receiveTogether waits until the devices have received a number of messages, however those are divided.
func receiveTogether(count int, devices ...*device) (messages []string) {
	for len(messages) < count { // their sockets have a deadline
		for _, d := range devices {
			messages = append(messages, d.receiveAll()...)
		}
	}
	return messages
}
