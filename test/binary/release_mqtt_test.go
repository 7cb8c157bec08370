package binary_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
	mqtt "nekoq/test/mqttclient"
	"nekoq/test/release"
)

const (
	meterID     = "meter 7.b"
	heldID      = 41 // the packet ID of the first publish without its PUBREL
	manyQueued  = 520
	largeQueued = 3
)

var (
	largePayload = strings.Repeat("x", 900<<10)
	oddTopics    = []string{"/", "/odd", "odd", "odd.dot/ü:1", "odd/", "odd//level"}
)

// storedMQTT is what the devices remember of their work with the release.
type storedMQTT struct {
	tokens      map[string]string // by user
	awaitsComp  uint16            // the packet ID of a delivery that has its PUBREC
	meterQueued []string
}

func TestMQTTOfVersion3(t *testing.T) {
	t.Parallel()
	c := startMQTTVersion3(t, 0)
	n := c.Nodes[0]
	s := fillMQTT(c, n)

	t.Run("backup", func(t *testing.T) {
		restored := prepareMQTTCluster(t, 0)
		restored.restoreFrom(binaryOf(t, release.Version3Commit), n)

		// Unless the import is faster, this interrupts it within a backlog.
		target := restored.Nodes[0]
		wait.For(t, "the import has begun", func() bool { return restored.mqttTotals(target).Backlog.Messages > 0 })
		target.Kill()
		restored.Restart(target)
		s.use(restored, target)
	})

	n.Terminate()
	t.Run("missing stream", func(t *testing.T) {
		damaged := prepareMQTTCluster(t, 0)
		damaged.Nodes[0].Token = n.Token
		require.NoError(t, os.CopyFS(damaged.Nodes[0].Dir, os.DirFS(n.Dir)))
		s.skipRetained(damaged, damaged.Nodes[0])
	})

	n.UseBinary(bin)
	c.Restart(n)
	s.use(c, n)

	// A second start imports nothing again.
	c.upgrade(n)
	s.connect(t, n, "ann", meterID).requireNext()
	require.NotContains(t, n.Logs(), "mqtt: imported")
	require.Empty(t, c.queues().drain("orders", 0))
}

// All nodes stop for the upgrade, and one fails between the rise of the version and the end of the import.
func TestMQTTInAClusterOfVersion3(t *testing.T) {
	t.Parallel()
	c := startMQTTVersion3(t, 3)
	first, last := c.Nodes[0], c.Nodes[2]
	s := fillMQTT(c, first)

	// The last subscription is younger than a message that the stream keeps, and has acknowledged nothing.
	writer := s.connect(t, last, "root", "reporter")
	keeper := s.connect(t, first, "root", "keeper")
	keeper.subscribe(1, "news")
	keeper.disconnect()
	writer.publish(mqtt.Message{Topic: "news", Payload: "before", QoS: 1})
	reader := s.connect(t, first, "root", "reader")
	reader.subscribe(1, "news")
	writer.publish(mqtt.Message{Topic: "news", Payload: "after", QoS: 1})
	reader.expect(mqtt.Publish)
	reader.disconnect()

	for _, n := range c.Nodes {
		n.Terminate()
	}
	startAll(t, bin, c.Nodes...)
	c.Nodes[1].Kill()
	s.connect(t, last, "root", "reader").requireNext("news=after qos=1")
	c.Restart(c.Nodes[1])

	s.use(c, first)
	c.RequireEqualHashes()
}

