package mqtt_test

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	naming "nekoq/naming/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
	"nekoq/test/nodes"
)

// These tests need the NATS listener, and so the real clock.

func withNATS(t *testing.T) func(*configs.Config) {
	return func(cfg *configs.Config) {
		cfg.NATS.Listen, cfg.NATS.Routes.Listen, cfg.WebSocket.Listen = loopback.Addr(t), loopback.Addr(t), loopback.Addr(t)
		nodes.TolerateStalls(cfg)
	}
}

func (b *broker) nats() *nats.Conn {
	conn, err := nats.Connect(b.Config.NATS.Listen, nats.Timeout(wait.Timeout))
	require.NoError(b.t, err)
	b.t.Cleanup(conn.Close)
	return conn
}

func TestSameMessagesAsNATS(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	b.makeQueue("orders", "work", api.QueueSpec{})
	conn, d := b.nats(), b.connect(mqtt.Options{ID: "meter"})
	sub, err := conn.SubscribeSync("orders.>")
	require.NoError(t, err)
	js, err := jetstream.New(conn)
	require.NoError(t, err)
	stream, err := js.CreateStream(wait.Context(t), jetstream.StreamConfig{Name: "LOG", Subjects: []string{"log.>"}})
	require.NoError(t, err)

	require.Zero(t, d.publish("log/a b", "captured"))
	wait.NoError(t, "the stream has the message", func() error {
		_, err := stream.GetLastMsgForSubject(wait.Context(t), "log.a%20b")
		return err
	})

	// A NATS client passes the copy on with its headers, which makes it a new message.
	d.send(mqtt.Message{Topic: "orders/a.b", Payload: "first", QoS: 1, Properties: mqtt.Properties{{ID: mqtt.UserProperty, Name: "zone", Value: "north"}}})
	d.expect(mqtt.PubAck)
	m, err := sub.NextMsg(wait.Timeout)
	require.NoError(t, err)
	require.Equal(t, []string{"orders.a//b", "north"}, []string{m.Subject, m.Header.Get("zone")})
	watcher := b.connect(mqtt.Options{}).subscribe("orders/#", 1).subscribe("#", 1)
	require.NoError(t, conn.PublishMsg(&nats.Msg{Subject: m.Subject, Header: m.Header, Data: []byte("passed on")}))
	require.Equal(t, mqtt.Message{Topic: "orders/a.b", Payload: "passed on", Properties: mqtt.Properties{{ID: mqtt.UserProperty, Name: "zone", Value: "north"}}}, watcher.receive())
	require.Equal(t, []string{"first", "passed on"}, []string{b.takeText("work"), b.takeText("work")})

	// The wildcard gets neither a second copy nor replies, and MQTT cannot call an API.
	require.NoError(t, conn.Publish(conn.NewInbox(), []byte("private")))
	require.Zero(t, d.publish("$JS/API/STREAM/DELETE/LOG", ""))
	require.NoError(t, conn.Publish("last", []byte("last")))
	require.Equal(t, "last", watcher.receive().Payload)
	_, err = stream.Info(wait.Context(t))
	require.NoError(t, err)
	require.EqualValues(t, 2, b.group("work").Published)

	listed := call(b, &api.GetNATS, &api.NATSRequest{}).Connections
	require.Equal(t, []any{"mqtt", "meter", int64(3)}, []any{listed[1].Kind, listed[1].Name, listed[1].In})
}

