package broker_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/wait"
)

func TestEventLogs(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	topic := &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log", KeepMessages: 100}}
	call(n, &api.SetTopic, topic)
	call(n, &api.SetTopic, topic)
	published := call(n, &api.Publish, &api.PublishRequest{Topic: "events", Messages: []api.NewMessage{
		{Key: "order.created", ID: "a", Headers: api.Headers{{Name: "Trace", Value: "1"}}, Content: api.ContentOf([]byte("one"))}, {Key: "order.paid", Content: api.ContentOf([]byte("two"))},
	}})
	require.Equal(t, []string{"1", "2"}, published.IDs)

	// It is a stream like any other for NATS clients.
	js, err := jetstream.New(n.connect(), patientAPI)
	require.NoError(t, err)
	ack, err := js.Publish(t.Context(), "events.order.sent", []byte("three"))
	require.NoError(t, err)
	require.Equal(t, uint64(3), ack.Sequence)
	reader, err := js.OrderedConsumer(t.Context(), "events", jetstream.OrderedConsumerConfig{})
	require.NoError(t, err)
	m, err := reader.Next(jetstream.FetchMaxWait(wait.Timeout))
	require.NoError(t, err)
	require.Equal(t, "events.order.created", m.Subject())

	page := call(n, &api.ReadLog, &api.LogRequest{Topic: "events", Max: 2})
	require.Len(t, page.Messages, 2)
	require.Equal(t, uint64(3), page.Next)
	require.Equal(t, "order.created", page.Messages[0].Key)
	require.Equal(t, "a", page.Messages[0].UniqueID)
	require.Equal(t, "1", page.Messages[0].Headers.Get("Trace"))
	require.Equal(t, "one", string(page.Messages[0].Bytes()))
	page = call(n, &api.ReadLog, &api.LogRequest{Topic: "events", From: page.Next})
	require.Len(t, page.Messages, 1)
	require.Empty(t, call(n, &api.ReadLog, &api.LogRequest{Topic: "events", From: page.Next}).Messages)
	require.Len(t, call(n, &api.ReadLog, &api.LogRequest{Topic: "events", Key: "order.paid"}).Messages, 1)

	// A waiting read gets the next message.
	got := make(chan *api.LogPage, 1)
	go func() {
		later, err := client.Call(t.Context(), n.client, &api.ReadLog, &api.LogRequest{Topic: "events", From: page.Next, Wait: operation.Duration(time.Minute)})
		if err != nil {
			t.Error(err)
		}
		got <- later
	}()
	call(n, &api.Publish, publication("events", "late"))
	require.Equal(t, "late", (<-got).Messages[0].Key)

	_, err = client.Call(t.Context(), n.client, &api.Prepare, publication("events", "x"))
	require.Equal(t, errs.FailedPrecond, errs.CodeOf(err))
	call(n, &api.DeleteTopic, &api.DeleteTopicRequest{Topic: "events"})
	_, err = js.Stream(t.Context(), "events")
	require.ErrorIs(t, err, jetstream.ErrStreamNotFound)
}

func TestAnEmptyReadSinceATimeContinuesAfterTheOlderMessages(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	call(n, &api.Publish, publication("events", "paid"))
	old := call(n, &api.ReadLog, &api.LogRequest{Topic: "events"}).Messages[0]
	since := old.Published.Add(time.Nanosecond)

	page := call(n, &api.ReadLog, &api.LogRequest{Topic: "events", Since: since})
	require.Empty(t, page.Messages)
	require.EqualValues(t, 2, page.Next)

	// The page is also empty if the newer messages have other keys.
	call(n, &api.Publish, publication("events", "sent"))
	page = call(n, &api.ReadLog, &api.LogRequest{Topic: "events", Since: since, Key: "paid", Wait: operation.Duration(time.Millisecond)})
	require.Empty(t, page.Messages)

	call(n, &api.Publish, publication("events", "paid"))
	page = call(n, &api.ReadLog, &api.LogRequest{Topic: "events", From: page.Next, Key: "paid"})
	require.Len(t, page.Messages, 1)
	require.Equal(t, "3", page.Messages[0].ID)
}