// The subscriptions, backlogs and names of 0.5.0 keep their meaning.
func TestMQTTOfVersion4(t *testing.T) {
	t.Parallel()
	c := prepareMQTTCluster(t, 0)
	c.startWith(binaryOf(t, release.Version4Commit))
	n := c.Nodes[0]
	setRules := func(rule string) { c.write(n, "PUT", "/v1/auth/roles/ann", `{"rules":["`+rule+`"]}`) }
	setRules("allow read topic/orders")
	c.write(n, "PUT", "/v1/mq/topics/orders", `{"level":"at_most_once"}`)
	c.write(n, "PUT", "/v1/auth/users/ann", `{"roles":["ann"]}`)
	tokenOf := func(user string) string {
		_, created := harness.Call(t, n, "POST", "/v1/auth/tokens", `{"user":"`+user+`"}`)
		return jsonField(t, created, "token")
	}

	ann := mqtt.Options{ID: "ann", Resume: true, Password: tokenOf("ann")}
	panel := mqtt.Options{ID: "panel", Resume: true, Password: tokenOf("root")}
	sender := mqtt.Options{ID: "sender", Password: panel.Password}
	for filter, options := range map[string]mqtt.Options{"orders/#": ann, "door": panel} {
		d := connectDevice(t, n, options)
		d.subscribe(1, filter)
		d.disconnect()
	}
	old := mqtt.Message{Topic: "door", Payload: "old", QoS: 1}
	connectDevice(t, n, sender).publish(old, old, old)
	c.upgrade(n)
	writer := connectDevice(t, n, sender)

	// A subscription without recorded rules stores every message, and the delivery checks the permission.
	setRules("allow read key/other")
	writer.publish(mqtt.Message{Topic: "orders/1", Payload: "meanwhile", QoS: 1})
	setRules("allow read topic/orders")
	connectDevice(t, n, ann).requireNext("orders/1=meanwhile qos=1")

	// A message with QoS 0 waits for a backlog that has no positions.
	panel.Version, panel.Properties = 5, mqtt.Properties{{ID: mqtt.ReceiveMaximum, Number: 1}}
	slow := connectDevice(t, n, panel)
	writer.subscribe(0, "door")
	require.NoError(t, writer.Publish(0, mqtt.Message{Topic: "door", Payload: "new"}))
	writer.requireNext("door=new qos=0")
	slow.requireNext("door=old qos=1", "door=old qos=1", "door=old qos=1", "door=new qos=0")

	// A percent sign in a topic is not escaped in its subject.
	conn := connectNATS(t, n, n.NATS)
	subject, err := conn.SubscribeSync("u.a%20b")
	require.NoError(t, err)
	require.NoError(t, conn.Flush())
	require.NoError(t, writer.Publish(0, mqtt.Message{Topic: "u/a%20b"}))
	_, err = subject.NextMsg(wait.Timeout)
	require.NoError(t, err)
}

func (c *cluster) queues() *queues { return &queues{c, c.T, c.Client.MQ()} }

func (s *storedMQTT) connect(t *testing.T, n *process.Nekoq, user, id string) *device {
	return connectDevice(t, n, mqtt.Options{ID: id, Resume: true, Password: s.tokens[user]})
}

func fillMQTT(c *cluster, n *process.Nekoq) *storedMQTT {
	t, s := c.T, &storedMQTT{tokens: map[string]string{}}
	c.write(n, "PUT", "/v1/auth/roles/devices", `{"rules":["allow read,write topic/a","allow read,write topic/orders"]}`)
	c.write(n, "PUT", "/v1/auth/users/ann", `{"roles":["devices"]}`)
	c.write(n, "PUT", "/v1/auth/users/bob", `{"roles":["devices"]}`)
	for _, user := range []string{"root", "ann", "bob"} {
		_, created := harness.Call(t, n, "POST", "/v1/auth/tokens", `{"user":"`+user+`"}`)
		s.tokens[user] = jsonField(t, created, "token")
	}
	_, narrowed := harness.Call(t, n, "POST", "/v1/auth/tokens", `{"user":"bob","rules":["allow write topic/orders"]}`)
	s.tokens["bob for orders"] = jsonField(t, narrowed, "token")
	c.write(n, "PUT", "/v1/mq/topics/a", `{"level":"at_most_once"}`)
	c.queues().route("orders", client.TopicSpec{}, client.QueueSpec{}, "")
	c.queues().route("private", client.TopicSpec{}, client.QueueSpec{}, "")
	c.queues().route("narrow", client.TopicSpec{}, client.QueueSpec{MaxMessages: 1}, "")

	writer := connectDevice(t, n, mqtt.Options{ID: "writer", Password: s.tokens["root"]})
	s.fillBacklogs(t, n, writer)
	s.fillExchanges(t, n, writer)

	for _, topic := range append([]string{"odd/deleted"}, oddTopics...) {
		writer.publish(mqtt.Message{Topic: topic, Payload: "replaced", QoS: 1, Retain: true}, mqtt.Message{Topic: topic, Payload: "on", QoS: 1, Retain: true})
	}
	writer.publish(mqtt.Message{Topic: "odd/deleted", QoS: 1, Retain: true})
	writer.publish(mqtt.Message{Topic: "spBv1.0/plant/NBIRTH/edge", Payload: "its certificate is not imported", QoS: 1})

	for _, payload := range numbers(2) {
		writer.publish(mqtt.Message{Topic: "narrow", Payload: payload, QoS: 1})
	}
	writer.disconnect()
	return s
}