func TestRulesOfTopicsThatAreNotStored(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	conn, d := b.nats(), b.connect(mqtt.Options{})
	js, err := jetstream.New(conn)
	require.NoError(t, err)
	large := strings.Repeat("x", 100)

	for topic, c := range map[string]struct {
		spec   api.TopicSpec
		reason string
	}{
		"log":    {api.TopicSpec{Kind: "log", Producers: []string{"till"}}, "producer groups"},
		"closed": {api.TopicSpec{Level: api.AtMostOnce, Producers: []string{"till"}}, "producer groups"},
		"small":  {api.TopicSpec{Level: api.AtMostOnce, MaxMessageBytes: 64}, "at most 64"},
	} {
		call(b, &api.SetTopic, &api.SetTopicRequest{Topic: topic, TopicSpec: c.spec})
		sub, err := conn.SubscribeSync(topic)
		require.NoError(t, err)
		require.NoError(t, conn.Flush())

		d.send(mqtt.Message{Topic: topic, Payload: large})
		require.NotZero(t, d.publish(topic, large), topic)
		require.NoError(t, conn.Publish(topic, []byte(large)))
		_, err = js.Publish(wait.Context(t), topic, []byte(large))
		require.ErrorContains(t, err, c.reason)
		if c.spec.Level == api.AtMostOnce {
			_, err = client.Call(wait.Context(t), b.admin(), &api.CallTopic, &api.CallRequest{Topic: topic, Content: api.ContentOf([]byte(large))})
			require.ErrorContains(t, err, c.reason)
		}

		call(b, &api.Publish, &api.PublishRequest{Topic: topic, Producer: "till", Messages: []api.NewMessage{{Content: api.ContentOf([]byte("allowed"))}}})
		first, err := sub.NextMsg(wait.Timeout)
		require.NoError(t, err)
		require.Equal(t, "allowed", string(first.Data), topic)
	}

	// A message that fits does not clear the way for a larger one in the same read.
	sub, err := conn.SubscribeSync("small.a")
	require.NoError(t, err)
	for _, text := range []string{"before", large, "after"} {
		require.NoError(t, conn.Publish("small.a", []byte(text)))
	}
	for _, want := range []string{"before", "after"} {
		m, err := sub.NextMsg(wait.Timeout)
		require.NoError(t, err)
		require.Equal(t, want, string(m.Data))
	}
}

func TestQoS0BetweenNodes(t *testing.T) {
	t.Parallel()
	_, brokers := startCluster(t, withNATS(t))
	sender := brokers[0].connect(mqtt.Options{})
	d := brokers[1].connect(mqtt.Options{}).subscribe("t/#", 0)
	members := []*device{brokers[1].connect(mqtt.Options{}).subscribe("$share/g/jobs", 1), brokers[2].connect(mqtt.Options{}).subscribe("$share/g/jobs", 1)}

	// NATS tells the other nodes of a subscription in the background.
	conn := brokers[0].nats()
	for _, subject := range []string{"t", "jobs"} {
		wait.For(t, "the subscription is known", func() bool {
			_, err := conn.Request(subject, []byte("probe"), wait.Timeout/1000)
			return err == nats.ErrTimeout
		})
	}

	long := "t/" + strings.Repeat(" ", 2000) // too long for a subject
	for _, m := range []mqtt.Message{{Topic: "t/a b", Properties: requestProperties}, {Topic: long}, {Topic: "t", Payload: strings.Repeat("x", 1<<20)}} {
		sender.send(m)
		got := d.receive()
		for got.Payload == "probe" {
			got = d.receive()
		}
		require.Equal(t, m, got)
	}

	// A message that needs no log does not overtake one that does.
	var want []string
	for i := range 200 {
		want = append(want, fmt.Sprint(i))
		sender.send(mqtt.Message{Topic: "t/ordered", Payload: want[i], Retain: i%50 == 0})
	}
	require.Equal(t, want, d.payloads(len(want)))

	got := make(chan string, 100)
	for _, member := range members {
		go func() {
			for p, err := member.Next(); err == nil; p, err = member.Next() {
				if p.Payload != "probe" {
					got <- p.Payload
				}
			}
		}()
	}
	sender.send(mqtt.Message{Topic: "jobs", Payload: "from MQTT"})
	require.NoError(t, conn.Publish("jobs", []byte("from NATS")))
	require.ElementsMatch(t, []string{"from MQTT", "from NATS"}, []string{wait.Receive(t, "a job", got), wait.Receive(t, "a job", got)})
}

