package broker_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	"nekoq/services/clock"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// startLegacy starts a cluster at version 3, where nats-server serves MQTT.
func startLegacy(t *testing.T, size int, deps server.Deps) *nodes.Cluster {
	return nodes.NewCluster(t, nodes.Options{Nodes: size, Setup: func(n *nodes.Node) {
		enableNATS(&n.Config)
		nodes.TolerateStalls(&n.Config)
		n.Config.MQTT.Listen = freeAddr(t)
		n.Deps = deps
		n.Deps.ClusterVersion = 3
	}})
}

// legacyNode returns a running member of such a cluster, and its MQTT address.
func legacyNode(t *testing.T, n *nodes.Node) (*node, string) {
	return &node{t, n.App, n.Client()}, n.Config.MQTT.Listen
}

// device is a client of MQTT 3.1.1.
type device struct {
	net.Conn
	t *testing.T
}

func connectDevice(t *testing.T, addr string) *device { return connectDeviceAs(t, addr, "device") }

// connectDeviceAs tries until it is let in: a new cluster has no streams at first.
func connectDeviceAs(t *testing.T, addr, id string) *device {
	d := &device{t: t}
	wait.For(t, "the device is let in", func() bool {
		var err error
		if d.Conn, err = net.Dial("tcp", addr); err != nil {
			return false
		}
		if d.exchange(0x10, mqttText("MQTT")+"\x04\x02\x00\x3c"+mqttText(id)) == "\x20\x02\x00\x00" {
			return true
		}
		_ = d.Close()
		return false
	})

	t.Cleanup(func() { _ = d.Close() })
	return d
}

// exchange sends a packet, and returns the four bytes of the response or the text of an error.
func (d *device) exchange(kind byte, body string) string {
	answer := make([]byte, 4)
	_, err := d.Write(mqttPacket(kind, body))
	if err == nil {
		_, err = io.ReadFull(d, answer)
	}
	if err != nil {
		return err.Error()
	}
	return string(answer)
}

const packetID = "\x00\x01"

func (d *device) publishQoS1(topic, text string) {
	require.Equal(d.t, "\x40\x02"+packetID, d.exchange(0x32, mqttText(topic)+packetID+text))
}

func (d *device) publishQoS2(topic, text string) {
	require.Equal(d.t, "\x50\x02"+packetID, d.exchange(0x34, mqttText(topic)+packetID+text))
	require.Equal(d.t, "\x70\x02"+packetID, d.exchange(0x62, packetID))
}

// takeTexts takes and acknowledges count messages.
func (n *node) takeTexts(queue string, count int) (texts []string) {
	n.t.Helper()
	for len(texts) < count {
		taken, err := n.client.MQ().Take(n.t.Context(), api.TakeRequest{Queue: queue, Max: 1, Wait: operation.Duration(time.Minute)})
		require.NoError(n.t, err)
		require.NotEmpty(n.t, taken, "after %q", texts)
		require.NoError(n.t, n.client.MQ().Ack(n.t.Context(), queue, taken...))
		texts = append(texts, string(taken[0].Bytes()))
	}
	return texts
}

// requireRelayed waits until the stream of MQTT is empty, and wants the queue to have got count messages in all.
func (n *node) requireRelayed(queue string, count uint64) {
	n.t.Helper()
	js, err := jetstream.New(n.connect(), patientAPI)
	require.NoError(n.t, err)
	wait.For(n.t, "the stream of MQTT is empty", func() bool {
		stream, err := js.Stream(attempt(n.t), "$MQTT_msgs")
		return err == nil && stream.CachedInfo().State.Msgs == 0
	})
	require.Equal(n.t, count, call(n, &api.GetQueue, &api.GetQueueRequest{Queue: queue}).Groups[0].Published)
}