func TestAReadSinceADistantTimeIsRight(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	call(n, &api.Publish, publication("events", "paid"))

	for year, want := range map[int]int{1500: 1, 1970: 1, 2300: 0, 9999: 0} {
		since := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
		require.Len(t, call(n, &api.ReadLog, &api.LogRequest{Topic: "events", Since: since}).Messages, want, "since %d", year)
	}
}

func TestAReadSinceAFutureTimeSkipsWhatIsPublishedBefore(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})

	ctx, stop := context.WithCancel(t.Context())
	var publisher sync.WaitGroup
	defer publisher.Wait()
	defer stop()
	publisher.Go(func() {
		for ctx.Err() == nil {
			_, _ = client.Call(ctx, n.client, &api.Publish, publication("events", "paid")) // the last one is canceled
		}
	})

	for _, wait := range []time.Duration{0, 20 * time.Millisecond} {
		req := &api.LogRequest{Topic: "events", Since: time.Now().Add(time.Hour), Wait: operation.Duration(wait)}
		require.Empty(t, call(n, &api.ReadLog, req).Messages)
	}

	soon := time.Now().Add(50 * time.Millisecond)
	page := call(n, &api.ReadLog, &api.LogRequest{Topic: "events", Since: soon, Wait: operation.Duration(30 * time.Second)})
	require.NotEmpty(t, page.Messages)
	require.False(t, page.Messages[0].Published.Before(soon))
}

func TestAnEventLogWarnsOnceOfAnIgnoredTTL(t *testing.T) {
	t.Parallel()
	serverLog, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, serverLog.Close()) })
	n := startNode(t, server.Deps{Log: serverLog}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	warningsAfter := func(ttl time.Duration) int {
		req := publication("events", "paid")
		req.Messages[0].TTL = operation.Duration(ttl)
		call(n, &api.Publish, req)
		text, err := os.ReadFile(serverLog.Name())
		require.NoError(t, err)
		return strings.Count(string(text), "ignores the ttl")
	}

	require.Equal(t, 0, warningsAfter(0))
	require.Equal(t, 1, warningsAfter(time.Second))
	require.Equal(t, 1, warningsAfter(time.Second))
}

func TestAReadWithAMalformedKeyPatternIsRejected(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	for _, key := range []string{"a b", "a..b", ".a", "a.", ">.a", "a\r\nb"} {
		_, err := client.Call(t.Context(), n.client, &api.ReadLog, &api.LogRequest{Topic: "events", Key: key})
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), "key %q: %v", key, err)
	}
}

// Requests for event logs leave nothing behind in the server.
func TestEventLogsKeepNoSubscriptions(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	call(n, &api.Publish, publication("events", "a"))
	call(n, &api.ReadLog, &api.LogRequest{Topic: "events"})
	before := server.Find[*broker.Door](n.app).Subscriptions()
	for range 20 {
		call(n, &api.Publish, publication("events", "a"))
		call(n, &api.ReadLog, &api.LogRequest{Topic: "events"})
	}
	require.LessOrEqual(t, server.Find[*broker.Door](n.app).Subscriptions(), before)
}