func TestWebSocket(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	dial := func(origin string) (*websocket.Conn, error) {
		conn, _, err := websocket.Dial(wait.Context(t), "ws://"+b.Config.WebSocket.Listen+"/any", &websocket.DialOptions{
			Subprotocols: []string{"mqtt"}, HTTPHeader: http.Header{"Origin": {origin}},
		})
		return conn, err
	}
	_, err := dial("http://other.test")
	require.ErrorContains(t, err, "403")

	conn, err := dial("http://" + b.Config.WebSocket.Listen)
	require.NoError(t, err)
	c, ack, err := mqtt.Open(websocket.NetConn(t.Context(), conn, websocket.MessageBinary), mqtt.Options{ID: "page"})
	require.NoError(t, err)
	require.Zero(t, ack.Code)

	d, payload := &device{Client: c, t: t}, strings.Repeat("x", 200_000)
	d.subscribe("t", 0).send(mqtt.Message{Topic: "t", Payload: payload})
	require.Equal(t, payload, d.receive().Payload)
	b.connect(mqtt.Options{ID: "page"})
	d.expectClose(0x8e)
}

func TestNodeRegistersItsMQTTPort(t *testing.T) {
	t.Parallel()
	_, brokers := startCluster(t, withNATS(t), func(cfg *configs.Config) { cfg.Services.Naming = true })
	b := brokers[0]
	_, port, _ := strings.Cut(b.Config.MQTT.Listen, ":")
	wait.For(t, "discovery has the port", func() bool {
		found, err := client.Call(t.Context(), b.admin(), &naming.Query, &naming.QueryRequest{Service: "nekoq"})
		return err == nil && slices.ContainsFunc(found.Instances, func(in naming.Instance) bool {
			return slices.ContainsFunc(in.Ports, func(p naming.Port) bool { return p.Name == "mqtt" && fmt.Sprint(p.Port) == port }) &&
				slices.ContainsFunc(in.Ports, func(p naming.Port) bool { return p.Name == "websocket" })
		})
	})
}

func TestChangingAnOverlappingFilterLosesNothing(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	older, newer := "site/+/power", "site/#"
	d := b.connect(mqtt.Options{}).subscribe(older, 0)
	conn := b.nats()

	const rounds, perRound = 60, 500
	for round := range rounds {
		for i := range perRound {
			require.NoError(t, conn.Publish("site.a.power", []byte(strconv.Itoa(i))))
		}
		require.NoError(t, conn.Flush())

		switch round % 4 {
		case 0, 2:
			require.NoError(t, d.Subscribe(1, nil, 0, newer))
		case 1:
			require.NoError(t, d.Unsubscribe(1, newer))
		case 3:
			require.NoError(t, d.Unsubscribe(1, older))
			older, newer = newer, older
		}

		next := 0
		for range perRound + 1 { // with the response
			p, err := d.Next()
			require.NoError(t, err)
			if p.Type == mqtt.Publish {
				require.Equal(t, strconv.Itoa(next), p.Payload)
				next++
			}
		}
	}
}

func TestManyOverlappingFiltersGetOneCopy(t *testing.T) {
	t.Parallel()
	b := startBroker(t, withNATS(t))
	filters := []string{"a/b/c", "a/b/+", "a/+/c", "a/+/+", "+/b/c", "+/b/+", "+/+/c", "a/b/#", "a/#"}
	devices := []*device{b.connect(mqtt.Options{})}
	for _, filter := range filters {
		devices[0].subscribe(filter, 0)
	}

	conn := b.nats()
	for _, filter := range filters {
		devices = append(devices, b.connect(mqtt.Options{}).subscribe(filter, 0))
		require.NoError(t, conn.Publish("a.b.c", []byte(filter)))
		require.NoError(t, conn.Flush())
		for _, d := range devices {
			require.Equal(t, filter, d.receive().Payload)
		}
	}
}
