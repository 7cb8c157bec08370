package mqtt_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
)

// These tests need the NATS listener, and so the real clock.

const (
	mqtt311       = 4
	quotaExceeded = 0x97
)

func (b *broker) makeLog(name string) {
	b.t.Helper()
	wait.NoError(b.t, "the event log is created", func() error {
		_, err := client.Call(b.t.Context(), b.admin(), &api.SetTopic, &api.SetTopicRequest{Topic: name, TopicSpec: api.TopicSpec{Kind: "log"}})
		return err
	})
}

// logged returns the texts in an event log. It repeats only a read that fails.
func (b *broker) logged(name string) (texts []string) {
	b.t.Helper()
	wait.NoError(b.t, "the event log is read", func() error {
		page, err := client.Call(b.t.Context(), b.admin(), &api.ReadLog, &api.LogRequest{Topic: name, Max: 1000})
		if err != nil {
			return err
		}
		for _, m := range page.Messages {
			texts = append(texts, string(m.Bytes()))
		}
		return nil
	})
	return texts
}

// startWithFullLog returns a node whose event log "scans" takes nothing until it is purged.
func startWithFullLog(t *testing.T) *broker {
	b := startBroker(t, withNATS(t), func(cfg *configs.Config) { cfg.NATS.StreamBytes = 2_000_000 })
	b.makeLog("scans")

	d := b.connect(mqtt.Options{})
	filler := strings.Repeat("x", 700_000)
	for range 3 {
		require.Zero(t, d.publish("scans/filler", filler))
	}
	require.EqualValues(t, quotaExceeded, d.publish("scans/filler", filler))
	return b
}

// listen subscribes over NATS. Its function returns the texts that have arrived before the text "end".
func (b *broker) listen(subject string) (sub *nats.Subscription, untilEnd func() []string) {
	conn := b.nats()
	sub, err := conn.SubscribeSync(subject)
	require.NoError(b.t, err)
	require.NoError(b.t, conn.Flush())

	return sub, func() (texts []string) {
		for {
			m, err := sub.NextMsg(wait.Timeout)
			require.NoError(b.t, err, "after %q", texts)
			if string(m.Data) == "end" {
				return texts
			}
			texts = append(texts, string(m.Data))
		}
	}
}

// sendNumbers sends messages without waiting, and returns their texts.
func (d *device) sendNumbers(topic string, qos byte, count int) (texts []string) {
	d.t.Helper()
	for range count {
		text := strconv.Itoa(int(d.lastID) + 1)
		d.send(mqtt.Message{Topic: topic, Payload: text, QoS: qos})
		texts = append(texts, text)
	}
	return texts
}

// expectAcks requires successful acknowledgements of the latest messages, in their order.
func (d *device) expectAcks(kind byte, count int) {
	d.t.Helper()
	for id := d.lastID - uint16(count) + 1; id <= d.lastID; id++ {
		ack := d.expect(kind)
		require.Equal(d.t, id, ack.ID)
		require.Zero(d.t, ack.Code, reasonIn(ack))
	}
}

func TestEventLogHasWhatIsAcknowledgedInOrder(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	b.makeLog("scans")
	d := b.connect(mqtt.Options{})

	// Messages of QoS 0, and those for other topics, take other ways.
	var want []string
	var acknowledged []uint16
	for i := range 400 {
		m := mqtt.Message{Topic: "scans/gate", Payload: strconv.Itoa(i), QoS: 1}
		switch {
		case i%50 == 7:
			m.QoS = 0
		case i%3 == 1:
			m.Topic = "plain"
		}

		id := d.send(m)
		if m.QoS > 0 {
			acknowledged = append(acknowledged, id)
		}
		if m.Topic != "plain" {
			want = append(want, m.Payload)
		}
	}
	for _, id := range acknowledged {
		require.Equal(t, id, d.expect(mqtt.PubAck).ID)
	}

	b.Stop()
	b.Start().WaitReady()
	require.Equal(t, want, b.logged("scans"))
}

func TestDisconnectDoesNotPassAnAppend(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	b.makeLog("scans")
	d := b.connect(mqtt.Options{})

	want := d.sendNumbers("scans/gate", 1, 5)
	require.NoError(t, d.Send(mqtt.Disconnect<<4, ""))
	wait.For(t, "the log has the messages", func() bool { return len(b.logged("scans")) == len(want) })
}

