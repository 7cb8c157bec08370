package mqtt_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/services/doors"
	"nekoq/services/testkit/virtual"
	mqtt "nekoq/test/mqttclient"
)

func TestBadPacketsCloseTheirConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		bystander := b.connect(mqtt.Options{})
		for sent, want := range map[string]struct {
			code byte
			text string
		}{
			"\x30\xff\xff\xff\x7f":             {0x95, "268435460 bytes, over the limit of 1114112; send less, or raise mq.max_message_bytes"},
			"\x30\xff\xff\xff\xff":             {0x81, "more than 4 bytes"},
			"\x30\x80\x80\x10\x00":             {0x8d, "the rest of a packet did not arrive within 30s"},
			"\x10\x00":                         {0x82, "type 1"},
			"\xf0\x00":                         {0x82, "type 15"},
			"\xc0\x01":                         {0x81, "PINGREQ"},
			"\x30\x04\x00\x01#\x00":            {0x90, "wildcard"},
			"\x30\x06\x00\x00\x03\x23\x00\x11": {0x94, "use 1 to 16"},
			"\x30\xcb\x01\x00\xc8" + strings.Repeat("/", 200) + "\x00": {0x90, "201 levels"},
		} {
			d := b.connect(mqtt.Options{})
			_, err := io.WriteString(d, sent)
			require.NoError(t, err)
			require.Contains(t, d.expectClose(want.code), want.text)
		}

		require.Contains(t, b.connect(mqtt.Options{KeepAlive: 10}).expectClose(0x8d), "within 15s")
		require.Zero(t, bystander.publish("t", ""))
	})
}

func TestBadConnects(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(cfg *configs.Config) { cfg.MQTT.MaxConnections = 1 })
		for _, sent := range []string{"", "\x10\x20\x00", "GET / HTTP/1.1\r\n\r\n", "\xc0\x00"} {
			socket, start := b.socket(), time.Now()
			_, err := io.WriteString(socket, sent)
			require.NoError(t, err)
			response, _ := io.ReadAll(socket)
			require.Empty(t, response)
			require.Less(t, time.Since(start), 13*time.Second)
		}

		oversized := &device{Client: mqtt.New(b.socket(), 5), t: t}
		_, err := io.WriteString(oversized, "\x10\xff\xff\x7f\x00\x04MQTT\x05")
		require.NoError(t, err)
		require.Equal(t, byte(0x95), oversized.expect(mqtt.ConnAck).Code)
		require.Equal(t, byte(0x85), b.try(mqtt.Options{ID: strings.Repeat("x", 4097)}).connAck.Code)

		require.Equal(t, byte(0x95), b.try(mqtt.Options{Properties: mqtt.Properties{{ID: mqtt.MaximumPacketSize, Number: 10}}}).connAck.Code)

		b.connect(mqtt.Options{ID: "only"})
		require.Contains(t, reasonIn(b.try(mqtt.Options{}).connAck), "mq.mqtt.max_connections")
		b.connect(mqtt.Options{ID: "only"})
	})
}

func TestStalledSubscribersAffectNobodyElse(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(cfg *configs.Config) { cfg.MQTT.BacklogBytes = 1 << 20 })
		b.connect(mqtt.Options{ID: "stalled at QoS 0"}).subscribe("t", 0)
		b.connect(mqtt.Options{ID: "stalled at QoS 1"}).subscribe("t", 1)
		readers := []*device{b.connect(mqtt.Options{}).subscribe("t", 0), b.connect(mqtt.Options{}).subscribe("t", 1)}

		sender, payload := b.connect(mqtt.Options{}), strings.Repeat("x", 512<<10)
		for range 48 {
			require.Zero(t, sender.publish("t", payload))
			for _, d := range readers {
				require.Len(t, d.receive().Payload, len(payload))
			}
		}

		dropping := call(b, &api.ListMQTTSessions, &api.ListMQTTSessionsRequest{State: "dropping"}).Sessions
		require.Len(t, dropping, 1)
		require.Equal(t, "stalled at QoS 1", dropping[0].ClientID)
		require.Contains(t, b.metrics(), fmt.Sprint("nekoq_mqtt_backlog_dropped_total ", dropping[0].Backlog.Dropped))
		require.Regexp(t, `nekoq_mqtt_dropped_total{reason="slow"} [1-9]`, b.metrics())
		require.Contains(t, b.get("/v1/system/attention"), "mqtt_backlog_full")
		call(b, &api.DeleteMQTTSession, &api.MQTTClientRequest{ClientID: dropping[0].ClientID})
		time.Sleep(time.Minute)
		require.NotContains(t, b.get("/v1/system/attention"), "mqtt_backlog_full")
	})
}