// fillBacklogs leaves two sessions with queued messages.
func (s *storedMQTT) fillBacklogs(t *testing.T, n *process.Nekoq, writer *device) {
	meter := s.connect(t, n, "ann", meterID)
	meter.subscribe(1, "a/#")
	meter.subscribe(2, "a/+/exact")
	meter.subscribe(0, "orders/live")
	writer.publish(mqtt.Message{Topic: "a/b", Payload: "acknowledged", QoS: 1})
	meter.take()
	writer.publish(mqtt.Message{Topic: "a/b", Payload: "sent", QoS: 1})
	meter.expect(mqtt.Publish)
	meter.disconnect()

	writer.publish(mqtt.Message{Topic: "a", Payload: "parent", QoS: 2})
	writer.publish(mqtt.Message{Topic: "a/b.c/exact", Payload: "overlap", QoS: 2})
	s.meterQueued = []string{"a/b=sent qos=1", "a=parent qos=1", "a/b.c/exact=overlap qos=2"}

	var many []mqtt.Message
	for i, payload := range numbers(manyQueued) {
		if i < largeQueued {
			payload += largePayload
		}
		many = append(many, mqtt.Message{Topic: "a/many", Payload: payload, QoS: 1})
		s.meterQueued = append(s.meterQueued, describeMessage(many[i]))
	}
	writer.publish(many...)

	late := s.connect(t, n, "bob", "late")
	late.subscribe(1, "a/+")
	late.disconnect()
	shared := mqtt.Message{Topic: "a/shared", Payload: largePayload[:1000], QoS: 1}
	writer.publish(shared)
	s.meterQueued = append(s.meterQueued, describeMessage(shared))
}

// fillExchanges leaves exchanges of QoS 2 unfinished, in both directions.
func (s *storedMQTT) fillExchanges(t *testing.T, n *process.Nekoq, writer *device) {
	receiver := s.connect(t, n, "ann", "receiver")
	receiver.subscribe(2, "orders/#")
	writer.publish(mqtt.Message{Topic: "orders/1", Payload: "received", QoS: 2})
	s.awaitsComp = receiver.expect(mqtt.Publish).ID
	require.NoError(t, receiver.Ack(mqtt.PubRec, s.awaitsComp, 0))
	receiver.expect(mqtt.PubRel)
	receiver.disconnect()

	sender := s.connect(t, n, "bob for orders", "sender.1")
	sender.hold(heldID, mqtt.Message{Topic: "orders/2", Payload: "first", Retain: true})
	sender.hold(heldID+1, mqtt.Message{Topic: "orders/2", Payload: "second", Retain: true})
	sender.hold(heldID+2, mqtt.Message{Topic: "private", Payload: "forbidden"})
	sender.hold(heldID+3, mqtt.Message{Topic: "a/held", Payload: "forbidden for the token", Retain: true})
	sender.disconnect()

	clean := connectDevice(t, n, mqtt.Options{ID: "clean", Password: s.tokens["bob"]})
	clean.hold(heldID, mqtt.Message{Topic: "orders/2", Payload: "abandoned", Retain: true})
	clean.disconnect()
}

// use requires everything that fillMQTT has stored, and consumes it.
func (s *storedMQTT) use(c *cluster, n *process.Nekoq) {
	t := c.T
	writer := connectDevice(t, n, mqtt.Options{ID: "writer", Password: s.tokens["root"]})
	_, ack, err := dialDevice(n, mqtt.Options{ID: meterID, Password: s.tokens["bob"]})
	require.NoError(t, err)
	require.EqualValues(t, 5, ack.Code, "the client ID has another owner")

	meter := s.connect(t, n, "ann", meterID)
	require.True(t, meter.isResumed)
	meter.requireNext(s.meterQueued...)
	late := s.connect(t, n, "bob", "late")
	late.requireNext(s.meterQueued[len(s.meterQueued)-1])

	s.finishExchanges(t, n)
	require.Equal(t, []string{"received", "first", "second"}, c.queues().drain("orders", 3))
	require.Empty(t, c.queues().drain("private", 0))

	// The subscriptions still apply.
	writer.publish(mqtt.Message{Topic: "orders/live", Payload: "new", QoS: 1})
	meter.requireNext("orders/live=new qos=0")
	writer.publish(mqtt.Message{Topic: "a/b/exact", Payload: "new", QoS: 2})
	meter.requireNext("a/b/exact=new qos=2")
	meter.disconnect()
	require.Equal(t, []string{"new"}, c.queues().drain("orders", 1))

	retained := []string{"orders/2=second qos=2"}
	for _, topic := range oddTopics {
		retained = append(retained, topic+"=on qos=1")
	}
	require.ElementsMatch(t, retained, c.retainedMQTT())

	// The stream of the messages stays until the full queue has taken them.
	c.awaitMQTTStreams(n, "$MQTT_msgs")
	require.ElementsMatch(t, numbers(2), c.queues().drain("narrow", 2))
	c.awaitMQTTStreams(n)
}