func TestMQTTMessagesAreStoredOnceAndInOrder(t *testing.T) {
	t.Parallel()
	n, addr := legacyNode(t, startLegacy(t, 1, server.Deps{}).Nodes[0])
	n.makeQueue("orders", "work", api.QueueSpec{})
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "small", TopicSpec: api.TopicSpec{MaxMessageBytes: 64}})
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "closed", TopicSpec: api.TopicSpec{Producers: []string{"others"}}})
	d := connectDevice(t, addr)

	// Messages that match no topic are removed from the stream.
	d.publishQoS1("no/topic", "")
	d.publishQoS1("small", strings.Repeat("x", 100))
	d.publishQoS1("closed", "")

	// The copies for subscribers come over the client connection of the bridge, then over that of the leaf.
	var want []string
	for i := range 20 {
		server.Find[*broker.Door](n.app).SetLeading(i < 10)
		want = append(want, fmt.Sprint("one", i), fmt.Sprint("two", i))
		d.publishQoS1("orders/a", want[2*i])
		d.publishQoS2("orders", want[2*i+1])
	}
	require.Equal(t, want, n.takeTexts("work", len(want)))

	// A NATS client passes a message on with the header of MQTT.
	require.NoError(t, n.connect().PublishMsg(&nats.Msg{Subject: "orders.a", Header: nats.Header{"Nmqtt-Pub": {"1"}}, Data: []byte("passed on")}))
	require.Equal(t, []string{"passed on"}, n.takeTexts("work", 1))
	n.requireRelayed("work", 41)
}

// A full queue rejects messages that were already acknowledged to the device. They block no other topic,
// survive a restart, and arrive when the queue has space.
// resume connects with a persistent session.
func resume(t *testing.T, addr, token string) *device {
	d := &device{t: t}
	wait.For(t, "the device is let in", func() bool {
		var err error
		d.Conn, err = net.Dial("tcp", addr)
		require.NoError(t, err)
		conn := d.Conn
		t.Cleanup(func() { _ = conn.Close() })
		ack := d.exchange(0x10, mqttText("MQTT")+"\x04\xc0\x00\x3c"+mqttText("a.device")+mqttText("device")+mqttText(token))
		return ack[0] == 0x20 && ack[3] == 0
	})
	return d
}

func TestReleaseOutlivesAnUnavailableStream(t *testing.T) {
	t.Parallel()
	n, addr := legacyNode(t, startLegacy(t, 1, server.Deps{}).Leader())
	n.makeQueue("orders", "work", api.QueueSpec{})
	d := resume(t, addr, "unused")
	js, err := jetstream.New(n.connect(), patientAPI)
	require.NoError(t, err)
	storeSubjects := func(subjects ...string) {
		stream, err := js.Stream(t.Context(), "$MQTT_msgs")
		require.NoError(t, err)
		stream.CachedInfo().Config.Subjects = subjects
		_, err = js.UpdateStream(t.Context(), stream.CachedInfo().Config)
		require.NoError(t, err)
	}

	require.Equal(t, "\x50\x02"+packetID, d.exchange(0x34, mqttText("orders")+packetID+"held"))
	storeSubjects("$MQTT.nothing") // as without a leader
	require.NotEqual(t, "\x70\x02"+packetID, d.exchange(0x62, packetID))
	storeSubjects("$MQTT.msgs.>")

	d = resume(t, addr, "unused")
	require.Equal(t, "\x70\x02"+packetID, d.exchange(0x62, packetID))
	d.publishQoS2("orders", "next")
	n.requireRelayed("work", 2)
	require.Equal(t, []string{"held", "next"}, n.takeTexts("work", 2))
}

func TestReleaseNeedsPermission(t *testing.T) {
	t.Parallel()
	n, addr := legacyNode(t, startLegacy(t, 1, server.Deps{}).Leader())
	n.makeQueue("orders", "work", api.QueueSpec{})
	n.makeQueue("private", "work", api.QueueSpec{})
	d := resume(t, addr, n.enableAuth("allow write topic/orders"))

	d.publishQoS2("private", "forbidden")
	d.publishQoS2("orders", "allowed")
	require.Equal(t, []string{"allowed"}, n.takeTexts("work", 1))
}

func TestPendingMQTTMessagesSurviveRestart(t *testing.T) {
	t.Parallel()
	member := startLegacy(t, 1, server.Deps{}).Nodes[0]
	n, addr := legacyNode(t, member)
	n.makeQueue("orders", "work", api.QueueSpec{MaxMessages: 1})
	n.makeQueue("news", "readers", api.QueueSpec{})

	d := connectDevice(t, addr)
	d.publishQoS1("orders", "a")
	d.publishQoS1("orders", "b")
	d.publishQoS1("news", "c")
	require.Equal(t, []string{"c"}, n.takeTexts("readers", 1))
	require.NoError(t, n.client.Close())
	member.Stop()

	n, _ = legacyNode(t, member.Start().WaitReady())
	require.Equal(t, []string{"a", "b"}, n.takeTexts("work", 2))
	n.requireRelayed("work", 2)
}