func TestUnfinishedPacketsGiveUpTheirMemory(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(cfg *configs.Config) { cfg.Doors.MemoryBytes = 40 << 20 })
		var hoarders []*device
		for range 40 {
			d := b.connect(mqtt.Options{})
			_, err := io.WriteString(d, "\x30\x80\x80\x40"+strings.Repeat("x", 2048)) // of 1 MiB
			require.NoError(t, err)
			hoarders = append(hoarders, d)
			time.Sleep(time.Millisecond)
		}

		d, start := b.connect(mqtt.Options{}), time.Now()
		require.Zero(t, d.publish("small", ""))
		require.Less(t, time.Since(start), time.Second)
		require.Zero(t, d.publish("large", strings.Repeat("x", 1<<20)))
		require.Less(t, time.Since(start), 10*time.Second)
		require.Contains(t, hoarders[0].expectClose(0x97), "doors.memory_bytes")
	})
}

func TestUnfinishedConnectsAndBareHeadersDelayNobody(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(cfg *configs.Config) { cfg.Doors.MemoryBytes = 40 << 20 })
		d := b.connect(mqtt.Options{})
		for range 200 {
			_, err := io.WriteString(b.socket(), "\x10\x80\x80\x0f"+strings.Repeat("x", 2048)) // of 240 KiB
			require.NoError(t, err)
		}
		for range 50 {
			_, err := io.WriteString(b.connect(mqtt.Options{}), "\x30\x80\x80\x40")
			require.NoError(t, err)
		}

		start := time.Now()
		require.Zero(t, d.publish("large", strings.Repeat("x", 1<<20)))
		require.Less(t, time.Since(start), time.Second)
	})
}

func TestLevelsOfASessionAreLimited(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		var filters []string
		for i := range 501 {
			filters = append(filters, fmt.Sprint(i, strings.Repeat("/+", 199)))
		}
		d := b.connect(lasting("deep", mqtt.Options{}))
		require.NoError(t, d.Subscribe(1, nil, 1, filters...))
		ack := d.expect(mqtt.SubAck)
		require.Equal(t, []byte{1, 0x97}, ack.Codes[499:])
		require.Contains(t, reasonIn(ack), "100000 levels")

		d.leave()
		d = b.connect(lasting("deep", mqtt.Options{})).subscribe(filters[0], 1)
		require.Equal(t, byte(0x97), d.trySubscribe("more", 1))
		require.Zero(t, b.connect(mqtt.Options{}).publish("7"+strings.Repeat("/a", 199), "found"))
		require.Equal(t, "found", d.receive().Payload)
	})
}

func TestSubscriptionIdentifiersCountInABacklog(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.connect(lasting("plain", mqtt.Options{})).subscribe("a/b", 1).leave()
		d := b.connect(lasting("tagged", mqtt.Options{}))
		require.NoError(t, d.Subscribe(1, mqtt.Properties{{ID: mqtt.SubscriptionID, Number: 7}}, 1, "a/b", "a/+", "+/b"))
		d.expect(mqtt.SubAck)
		d.leave()

		require.Zero(t, b.connect(mqtt.Options{ID: "z"}).publish("a/b", "x"))
		sessions := call(b, &api.ListMQTTSessions, &api.ListMQTTSessionsRequest{}).Sessions
		require.Equal(t, sessions[0].Backlog.Bytes+12, sessions[1].Backlog.Bytes)
	})
}

func TestDeadPublisherAtAFullQueueLeavesItsWill(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.makeQueue("orders", "work", api.QueueSpec{MaxMessages: 1})
		watcher := b.connect(mqtt.Options{}).subscribe("status", 1)
		d := b.connect(mqtt.Options{Version: 4, KeepAlive: 4, Will: &mqtt.Message{Topic: "status", Payload: "gone"}})
		go func() {
			for id := range uint16(5) {
				_ = d.Publish(id+1, mqtt.Message{Topic: "orders", Payload: strings.Repeat("x", 600<<10), QoS: 1})
			}
		}()
		time.Sleep(time.Second)
		require.NoError(t, d.Close())
		require.Equal(t, "gone", watcher.receive().Payload)
	})
}

func TestPublishToAQueueOrSharedFilterIsRefused(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		client := startBroker(t).connect(mqtt.Options{})
		for _, topic := range []string{"$queue/work", "$share/group/work"} {
			require.Equal(t, byte(0x90), client.publish(topic, "x"), topic)
		}
	})
}