func TestFullEventLogRefusesMQTT5(t *testing.T) {
	t.Parallel()
	b := startWithFullLog(t)
	watcher := b.connect(mqtt.Options{}).subscribe("scans/#", 1)
	d := b.connect(mqtt.Options{})

	d.send(mqtt.Message{Topic: "scans/gate", Payload: "refused", QoS: 2, Retain: true})
	ack := d.expect(mqtt.PubRec)
	require.EqualValues(t, quotaExceeded, ack.Code)
	require.Contains(t, reasonIn(ack), "mq.nats.stream_bytes")
	require.Zero(t, d.publish("plain", "passes"))

	call(b, &api.PurgeLog, &api.PurgeLogRequest{Topic: "scans"})
	require.Zero(t, d.publish("scans/gate", "stored"))
	require.Equal(t, "stored", watcher.receive().Payload)
	require.Equal(t, []string{"stored"}, b.logged("scans"))
}

func TestFullEventLogMakesMQTT311Wait(t *testing.T) {
	t.Parallel()
	for qos, ackType := range map[byte]byte{1: mqtt.PubAck, 2: mqtt.PubRec} {
		t.Run(fmt.Sprint("QoS ", qos), func(t *testing.T) {
			t.Parallel()
			b := startWithFullLog(t)
			watcher := b.connect(mqtt.Options{}).subscribe("scans/#", 1)
			_, seenInNATS := b.listen("scans.>")
			firstAttempts, _ := b.listen("scans.>")

			login := mqtt.Options{Version: mqtt311, ID: "gate", Resume: true}
			d := b.connect(login)
			want := d.sendNumbers("scans/gate", qos, 1)
			_, err := firstAttempts.NextMsg(wait.Timeout)
			require.NoError(t, err)
			require.Zero(t, b.connect(mqtt.Options{}).publish("plain", "passes"))

			// The device gives up, and sends its message again.
			d.leave()
			d = b.connect(login)
			d.send(mqtt.Message{Topic: "scans/gate", Payload: want[0], QoS: qos, Dup: true})
			want = append(want, d.sendNumbers("scans/gate", qos, 20)...)
			require.NoError(t, d.Send(mqtt.PingReq<<4, ""))
			d.expect(mqtt.PingResp)

			call(b, &api.PurgeLog, &api.PurgeLogRequest{Topic: "scans"})
			d.expectAcks(ackType, len(want))
			require.Equal(t, want, b.logged("scans"))

			require.Zero(t, b.connect(mqtt.Options{}).publish("scans/gate", "end"))
			require.Equal(t, want, seenInNATS())
			require.Equal(t, append(want, "end"), watcher.payloads(len(want)+1))
		})
	}
}

func TestEventLogStoresQoS2Once(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	b.makeLog("scans")
	m := mqtt.Message{Topic: "scans/gate", Payload: "same", QoS: 2}
	resent := m
	resent.Dup = true

	d := b.connect(lasting("gate", mqtt.Options{}))
	require.NoError(t, d.Publish(1, m))
	require.NoError(t, d.Publish(1, resent))
	d.expect(mqtt.PubRec)
	d.expect(mqtt.PubRec)

	d = b.connect(lasting("gate", mqtt.Options{}))
	require.NoError(t, d.Publish(1, resent))
	d.expect(mqtt.PubRec)
	require.Equal(t, []string{"same"}, b.logged("scans"))

	// After its release, the packet ID belongs to a new message, even if its first attempt was lost.
	require.NoError(t, d.Ack(mqtt.PubRel, 1, 0))
	d.expect(mqtt.PubComp)
	require.NoError(t, d.Publish(1, resent))
	d.expect(mqtt.PubRec)
	require.Equal(t, []string{"same", "same"}, b.logged("scans"))
}

// The limit of retained messages holds the publish between its append and its command, as the death of its node would.
func TestEventLogRecognizesAMessageThatWasNotPublished(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t), func(cfg *configs.Config) { cfg.MQTT.TotalRetainedBytes = 1 << 20 })
	b.makeLog("scans")
	large := strings.Repeat("x", 600_000)
	admin := b.connect(mqtt.Options{})
	admin.retain("scans/a", large)

	login := mqtt.Options{Version: mqtt311, ID: "gate", Resume: true}
	m := mqtt.Message{Topic: "scans/b", Payload: large, QoS: 2, Retain: true}
	d := b.connect(login)
	d.send(m)
	wait.For(t, "the log has the message", func() bool { return len(b.logged("scans")) == 2 })
	d.leave()

	admin.retain("scans/a", "")
	d = b.connect(login)
	m.Dup = true
	d.send(m)
	d.expectAcks(mqtt.PubRec, 1)
	require.Equal(t, 3, len(b.logged("scans")), "the log must have the two messages of a, and one of b")
}

func TestEventLogRejectsATopicThatNATSCannotCarry(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	b.makeLog("scans")
	require.EqualValues(t, 0x83, b.connect(mqtt.Options{}).publish("scans/"+strings.Repeat(" ", 2000), "lost"))
}