// With mq.nats.url, an external cluster (here a second NekoQ) stores the event logs. Clients work
// unchanged, and queues stay local.
func TestEventLogsOnExternalCluster(t *testing.T) {
	t.Parallel()
	far := startNode(t, server.Deps{}, nil)
	near := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.NATS.URL = "nats://" + far.app.NATSAddr().String() })
	wait.For(t, "the outside cluster is reached", func() bool {
		_, err := client.Call(t.Context(), near.client, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log", KeepMessages: 100}})
		return err == nil
	})
	near.makeQueue("orders", "work", api.QueueSpec{})
	require.Equal(t, []string{"1"}, call(near, &api.Publish, publication("events", "a")).IDs)
	js, err := jetstream.New(near.connect(), patientAPI)
	require.NoError(t, err)
	require.EqualValues(t, 2, near.publish(js, &nats.Msg{Subject: "events.b", Header: nats.Header{"Nats-Msg-Id": {"b"}}}).Sequence)
	require.True(t, near.publish(js, &nats.Msg{Subject: "events.b", Header: nats.Header{"Nats-Msg-Id": {"b"}}}).Duplicate)
	near.publish(js, &nats.Msg{Subject: "orders.c"})

	require.Len(t, call(near, &api.ReadLog, &api.LogRequest{Topic: "events"}).Messages, 2)
	outside, err := jetstream.New(far.connect(), patientAPI)
	require.NoError(t, err)
	stream, err := outside.Stream(t.Context(), "events")
	require.NoError(t, err)
	require.EqualValues(t, 2, stream.CachedInfo().State.Msgs)
	_, err = js.Stream(t.Context(), "events")
	require.ErrorIs(t, err, jetstream.ErrStreamNotFound)

	// A backup has the event logs from there, and the other streams from here.
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "own"})
	require.NoError(t, err)
	_, err = outside.CreateStream(t.Context(), jetstream.StreamConfig{Name: "foreign"})
	require.NoError(t, err)
	backup, err := near.client.TakeBackup(t.Context(), client.BackupRequest{})
	require.NoError(t, err)
	defer backup.Close()
	checked, err := server.Recovery(io.Discard, nil, nil).Verify(t.Context(), backup, t.TempDir())
	require.NoError(t, err)
	messages := map[string]uint64{}
	for _, s := range checked.Streams {
		messages[s.Name] = s.Messages
	}
	require.Equal(t, map[string]uint64{"events": 2, "own": 0}, messages)

	// A log whose stream is missing there gets one when the cluster is reached again.
	require.NoError(t, outside.DeleteStream(t.Context(), "events"))
	server.Find[*broker.Door](near.app).ReconnectOutside()
	wait.For(t, "the stream is there again", func() bool {
		_, err := outside.Stream(t.Context(), "events")
		return err == nil
	})
}

// mqttText is a text as MQTT has it.
func mqttText(text string) string { return string([]byte{0, byte(len(text))}) + text }

func mqttPacket(kind byte, body string) []byte {
	return append(binary.AppendUvarint([]byte{kind}, uint64(len(body))), body...)
}

func freeAddr(t testing.TB) string { return ports.Addr(t) }

func TestMQTTAndWebSocketReachTopics(t *testing.T) {
	t.Parallel()
	mqtt, web := freeAddr(t), freeAddr(t)
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.MQTT.Listen, cfg.WebSocket.Listen = mqtt, web })
	n.makeQueue("orders", "work", api.QueueSpec{})
	n.publish(n.queues(), &nats.Msg{Subject: "orders.first"})

	browser, err := dialNATS("ws://" + web)
	require.NoError(t, err)
	defer browser.Close()
	require.NoError(t, browser.Publish("orders.web", []byte("of a browser")))
	require.NoError(t, browser.FlushTimeout(wait.Timeout))

	device := connectDevice(t, mqtt)
	_, err = device.Write(mqttPacket(0x30, mqttText("orders/device/7")+"of a device"))
	require.NoError(t, err)

	got := map[string]string{}
	for len(got) < 3 {
		taken := call(n, &api.Take, &api.TakeRequest{Queue: "work", Max: 10, Wait: operation.Duration(time.Minute)})
		require.NotEmpty(t, taken.Messages, fmt.Sprint(got))
		for _, m := range taken.Messages {
			got[m.Key] = string(m.Bytes())
		}
	}
	require.Equal(t, map[string]string{"first": "", "web": "of a browser", "device.7": "of a device"}, got)
}