func TestStalledSubscribersLeaveMemoryForAHealthyOne(t *testing.T) {
	for name, c := range map[string]struct{ subscribers, topics, size, messages int }{
		"a dozen large ones":      {12, 1, 2000, 2000},
		"hundreds of small ones":  {200, 1, 2000, 200},
		"shared payloads of each": {12, 12, 100_000, 600},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				b := startBroker(t, func(cfg *configs.Config) { cfg.Doors.MemoryBytes = 32 << 20 })
				healthy := b.connect(mqtt.Options{}).subscribe("states", 0)
				for i := range c.subscribers {
					b.connect(mqtt.Options{}).subscribe(fmt.Sprint("video/", i%c.topics), 0)
				}

				camera := b.connect(mqtt.Options{})
				for i := range c.messages {
					camera.send(mqtt.Message{Topic: fmt.Sprint("video/", i%c.topics), Payload: strings.Repeat("x", c.size)})
				}
				require.Zero(t, camera.publish("done", ""))

				burst := func(messages, size int) {
					for range messages {
						camera.send(mqtt.Message{Topic: "states", Payload: strings.Repeat("x", size)})
					}
					require.Len(t, healthy.payloads(messages), messages)
				}
				burst(180, 500)
				burst(1, 1<<20)
				time.Sleep(2 * doors.StallTime)
				burst(6, 1<<20)
			})
		})
	}
}

func TestRetainedLimitStopsTheLargestPrefix(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(cfg *configs.Config) { cfg.MQTT.TotalRetainedBytes = 1 << 20 })
		d, payload := b.connect(mqtt.Options{}), strings.Repeat("x", 100_000)
		for i := range 10 {
			d.retain(fmt.Sprint("shop/", i), payload)
		}

		d.send(mqtt.Message{Topic: "shop/more", Payload: payload, QoS: 1, Retain: true})
		refusal := d.expect(mqtt.PubAck)
		require.Equal(t, byte(0x97), refusal.Code)
		require.Regexp(t, `prefix "shop/" has .* mq.mqtt.total_retained_bytes`, reasonIn(refusal))
		require.Contains(t, b.get("/v1/system/attention"), "mq.mqtt.total_retained_bytes")
		d.retain("shop/0", payload)
		d.retain("pay/0", payload)

		// QoS 0 still reaches the subscribers.
		watcher := b.connect(mqtt.Options{}).subscribe("shop/live", 0)
		d.send(mqtt.Message{Topic: "shop/live", Payload: "now", Retain: true})
		require.Equal(t, "now", watcher.receive().Payload)
		require.Zero(t, d.publish("done", ""))
		require.Contains(t, b.metrics(), `nekoq_mqtt_dropped_total{reason="retained_limit"} 1`)

		// MQTT 3.1.1 waits for the operator.
		old := b.connect(mqtt.Options{Version: 4})
		old.send(mqtt.Message{Topic: "shop/patient/a", Payload: "x", QoS: 1, Retain: true})
		old.expectNothing(10 * time.Second)
		removed := call(b, &api.DeleteMQTTRetained, &api.DeleteMQTTRetainedRequest{Filter: "shop/+"})
		require.Equal(t, 10, removed.Deleted)
		require.False(t, removed.More)
		old.expect(mqtt.PubAck)
		require.EqualValues(t, 2, call(b, &api.GetMQTT, &api.MQTTRequest{}).Retained)
	})
}

func TestOfflineFleetDoesNotShrinkTheBacklogOfASmallUser(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t, func(cfg *configs.Config) { cfg.MQTT.TotalBacklogBytes = 1 << 20 })
		fleet, small := b.addUser("fleet", "allow admin system/mq/*"), b.addUser("small", "allow admin system/mq/*")
		for i := range 100 {
			b.connect(lasting(fmt.Sprint("device", i), fleet)).subscribe("all", 1).leave()
		}
		b.connect(lasting("billing", small)).subscribe("bills", 1).leave()

		sender := b.connect(mqtt.Options{})
		for range 60 {
			require.Zero(t, sender.publish("all", strings.Repeat("x", 200)))
		}
		time.Sleep(time.Second)
		for range 30 { // three times an equal share
			require.Zero(t, sender.publish("bills", strings.Repeat("x", 1000)))
		}

		billing := call(b, &api.ListMQTTSessions, &api.ListMQTTSessionsRequest{ClientID: "billing"}).Sessions[0]
		require.EqualValues(t, 30, billing.Backlog.Messages)
		require.Contains(t, b.get("/v1/system/attention"), "user fleet has")
	})
}
