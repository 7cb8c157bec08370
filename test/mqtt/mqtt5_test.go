package mqtt_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	mqtt "nekoq/test/mqttclient"
)

var allProperties = mqtt.Properties{
	number(mqtt.PayloadFormat, 1), number(mqtt.MessageExpiry, hour), text(mqtt.ContentType, "text/plain; é"),
	text(mqtt.ResponseTopic, "replies/a b"), text(mqtt.CorrelationData, "\x00\xff\r\n"),
	{ID: mqtt.UserProperty, Name: "z", Value: "1"},
	{ID: mqtt.UserProperty, Name: "a: b", Value: " 2 "},
	{ID: mqtt.UserProperty, Name: "z", Value: ""},
	{ID: mqtt.UserProperty, Name: "Nats-Msg-Id", Value: "same"},
}

var mqtt5Scenarios = map[string]scenario{
	"properties": func(b *broker) {
		writer := b.connect()
		for qos := range byte(3) {
			d := b.subscriber("properties/live", qos)
			b.note(writer.publish(message("properties/live", "x", qos, allProperties...)), d.receive())
		}

		old := b.open(mqtt.Options{Version: v311})
		old.subscribe("properties/kept", 1)
		writer.publish(retained("properties/kept", "x", allProperties...))
		b.note(old.receive(), b.subscriber("properties/kept", 1).receive())
	},
	"properties of a will": func(b *broker) {
		watcher := b.subscriber("will/properties", 2)
		properties := slices.Concat(allProperties, mqtt.Properties{number(mqtt.WillDelay, 0)})
		b.open(mqtt.Options{Will: new(message("will/properties", "gone", 2, properties...))}).disconnectWith("\x04")
		b.note(watcher.receive())
	},
	"assigned client ID": func(b *broker) {
		d := b.resume("")
		d.subscribe("assigned", 1)
		d.disconnect()

		b.connect().publish(message("assigned", "while away", 1))
		d = b.resume(d.connAck.Properties.Get(mqtt.AssignedClientID).Value)
		b.note(describe(d.connAck), d.connAck.Properties.Get(mqtt.AssignedClientID), d.receive())
	},
	"message expiry": func(b *broker) {
		d, writer := b.resume("expiry"), b.connect()
		d.subscribe("expiry/+", 1)
		d.disconnect()

		writer.publish(retained("expiry/short", "x", number(mqtt.MessageExpiry, 1)))
		writer.publish(retained("expiry/long", "x", number(mqtt.MessageExpiry, hour)))
		b.pass(2)
		for _, d := range []*device{b.resume("expiry"), b.subscriber("expiry/+", 1)} {
			p := d.next()
			b.note(p.Properties.Get(mqtt.MessageExpiry).Number < hour, d.acknowledge(p), d.receiveAll())
		}
	},
	"session expiry ends the will delay": func(b *broker) {
		watcher := b.subscriber("will/expired", 1)
		b.open(withDelayedWill("will/expired", hour, 1)).drop()
		b.note(watcher.receive(), describe(b.resume("will/expired").connAck))
	},
	"DISCONNECT changes the session expiry": func(b *broker) {
		const noExpiry, oneSecond = "\x00\x05\x11\x00\x00\x00\x00", "\x00\x05\x11\x00\x00\x00\x01"
		b.resume("shortened").disconnectWith(noExpiry)
		b.note(describe(b.resume("shortened").connAck))

		d := b.connect()
		b.note(describe(d.response(d.Send(mqtt.Disconnect<<4, oneSecond))))
	},
	"will delay": func(b *broker) {
		watcher := b.subscriber("will/delayed/+", 1)
		b.open(withDelayedWill("will/delayed/long", hour, hour)).drop()
		b.open(withDelayedWill("will/delayed/short", 1, hour)).drop()
		b.note(watcher.receive(), watcher.receiveAll(), describe(b.resume("will/delayed/short").connAck))
	},
	"reconnect cancels a delayed will": func(b *broker) {
		watcher := b.subscriber("will/cancelled", 1)
		b.open(withDelayedWill("will/cancelled", hour, hour)).drop()
		b.open(withDelayedWill("will/cancelled", hour, hour))
		b.open(mqtt.Options{ID: "will/cancelled", Resume: true}).disconnect() // the end of the session would publish it
		b.pass(1)
		b.note(watcher.receiveAll())
	},
	"No Local": func(b *broker) {
		for qos := range byte(2) {
			d := b.subscriber("local", noLocal|qos)
			d.publish(message("local", "own", qos))
			b.connect().publish(message("local", "foreign", qos))
			b.note(d.receive(), d.receiveAll())
		}
	},
	"Retain As Published": func(b *broker) {
		for _, options := range []byte{0, 1, retainAsPublished, retainAsPublished | 1} {
			topic := fmt.Sprint("published/", options)
			d := b.subscriber(topic, options)
			d.publish(retained(topic, "kept"))
			d.publish(message(topic, "live", 1))
			b.note(d.receiveAll())
		}
	},
	"Retain Handling": func(b *broker) {
		b.connect().publish(retained("handling", "x"))
		for _, options := range []byte{0, 1, retainedIfNew, retainedIfNew | 1, noRetained, noRetained | 1} {
			d := b.connect()
			for range 2 {
				b.note(options, d.subscribe("handling", options), d.receiveAll())
			}
		}
	},
	"subscription identifiers": func(b *broker) {
		d := b.resume("identified")
		d.publish(retained("identified", "kept"))
		for qos, id := range []uint32{1, 268_435_455} {
			d.subscribe("identified", byte(qos), number(mqtt.SubscriptionID, id))
			d.publish(message("identified", "live", 1))
			b.note(d.receiveAll())
		}
		d.disconnect()

		b.connect().publish(message("identified", "while away", 1))
		d = b.resume("identified")
		b.note(d.receive())

		d.subscribe("$share/g/identified/shared", 1, number(mqtt.SubscriptionID, 7))
		d.publish(message("identified/shared", "x", 1))
		b.note(d.receive())
	},
	"topic aliases": func(b *broker) {
		reader, d := b.subscriber("alias/+", 1), b.resume("alias")
		for _, topic := range []string{"alias/a", "", "alias/b", ""} {
			b.note(d.publish(message(topic, "x", 1, number(mqtt.TopicAlias, 1))), reader.receive())
		}
		d.disconnect()

		b.note(isFatal(b.resume("alias").publish(message("", "forgotten", 1, number(mqtt.TopicAlias, 1)))))
		b.note(isFatal(b.connect().publish(message("alias/a", "x", 1, number(mqtt.TopicAlias, 0)))))
		b.note(b.connect().publish(message("alias/a", "x", 1, number(mqtt.TopicAlias, 1000))))
	},
	"Receive Maximum": func(b *broker) {
		d, writer := b.connect(number(mqtt.ReceiveMaximum, 2)), b.connect()
		d.subscribe("window", 1)
		for i := range 4 {
			writer.publish(message("window", fmt.Sprint(i), 1))
		}

		first, second := d.next(), d.next()
		b.note(d.ping(), d.acknowledge(second))
		third := d.next()
		b.note(d.ping(), d.acknowledge(first), d.acknowledge(third), d.receive())
	},
	"credit starts anew with each connection": func(b *broker) {
		d, writer := b.resume("credit", number(mqtt.ReceiveMaximum, 1)), b.connect()
		d.subscribe("credit", 1)
		writer.publish(message("credit", "first", 1))
		writer.publish(message("credit", "second", 1))
		d.next()
		d.drop()

		d = b.resume("credit", number(mqtt.ReceiveMaximum, 1))
		b.note(d.receive(), d.receive())
	},
	"refused message frees its credit": func(b *broker) {
		d, writer := b.connect(number(mqtt.ReceiveMaximum, 1)), b.connect()
		d.subscribe("refused", 2)
		writer.publish(message("refused", "first", 2))
		writer.publish(message("refused", "second", 2))

		require.NoError(b.t, d.Ack(mqtt.PubRec, d.next().ID, 0x80))
		b.note(d.receive())
	},
	"Maximum Packet Size": func(b *broker) {
		for qos := range byte(2) {
			d := b.connect(number(mqtt.MaximumPacketSize, 100))
			d.subscribe("size", qos)
			d.publish(message("size", strings.Repeat("x", 100), qos))
			d.publish(message("size", strings.Repeat("x", 80), qos))
			b.note(d.receiveAll())
		}
	},
	"reason codes": func(b *broker) {
		b.note(describe(b.open(mqtt.Options{Properties: mqtt.Properties{text(mqtt.AuthMethod, "SCRAM-SHA-1")}}).connAck))
		b.note(isFatal(b.connect().publish(message("codes", "", 1, number(mqtt.PayloadFormat, 1), number(mqtt.PayloadFormat, 1)))))
		b.note(isFatal(b.connect().subscribe("codes", 0, number(mqtt.SubscriptionID, 0))))
		b.note(isFatal(b.connect().subscribe("codes", retainedIfNew|noRetained)))
	},
}