func TestResponseOfASubscriberConfirmsNothing(t *testing.T) {
	t.Parallel()
	b := startWithFullLog(t)
	conn := b.nats()
	_, err := conn.Subscribe("scans.>", func(m *nats.Msg) { _ = m.Respond([]byte(`{"ok": true}`)) })
	require.NoError(t, err)
	require.NoError(t, conn.Flush())

	d := b.connect(mqtt.Options{})
	for range 20 {
		require.EqualValues(t, quotaExceeded, d.publish("scans/gate", "refused"))
	}
}

func TestEventLogGetsAWillOnce(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	b.makeLog("scans")
	_, seenInNATS := b.listen("scans.>")
	arrivals, _ := b.listen("scans.>")

	// The leader and the new connection both try to publish it.
	b.connect(mqtt.Options{ID: "gate", Will: &mqtt.Message{Topic: "scans/gate", Payload: "gone"}})
	d := b.connect(mqtt.Options{ID: "gate"})
	require.Equal(t, []string{"gone"}, b.logged("scans"))

	_, err := arrivals.NextMsg(wait.Timeout)
	require.NoError(t, err)
	require.Zero(t, d.publish("scans/gate", "end"))
	require.Equal(t, []string{"gone"}, seenInNATS())
	require.Equal(t, []string{"gone", "end"}, b.logged("scans"))
}

func TestEventLogOnAnExternalCluster(t *testing.T) {
	t.Parallel()
	far := startBroker(t, withNATS(t), func(cfg *configs.Config) { cfg.NATS.StreamBytes = 2_000_000 })
	b := startBroker(t, withNATS(t), func(cfg *configs.Config) { cfg.NATS.URL = "nats://" + far.Config.NATS.Listen })
	b.makeLog("scans")

	d := b.connect(mqtt.Options{})
	for range 3 {
		require.Zero(t, d.publish("scans/filler", strings.Repeat("x", 700_000)))
	}
	require.EqualValues(t, quotaExceeded, d.publish("scans/gate", "refused"))

	call(b, &api.PurgeLog, &api.PurgeLogRequest{Topic: "scans"})
	d.send(mqtt.Message{Topic: "scans/gate", Payload: "resent", QoS: 1, Dup: true})
	d.expectAcks(mqtt.PubAck, 1)
	require.Equal(t, []string{"resent"}, b.logged("scans"))
}

// requireFullStreamRefuses publishes to the stream "AUDIT" of a JetStream client, which has room for one message.
func requireFullStreamRefuses(t *testing.T, b *broker) {
	js, err := jetstream.New(b.nats())
	require.NoError(t, err)
	config := jetstream.StreamConfig{Name: "AUDIT", Subjects: []string{"till.*"}, MaxMsgs: 1, Discard: jetstream.DiscardNew}
	wait.NoError(t, "the stream is created", func() error {
		_, err := js.CreateStream(t.Context(), config)
		return err
	})

	d := b.connect(mqtt.Options{})
	wait.For(t, "the full stream refuses a message", func() bool { return d.publish("till/audit", "x") == quotaExceeded })

	require.NoError(t, js.DeleteStream(wait.Context(t), "AUDIT"))
	require.Zero(t, d.publish("till/audit", "x"))
}

func TestStreamOfAJetStreamClientIsAwaited(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	requireFullStreamRefuses(t, b)

	js, err := jetstream.New(b.nats())
	require.NoError(t, err)
	_, err = js.CreateStream(wait.Context(t), jetstream.StreamConfig{Name: "SILENT", Subjects: []string{"silent"}, NoAck: true})
	require.NoError(t, err)
	require.Zero(t, b.connect(mqtt.Options{}).publish("silent", "x"))
}

func TestDeletionOfAFullStreamRepeatsNothing(t *testing.T) {
	t.Parallel()
	b := startWithFullLog(t)
	_, seenInNATS := b.listen("scans.>")
	firstAttempts, _ := b.listen("scans.>")

	d := b.connect(mqtt.Options{Version: mqtt311})
	want := d.sendNumbers("scans/gate", 1, 1)
	_, err := firstAttempts.NextMsg(wait.Timeout)
	require.NoError(t, err)

	call(b, &api.DeleteTopic, &api.DeleteTopicRequest{Topic: "scans"})
	d.expectAcks(mqtt.PubAck, 1)
	require.Zero(t, d.publish("scans/gate", "end"))
	require.Equal(t, want, seenInNATS())
}

