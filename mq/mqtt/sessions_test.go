package mqtt_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

func will(payload string, delay uint32) *mqtt.Message {
	return &mqtt.Message{Topic: "status", Payload: payload, QoS: 1, Retain: true, Properties: mqtt.Properties{{ID: mqtt.WillDelay, Number: delay}}}
}

func TestWillDelay(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		watcher := b.connect(mqtt.Options{}).subscribe("status", 1)

		require.NoError(t, b.connect(lasting("meter", mqtt.Options{Will: will("cancelled", 60)})).Close())
		watcher.expectNothing(50 * time.Second)
		require.NoError(t, b.connect(lasting("meter", mqtt.Options{Will: will("due", 60)})).Close())
		watcher.expectNothing(59 * time.Second)
		require.Equal(t, "due", watcher.receive().Payload)

		// It does not outlast its session.
		start := time.Now()
		require.NoError(t, b.connect(mqtt.Options{Will: will("without a session", 3600)}).Close())
		require.Equal(t, "without a session", watcher.receive().Payload)
		require.NoError(t, b.connect(mqtt.Options{Will: will("expired", 3600), Properties: mqtt.Properties{{ID: mqtt.SessionExpiry, Number: 10}}}).Close())
		require.Equal(t, "expired", watcher.receive().Payload)
		require.InDelta(t, 10, time.Since(start).Seconds(), 1)
	})
}

func TestTakeoverBetweenNodesPublishesTheWillFirst(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, brokers := startCluster(t)
		c.Slow(brokers[0].Node, 20*time.Millisecond)
		old := brokers[1].connect(lasting("meter", mqtt.Options{Will: will("offline", 0)})).subscribe("orders", 1)
		sender := brokers[0].connect(mqtt.Options{})
		sender.publish("orders", "unacknowledged")
		first := old.expect(mqtt.Publish)

		current := brokers[2].connect(lasting("meter", mqtt.Options{}))
		require.True(t, current.connAck.Present)
		repeated := current.expect(mqtt.Publish)
		require.Equal(t, []any{first.ID, "unacknowledged", true}, []any{repeated.ID, repeated.Payload, repeated.Dup})
		current.retain("status", "online")

		old.expectClose(0x8e)
		time.Sleep(time.Minute)
		require.Equal(t, "online", sender.subscribe("status", 1).receive().Payload)
	})
}

func TestSessionsOfALostNodeGoOfflineWithItsLease(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, brokers := startCluster(t)
		watcher := brokers[0].connect(mqtt.Options{}).subscribe("status", 1)
		d := brokers[1].connect(lasting("meter", mqtt.Options{Will: will("lost", 0)})).subscribe("orders", 1)

		// A short partition publishes no will.
		c.Isolate(brokers[1].Node)
		watcher.expectNothing(15 * time.Second)
		c.Heal()
		watcher.expectNothing(time.Minute)

		c.Isolate(brokers[1].Node)
		require.Contains(t, d.expectClose(0x89), "lost contact")
		require.Equal(t, byte(0x88), brokers[1].try(lasting("meter", mqtt.Options{})).connAck.Code)
		require.Equal(t, "lost", watcher.receive().Payload)
		watcher.publish("orders", "while away")
		require.Equal(t, "while away", brokers[2].connect(lasting("meter", mqtt.Options{})).receive().Payload)
	})
}

func TestQoS2SurvivesRestarts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, brokers := startCluster(t)
		b := brokers[1]
		receiver, sender := b.connect(lasting("receiver", mqtt.Options{})).subscribe("t", 2), b.connect(lasting("sender", mqtt.Options{}))
		id := sender.send(mqtt.Message{Topic: "t", Payload: "once", QoS: 2})
		sender.expect(mqtt.PubRec)
		delivery := receiver.expect(mqtt.Publish)
		require.NoError(t, receiver.Ack(mqtt.PubRec, delivery.ID, 0))
		receiver.expect(mqtt.PubRel)

		b.Kill()
		b.Start()
		c.WaitReady()
		sender = b.connect(lasting("sender", mqtt.Options{}))
		require.NoError(t, sender.Publish(id, mqtt.Message{Topic: "t", Payload: "once", QoS: 2, Dup: true}))
		sender.expect(mqtt.PubRec)
		require.NoError(t, sender.Ack(mqtt.PubRel, id, 0))
		require.Zero(t, sender.expect(mqtt.PubComp).Code)

		receiver = b.connect(lasting("receiver", mqtt.Options{}))
		require.Equal(t, delivery.ID, receiver.expect(mqtt.PubRel).ID)
		require.NoError(t, receiver.Ack(mqtt.PubComp, delivery.ID, 0))
		receiver.expectNothing(time.Minute)
		require.Zero(t, call(brokers[0], &api.GetMQTT, &api.MQTTRequest{}).Backlog.Messages)
	})
}

func TestOnlyUnsentMessagesExpire(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		narrow := lasting("meter", mqtt.Options{Properties: mqtt.Properties{{ID: mqtt.ReceiveMaximum, Number: 1}}})
		d, sender := b.connect(narrow).subscribe("t", 1), b.connect(mqtt.Options{})
		for _, payload := range []string{"sent", "unsent"} {
			sender.send(mqtt.Message{Topic: "t", Payload: payload, QoS: 1, Properties: mqtt.Properties{{ID: mqtt.MessageExpiry, Number: 10}}})
			sender.expect(mqtt.PubAck)
		}
		sender.publish("t", "lasting")
		d.expect(mqtt.Publish)
		d.leave()

		time.Sleep(time.Minute)
		require.Equal(t, []string{"sent", "lasting"}, b.connect(narrow).payloads(2))
	})
}

