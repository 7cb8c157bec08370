package mqtt_test

import (
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	access "nekoq/services/access/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
	mqtt "nekoq/test/mqttclient"
	"nekoq/test/nodes"
)

// broker is a node with the MQTT listener. It works inside virtual.Test, where it has no NATS listener.
type broker struct {
	*nodes.Node
	t     *testing.T
	token string // of root, once authentication is enabled
	sdk   *client.Client
}

func configure(t *testing.T, changes []func(*configs.Config)) func(*configs.Config) {
	return func(cfg *configs.Config) {
		cfg.MQTT.Listen = loopback.Addr(t)
		cfg.Services = configs.Services{MQ: true, Warehouse: true}
		for _, change := range changes {
			change(cfg)
		}
	}
}

func startBroker(t *testing.T, changes ...func(*configs.Config)) *broker {
	t.Helper()
	return &broker{Node: nodes.Local(t, configure(t, changes)), t: t}
}

// startCluster returns three nodes, the leader first.
func startCluster(t *testing.T, changes ...func(*configs.Config)) (c *nodes.Cluster, brokers []*broker) {
	t.Helper()
	c = nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) { configure(t, changes)(&n.Config) }})
	for _, n := range append([]*nodes.Node{c.Leader()}, c.Followers()...) {
		b := &broker{Node: n, t: t}
		wait.For(t, "MQTT is open", func() bool {
			d, ack, err := mqtt.Open(b.socket(), mqtt.Options{})
			return d.Close() == nil && err == nil && ack.Code == 0
		})
		brokers = append(brokers, b)
	}
	return c, brokers
}

func (b *broker) admin() *client.Client {
	if b.sdk == nil {
		b.sdk = nodes.Connect(b.t, client.Config{Endpoints: []string{b.Config.Native.Listen}, NoDiscovery: true, Token: b.token})
	}
	return b.sdk
}

// call runs an operation with all permissions.
func call[Q, A any](b *broker, op *operation.Call[Q, A], req *Q) *A {
	b.t.Helper()
	resp, err := client.Call(b.t.Context(), b.admin(), op, req)
	require.NoError(b.t, err)
	return resp
}

// addUser enables authentication, and returns the login of a new user with a role of the same name.
func (b *broker) addUser(name string, rules ...string) mqtt.Options {
	b.t.Helper()
	tokenFor := func(name string) string {
		call(b, &access.SetUser, &access.SetUserRequest{User: name, Roles: &[]string{name}})
		return call(b, &access.CreateToken, &access.CreateTokenRequest{User: name}).Text
	}
	if b.token == "" {
		token := tokenFor("root")
		call(b, &access.Enable, &access.EnableRequest{})
		require.NoError(b.t, b.sdk.Close())
		b.token, b.sdk = token, nil
	}

	b.setRules(name, rules...)
	return mqtt.Options{User: name, Password: tokenFor(name)}
}

func (b *broker) setRules(name string, rules ...string) {
	b.t.Helper()
	call(b, &access.SetRole, &access.SetRoleRequest{Role: name, Rules: rules})
}

func (b *broker) makeQueue(topic, queue string, spec api.QueueSpec) {
	b.t.Helper()
	call(b, &api.SetTopic, &api.SetTopicRequest{Topic: topic})
	call(b, &api.SetQueue, &api.SetQueueRequest{Queue: queue, QueueSpec: spec})
	call(b, &api.Bind, &api.Binding{Topic: topic, Queue: queue})
}

// take takes and acknowledges the next message of a queue.
func (b *broker) take(queue string) api.Message {
	b.t.Helper()
	taken := call(b, &api.Take, &api.TakeRequest{Queue: queue, Wait: operation.Duration(wait.Timeout)}).Messages
	require.Len(b.t, taken, 1)
	call(b, &api.Settle, &api.SettleRequest{Queue: queue, Action: api.Ack, Receipts: []string{taken[0].Receipt}})
	return taken[0]
}

func (b *broker) group(queue string) api.Group {
	b.t.Helper()
	return call(b, &api.GetQueue, &api.GetQueueRequest{Queue: queue}).Groups[0]
}

func (b *broker) socket() net.Conn {
	b.t.Helper()
	socket, err := loopback.For(b.t).Dial(b.t.Context(), b.Config.MQTT.Listen)
	require.NoError(b.t, err)
	b.t.Cleanup(func() { _ = socket.Close() })
	return socket
}

