package amqp_test

import (
	"crypto/tls"
	"net"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	access "nekoq/services/access/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/test/nodes"
)

// broker is a node with the AMQP listener. It works inside virtual.Test and on the real clock.
type broker struct {
	*nodes.Node
	t     *testing.T
	tls   *tls.Config    // for AMQP clients; nil for plaintext
	token string         // of root, once authentication is enabled
	sdk   *client.Client // see admin
}

func configure(t *testing.T, changes []func(*configs.Config)) func(*configs.Config) {
	return func(cfg *configs.Config) {
		cfg.AMQP.Listen = loopback.Addr(t)
		cfg.Services = configs.Services{MQ: true, Warehouse: true}
		for _, change := range changes {
			change(cfg)
		}
	}
}

// startBroker starts a LocalSwitch without authentication.
func startBroker(t *testing.T, changes ...func(*configs.Config)) *broker {
	t.Helper()
	return brokerOn(t, nodes.Local(t, configure(t, changes)))
}

// startCluster starts three nodes, and waits for the latest cluster version.
func startCluster(t *testing.T, changes ...func(*configs.Config)) *nodes.Cluster {
	t.Helper()
	return nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) { configure(t, changes)(&n.Config) }})
}

func brokerOn(t *testing.T, n *nodes.Node) *broker { return &broker{Node: n, t: t} }

// admin returns a client of the Go SDK with all permissions.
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

// enableAuth enables authentication, which closes the open connections. Later ones log in as root.
func (b *broker) enableAuth() {
	b.t.Helper()
	if b.token != "" {
		return
	}
	token := b.tokenFor("root")
	call(b, &access.Enable, &access.EnableRequest{})
	require.NoError(b.t, b.sdk.Close())
	b.token, b.sdk = token, nil
}

// addUser enables authentication, creates a user and a role of the same name, and returns a token.
func (b *broker) addUser(name string, rules ...string) string {
	b.t.Helper()
	b.enableAuth()
	b.setRules(name, rules...)
	return b.tokenFor(name)
}

func (b *broker) setRules(name string, rules ...string) {
	b.t.Helper()
	call(b, &access.SetRole, &access.SetRoleRequest{Role: name, Rules: rules})
}

func (b *broker) tokenFor(name string) string {
	b.t.Helper()
	call(b, &access.SetUser, &access.SetUserRequest{User: name, Roles: &[]string{name}})
	return call(b, &access.CreateToken, &access.CreateTokenRequest{User: name}).Text
}

// socket connects to the listener until the test ends.
func (b *broker) socket() net.Conn {
	b.t.Helper()
	socket, err := loopback.For(b.t).Dial(b.t.Context(), b.Config.AMQP.Listen)
	require.NoError(b.t, err)
	b.t.Cleanup(func() { _ = socket.Close() })
	if b.tls == nil {
		return socket
	}

	secure := tls.Client(socket, b.tls)
	require.NoError(b.t, secure.Handshake()) // a lazy one holds a mutex, which would stop virtual time
	return secure
}

func (b *broker) tryDial(login amqp091.Authentication) (*amqp091.Connection, error) {
	b.t.Helper()
	return amqp091.Open(b.socket(), amqp091.Config{
		SASL: []amqp091.Authentication{login}, Vhost: "/", Locale: "en_US", Heartbeat: 10 * time.Second,
	})
}

func (b *broker) dialAs(user, secret string) *amqp091.Connection {
	b.t.Helper()
	conn, err := b.tryDial(&amqp091.PlainAuth{Username: user, Password: secret})
	require.NoError(b.t, err)
	return conn
}

// login returns credentials with all permissions.
func (b *broker) login() (user, secret string) {
	if b.token == "" {
		return "guest", "guest"
	}
	return "root", b.token
}

func (b *broker) dial() *amqp091.Connection {
	b.t.Helper()
	return b.dialAs(b.login())
}

// channel opens a channel on a new connection.
func (b *broker) channel() *amqp091.Channel {
	b.t.Helper()
	return openChannel(b.t, b.dial())
}

func openChannel(t *testing.T, conn *amqp091.Connection) *amqp091.Channel {
	t.Helper()
	ch, err := conn.Channel()
	require.NoError(t, err)
	return ch
}

// requireException checks the reply code of an error, and a part of its text.
func requireException(t *testing.T, err error, code int, text string) {
	t.Helper()
	var e *amqp091.Error
	require.ErrorAs(t, err, &e)
	require.NotNil(t, e)
	require.Equal(t, code, e.Code, e.Reason)
	require.Contains(t, e.Reason, text)
}

// declareQueue declares a durable queue.
func declareQueue(t *testing.T, ch *amqp091.Channel, name string, args amqp091.Table) {
	t.Helper()
	_, err := ch.QueueDeclare(name, true, false, false, false, args)
	require.NoError(t, err)
}

// publishBodies publishes one message for each body, without waiting.
func publishBodies(t *testing.T, ch *amqp091.Channel, exchange, key string, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		require.NoError(t, ch.PublishWithContext(t.Context(), exchange, key, false, false, amqp091.Publishing{Body: []byte(body)}))
	}
}

// drainQueue removes the ready messages of a queue, and returns their bodies.
func drainQueue(t *testing.T, ch *amqp091.Channel, queue string) (bodies []string) {
	t.Helper()
	for {
		d, ok, err := ch.Get(queue, true)
		require.NoError(t, err)
		if !ok {
			return bodies
		}
		bodies = append(bodies, string(d.Body))
	}
}