func TestMQTTMessagesOutliveTheLeader(t *testing.T) {
	t.Parallel()
	c := startLegacy(t, 3, server.Deps{})
	leader := c.Leader()
	other, addr := legacyNode(t, c.Running(leader)[0])
	other.makeQueue("orders", "work", api.QueueSpec{MaxMessages: 1})

	// The first publish to a new stream can end the connection, without an acknowledgement.
	var d *device
	wait.For(t, "a publish is acknowledged", func() bool {
		d = connectDevice(t, addr)
		return d.exchange(0x32, mqttText("other")+packetID) == "\x40\x02"+packetID
	})
	d.publishQoS1("orders", "a")
	d.publishQoS1("orders", "b")
	leader.Stop()

	require.ElementsMatch(t, []string{"a", "b"}, other.takeTexts("work", 2))
	other.requireRelayed("work", 2)
}

func TestMQTTOverWebSocketOnAnyPath(t *testing.T) {
	t.Parallel()
	web := freeAddr(t)
	startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.MQTT.Listen, cfg.WebSocket.Listen = freeAddr(t), web })

	for _, path := range []string{"/", "/ws", "/mqtt"} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+web+path, nil)
		require.NoError(t, err)
		request.Header = http.Header{
			"Connection": {"Upgrade"}, "Upgrade": {"websocket"},
			"Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="}, "Sec-Websocket-Protocol": {"mqtt"},
		}

		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, "mqtt", response.Header.Get("Sec-WebSocket-Protocol"), path)
	}
}

type clockAhead struct {
	clock.Clock
	by atomic.Int64
}

func (c *clockAhead) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.by.Load())) }

func TestMQTTClientIDsHaveOwners(t *testing.T) {
	t.Parallel()
	ahead := &clockAhead{Clock: clock.System()}
	n, addr := legacyNode(t, startLegacy(t, 1, server.Deps{Auth: secretFor("ann"), Clock: ahead}).Nodes[0])
	const keep, clean = "\x80", "\x82"
	const fresh, resumed, refused = "\x20\x02\x00\x00", "\x20\x02\x01\x00", "\x20\x02\x00\x05"
	visit := func(user, id, flags string) string {
		conn, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		answer := (&device{conn, t}).exchange(0x10, mqttText("MQTT")+"\x04"+flags+"\x00\x3c"+mqttText(id)+mqttText(user))
		require.NoError(t, conn.Close())
		wait.For(t, "the device has left", func() bool { return len(n.nats().Connections) == 0 })
		return answer
	}

	require.Equal(t, fresh, visit("dan", "meter", keep))
	require.Equal(t, fresh, visit("dan", "once", clean))
	require.Equal(t, refused, visit("c.t", "meter", keep))
	require.Equal(t, refused, visit("c.t", "meter", clean))

	// Later the id without a session is free again, and the other one is not.
	ahead.by.Store(int64(time.Minute))
	wait.For(t, "the id is free", func() bool { return visit("c.t", "once", clean) == fresh })
	require.Equal(t, refused, visit("c.t", "meter", clean))
	require.Equal(t, resumed, visit("dan", "meter", keep))
	wait.For(t, "an administrator takes it", func() bool { return visit("ann", "meter", clean) == fresh })
}

// That port would bypass TLS and the client certificates that it requires.
func TestPrivateMQTTPortAdmitsNobody(t *testing.T) {
	t.Parallel()
	n, addr := legacyNode(t, startLegacy(t, 1, server.Deps{}).Nodes[0])
	connectDevice(t, addr)

	_, response := dialDevice(t, fmt.Sprint("127.0.0.1:", server.Find[*broker.Door](n.app).PrivateMQTTPort()), cleanSession, "local")
	require.Equal(t, disconnected, response)
}

func TestMQTTDoesNotAcknowledgeWhatIsTooLargeForAnEventLog(t *testing.T) {
	t.Parallel()
	n, addr := legacyNode(t, nodes.Local(t, enableNATS, func(cfg *configs.Config) { cfg.MQTT.Listen = freeAddr(t) }))
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log", MaxMessageBytes: 200}})

	d := connectDevice(t, addr)
	require.Equal(t, "\x40\x02\x00\x01", d.exchange(0x32, mqttText("events/a")+"\x00\x01small"))
	require.Equal(t, "EOF", d.exchange(0x32, mqttText("events/a")+"\x00\x02"+strings.Repeat("x", 200)))
}