func (s *storedMQTT) finishExchanges(t *testing.T, n *process.Nekoq) {
	sender := s.connect(t, n, "bob for orders", "sender.1")
	sender.hold(heldID, mqtt.Message{Topic: "orders/2", Payload: "first", Retain: true, Dup: true})
	for id := range uint16(4) {
		require.NoError(t, sender.Ack(mqtt.PubRel, heldID+id, 0))
		sender.expect(mqtt.PubComp)
	}

	receiver := s.connect(t, n, "ann", "receiver")
	require.Equal(t, s.awaitsComp, receiver.expect(mqtt.PubRel).ID)
	require.NoError(t, receiver.Ack(mqtt.PubComp, s.awaitsComp, 0))
	receiver.requireNext("orders/2=first qos=2", "orders/2=second qos=2")
	receiver.disconnect()
}

// skipRetained starts a node that has lost the stream of the retained messages.
func (s *storedMQTT) skipRetained(c *cluster, n *process.Nekoq) {
	t := c.T
	lost, err := filepath.Glob(filepath.Join(n.Dir, "*/*/jetstream/*/streams/$MQTT_rmsgs"))
	require.NoError(t, err)
	require.Len(t, lost, 1)
	require.NoError(t, os.RemoveAll(lost[0]))
	c.Start()

	wait.For(t, "the problem is reported", func() bool {
		_, notices := harness.Call(t, n, "GET", "/v1/system/attention", "")
		return strings.Contains(notices, "mqtt_import_failed")
	})
	require.Contains(t, c.mqttTotals(n).Import.Problem, "$MQTT_rmsgs")
	_, ack, err := dialDevice(n, mqtt.Options{ID: "late", Password: s.tokens["bob"]})
	require.NoError(t, err)
	require.EqualValues(t, 3, ack.Code, "server unavailable")

	c.write(n, "POST", "/v1/mq/mqtt/import/skip", `{"stream":"$MQTT_rmsgs"}`)
	s.connect(t, n, "bob", "late").requireNext(s.meterQueued[len(s.meterQueued)-1])
	require.Equal(t, api.MQTTImport{Done: true, Skipped: []string{"$MQTT_rmsgs"}}, c.mqttTotals(n).Import)
}

func (c *cluster) mqttTotals(n *process.Nekoq) (totals api.MQTT) {
	status, body := harness.Call(c.T, n, "GET", "/v1/mq/mqtt", "")
	require.Equal(c.T, http.StatusOK, status, body)
	require.NoError(c.T, json.Unmarshal([]byte(body), &totals))
	return totals
}

func (c *cluster) retainedMQTT() (described []string) {
	list, err := client.Call(c.T.Context(), c.Client, &api.ListMQTTRetained, &api.ListMQTTRetainedRequest{})
	require.NoError(c.T, err)
	for _, m := range list.Messages {
		described = append(described, describeMessage(mqtt.Message{Topic: m.Topic, Payload: string(m.Bytes()), QoS: byte(m.QoS)}))
	}
	return described
}

// awaitMQTTStreams waits until only the given streams of nats-server's MQTT are left.
func (c *cluster) awaitMQTTStreams(n *process.Nekoq, want ...string) {
	js := c.queues().jetStream(n, "")
	wait.NoError(c.T, "the imported streams are deleted", func() error {
		var left []string
		names := js.StreamNames(c.T.Context())
		for name := range names.Name() {
			if slices.Contains(api.MQTTStreams, name) {
				left = append(left, name)
			}
		}
		if names.Err() == nil && !slices.Equal(left, want) {
			return fmt.Errorf("there are %q", left)
		}
		return names.Err()
	})
}