// device is a client whose failures end the test.
type device struct {
	*mqtt.Client
	t       *testing.T
	connAck mqtt.Packet
	lastID  uint16
}

// try returns a device that may have been refused. Without a user, it logs in as root if it must.
func (b *broker) try(o mqtt.Options) *device {
	b.t.Helper()
	if o.User == "" {
		o.Password = b.token
	}
	c, ack, err := mqtt.Open(b.socket(), o)
	require.NoError(b.t, err)
	return &device{Client: c, t: b.t, connAck: ack}
}

func (b *broker) connect(o mqtt.Options) *device {
	b.t.Helper()
	d := b.try(o)
	require.Zero(b.t, d.connAck.Code, reasonIn(d.connAck))
	return d
}

// lasting returns o with a session that is resumed, and lasts for an hour.
func lasting(id string, o mqtt.Options) mqtt.Options {
	o.ID, o.Resume, o.Properties = id, true, append(o.Properties, mqtt.Property{ID: mqtt.SessionExpiry, Number: 3600})
	return o
}

func reasonIn(p mqtt.Packet) string { return p.Properties.Get(mqtt.ReasonString).Value }

func (d *device) expect(kind byte) mqtt.Packet {
	d.t.Helper()
	require.NoError(d.t, d.SetReadDeadline(time.Now().Add(wait.Timeout)))
	p, err := d.Next()
	require.NoError(d.t, err)
	require.Equal(d.t, kind, p.Type, "%+v", p)
	return p
}

// expectNothing is for virtual time.
func (d *device) expectNothing(during time.Duration) {
	d.t.Helper()
	require.NoError(d.t, d.SetReadDeadline(time.Now().Add(during)))
	p, err := d.Next()
	require.ErrorIs(d.t, err, os.ErrDeadlineExceeded, "%+v", p)
}

// expectClose returns the reason string.
func (d *device) expectClose(code byte) string {
	d.t.Helper()
	p := d.expect(mqtt.Disconnect)
	require.Equal(d.t, code, p.Code, reasonIn(p))
	_, err := d.Next()
	require.Error(d.t, err)
	return reasonIn(p)
}

// receive returns the next message, and acknowledges one of QoS 1.
func (d *device) receive() mqtt.Message {
	d.t.Helper()
	p := d.expect(mqtt.Publish)
	if p.QoS == 1 {
		require.NoError(d.t, d.Ack(mqtt.PubAck, p.ID, 0))
	}
	return p.Message
}

func (d *device) payloads(n int) (all []string) {
	d.t.Helper()
	for range n {
		all = append(all, d.receive().Payload)
	}
	return all
}

// send sends a PUBLISH without waiting, and returns its ID.
func (d *device) send(m mqtt.Message) uint16 {
	d.t.Helper()
	d.lastID++
	require.NoError(d.t, d.Publish(d.lastID, m))
	return d.lastID
}

// publish publishes with QoS 1, and returns the reason code.
func (d *device) publish(topic, payload string) byte {
	d.t.Helper()
	d.send(mqtt.Message{Topic: topic, Payload: payload, QoS: 1})
	return d.expect(mqtt.PubAck).Code
}

func (d *device) retain(topic, payload string) {
	d.t.Helper()
	d.send(mqtt.Message{Topic: topic, Payload: payload, QoS: 1, Retain: true})
	require.Zero(d.t, d.expect(mqtt.PubAck).Code)
}

// trySubscribe returns the reason code.
func (d *device) trySubscribe(filter string, options byte) byte {
	d.t.Helper()
	d.lastID++
	require.NoError(d.t, d.Subscribe(d.lastID, nil, options, filter))
	return d.expect(mqtt.SubAck).Codes[0]
}

func (d *device) subscribe(filter string, options byte) *device {
	d.t.Helper()
	require.Equal(d.t, options&3, d.trySubscribe(filter, options))
	return d
}

// leave disconnects, and waits until the session is offline.
func (d *device) leave() {
	d.t.Helper()
	require.NoError(d.t, d.Send(mqtt.Disconnect<<4, ""))
	_, err := d.Next()
	require.Error(d.t, err)
	require.NoError(d.t, d.Close())
}

func (b *broker) takeText(queue string) string {
	b.t.Helper()
	m := b.take(queue)
	return string(m.Bytes())
}