func TestFullEventLogOfAClusterKeepsItsLeader(t *testing.T) {
	t.Parallel()
	_, brokers := startCluster(t, withNATS(t), func(cfg *configs.Config) { cfg.NATS.StreamBytes = 2_000_000 })
	b := brokers[0]
	b.makeLog("scans")

	d := b.connect(mqtt.Options{})
	filler := strings.Repeat("x", 700_000)
	wait.For(t, "the full log refuses a message", func() bool { return d.publish("scans/filler", filler) == quotaExceeded })
	for range 5 {
		require.EqualValues(t, quotaExceeded, d.publish("scans/gate", "refused"))
	}

	waiting := b.connect(mqtt.Options{Version: mqtt311})
	want := waiting.sendNumbers("scans/gate", 2, 1)
	call(b, &api.PurgeLog, &api.PurgeLogRequest{Topic: "scans"})
	waiting.expectAcks(mqtt.PubRec, 1)
	require.Equal(t, want, b.logged("scans"))
}

func TestEventLogOutlivesAnotherNode(t *testing.T) {
	t.Parallel()
	_, brokers := startCluster(t, withNATS(t))
	brokers[0].makeLog("scans")
	requireFullStreamRefuses(t, brokers[1])

	js, err := jetstream.New(brokers[0].nats())
	require.NoError(t, err)
	stream, err := js.Stream(wait.Context(t), "scans")
	require.NoError(t, err)
	require.Len(t, stream.CachedInfo().Cluster.Replicas, 2)
	var leader, other *broker
	for _, b := range brokers {
		if b.ID() == stream.CachedInfo().Cluster.Leader {
			leader = b
		} else {
			other = b
		}
	}

	_, seenInNATS := other.listen("scans.>")
	d := other.connect(mqtt.Options{})
	want := d.sendNumbers("scans/gate", 2, 100)
	leader.Stop()
	want = append(want, d.sendNumbers("scans/gate", 2, 100)...)
	d.expectAcks(mqtt.PubRec, len(want))
	require.Equal(t, want, other.logged("scans"))

	require.Zero(t, d.publish("scans/gate", "end"))
	require.Equal(t, want, seenInNATS())
}

func TestStreamWithoutALeaderDelaysOnlyItsOwnWills(t *testing.T) {
	t.Parallel()
	_, brokers := startCluster(t, withNATS(t))
	brokers[0].makeLog("scans")
	stream := brokers[0].makeStream(jetstream.StreamConfig{Name: "SINGLE", Subjects: []string{"single.*"}, Replicas: 1})

	var host, b *broker
	for _, one := range brokers {
		if one.ID() == stream.CachedInfo().Cluster.Leader {
			host = one
		} else {
			b = one
		}
	}
	host.Stop()

	watcher := b.connect(mqtt.Options{}).subscribe("+/gone", 1)
	require.Zero(t, b.connect(mqtt.Options{}).publish("scans/gate", "the log has a leader"))
	lose := func(topic string) {
		d := b.connect(mqtt.Options{Will: &mqtt.Message{Topic: topic + "/gone", Payload: topic, QoS: 1}})
		require.NoError(t, d.Close())
	}

	lose("single")
	watcher.expectNothing(time.Second)
	lose("plain")
	lose("scans")
	require.ElementsMatch(t, []string{"plain", "scans"}, watcher.payloads(2))
	require.Equal(t, []string{"single"}, watcher.payloads(1))
}

func (b *broker) makeStream(config jetstream.StreamConfig) (stream jetstream.Stream) {
	b.t.Helper()
	js, err := jetstream.New(b.nats())
	require.NoError(b.t, err)
	wait.NoError(b.t, "the stream is created", func() (err error) {
		stream, err = js.CreateStream(b.t.Context(), config)
		return err
	})
	return stream
}

func TestFullMemoryStreamOfAClusterKeepsItsLeader(t *testing.T) {
	t.Parallel()
	_, brokers := startCluster(t, withNATS(t), func(cfg *configs.Config) { cfg.NATS.MemoryBytes = 2_000_000 })
	b := brokers[0]
	b.makeLog("scans")
	stream := b.makeStream(jetstream.StreamConfig{Name: "CACHE", Subjects: []string{"cache.*"}, Storage: jetstream.MemoryStorage, Replicas: 3})

	d := b.connect(mqtt.Options{})
	filler := strings.Repeat("x", 700_000)
	wait.For(t, "the full stream refuses a message", func() bool { return d.publish("cache/filler", filler) == quotaExceeded })
	for range 5 {
		require.EqualValues(t, quotaExceeded, d.publish("cache/gate", "refused"))
	}
	require.Zero(t, d.publish("scans/gate", "stored on disk"))

	require.NoError(t, stream.Purge(wait.Context(t)))
	wait.For(t, "the purged stream takes a message", func() bool { return d.publish("cache/gate", "stored") == 0 })
}