func TestSkippedAndRefusedMessagesFreeTheirCredit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		const limit = 2 + 3 + 2 + 1 + 30 // the header, the topic, the ID, no properties and the payload
		d := b.connect(mqtt.Options{ID: "small", Properties: mqtt.Properties{{ID: mqtt.ReceiveMaximum, Number: 1}, {ID: mqtt.MaximumPacketSize, Number: limit}}}).subscribe("t", 2)
		sender := b.connect(mqtt.Options{})
		for _, size := range []int{31, 30, 1} {
			sender.send(mqtt.Message{Topic: "t", Payload: fmt.Sprintf("%*s", size, "x"), QoS: 2})
			sender.expect(mqtt.PubRec)
		}

		refused := d.expect(mqtt.Publish)
		require.Len(t, refused.Payload, 30)
		require.NoError(t, d.Ack(mqtt.PubRec, refused.ID, 0x80))
		require.Equal(t, "x", d.receive().Payload)
	})
}

func TestRepeatedSubscribeReplacesNoLocal(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const noLocal = 4
		d := startBroker(t).connect(mqtt.Options{})
		for qos := range byte(2) {
			d.subscribe("t", qos).subscribe("t", qos|noLocal).publish("t", "own")
			d.expectNothing(time.Second)
			d.subscribe("t", qos).send(mqtt.Message{Topic: "t", Payload: "own"})
			require.Equal(t, "own", d.receive().Payload)
		}
	})
}

func TestOverlappingSubscriptionsGetOneCopy(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		d, sender := b.connect(mqtt.Options{}), b.connect(mqtt.Options{})
		for qos, filter := range []string{"a/#", "a/+"} {
			require.NoError(t, d.Subscribe(1, mqtt.Properties{{ID: mqtt.SubscriptionID, Number: uint32(qos + 7)}}, byte(qos), filter))
			d.expect(mqtt.SubAck)
		}

		for qos := range byte(2) {
			sender.send(mqtt.Message{Topic: "a/b", QoS: qos})
			m := d.receive()
			require.Equal(t, qos, m.QoS)
			require.ElementsMatch(t, mqtt.Properties{{ID: mqtt.SubscriptionID, Number: 7}, {ID: mqtt.SubscriptionID, Number: 8}}, m.Properties)
			d.expectNothing(time.Second)
		}
	})
}

// The packet IDs run through their range while the first message stays unacknowledged.
func TestPacketIDInUseIsNotLapped(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const ids, chunk = 1 << 15, 1 << 10
		b := startBroker(t)
		d, sender := b.connect(lasting("stuck", mqtt.Options{})).subscribe("t", 1), b.connect(mqtt.Options{})
		sender.publish("t", "first")
		first := d.expect(mqtt.Publish)
		for sent := 1; sent < ids; sent += chunk {
			for range min(chunk, ids-sent) {
				sender.send(mqtt.Message{Topic: "t", QoS: 1})
			}
			for range min(chunk, ids-sent) {
				sender.expect(mqtt.PubAck)
				d.receive()
			}
		}

		sender.publish("t", "next round")
		next := d.expect(mqtt.Publish)
		require.NotEqual(t, first.ID, next.ID)

		// It keeps its spare ID, although the usual one has become free.
		require.NoError(t, d.Ack(mqtt.PubAck, first.ID, 0))
		d.leave()
		repeated := b.connect(lasting("stuck", mqtt.Options{})).expect(mqtt.Publish)
		require.Equal(t, "next round", repeated.Payload)
		require.Equal(t, next.ID, repeated.ID)
	})
}

func TestAllRetainedMessagesArrive(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const count = 6000
		b := startBroker(t)
		sender := b.connect(mqtt.Options{})
		for i := range count {
			sender.send(mqtt.Message{Topic: fmt.Sprintf("d/%04d/state", i), Payload: fmt.Sprintf("%100d", i), QoS: byte(i % 2), Retain: true})
			if i%2 == 1 {
				sender.expect(mqtt.PubAck)
			}
		}
		sender.retain("d/last/only", "x")

		for qos := range byte(2) {
			d, topics := b.connect(mqtt.Options{}).subscribe("d/+/state", qos), map[string]bool{}
			for range count {
				topics[d.receive().Topic] = true
			}
			require.Len(t, topics, count)
			require.Equal(t, "d/last/only", d.subscribe("d/+/only", qos).receive().Topic, "behind more rows than one step reads")
		}
	})
}

func TestSharedSubscriptionTakesBackWhatAMemberHeld(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, brokers := startCluster(t)
		narrow := lasting("slow", mqtt.Options{Properties: mqtt.Properties{{ID: mqtt.ReceiveMaximum, Number: 1}}})
		slow := brokers[1].connect(narrow).subscribe("$share/g/jobs", 1)
		sender := brokers[0].connect(mqtt.Options{})
		sender.publish("jobs", "held")
		slow.expect(mqtt.Publish)

		fast := brokers[2].connect(mqtt.Options{}).subscribe("$share/g/jobs", 1)
		for _, payload := range []string{"a", "b", "c"} {
			sender.publish("jobs", payload)
		}
		require.Equal(t, []string{"a", "b", "c"}, fast.payloads(3))
		require.NoError(t, slow.Close())
		require.Equal(t, "held", fast.receive().Payload)

		sender.send(mqtt.Message{Topic: "jobs", Payload: "QoS 0"})
		require.Equal(t, "QoS 0", fast.receive().Payload)
		brokers[1].connect(narrow).expectNothing(time.Second)
	})
}
