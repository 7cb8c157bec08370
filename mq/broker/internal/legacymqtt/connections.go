package legacymqtt

import (
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq/broker/internal/legacymqtt/mqttfilter"
	"nekoq/services/doors"
)

// serveMQTTConn hands a connection to the server, which has no option for a custom MQTT listener. A proxy
// would avoid the private method, but triple the file descriptors of every device. If a new version drops
// the method, the build fails.
//
//go:linkname serveMQTTConn github.com/nats-io/nats-server/v2/server.(*Server).createMQTTClient
func serveMQTTConn(srv *server.Server, conn net.Conn, webSocket unsafe.Pointer) (client unsafe.Pointer)

// finishTime is how long the server has to finish the packets that it has read, before the upgrade closes a connection.
const finishTime = time.Second

// Serve passes a connection to nats-server. It returns when that has closed it, or at the upgrade.
func (h *Hooks) Serve(socket net.Conn) {
	c := &conn{Conn: socket, hooks: h, closed: make(chan struct{})}
	defer c.Close()
	b := h.Current()
	if b == nil || wake.IsClosed(h.closing) {
		return
	}

	c.filter = &mqttfilter.Filter{
		Source: (*source)(c), MaxPacketBytes: h.MaxPacketBytes, BeforeSubscribe: h.awaitRetained,
		BeforeRelease: func(clientID string, packetID uint16) error { return c.storeReleased(b, clientID, packetID) },
		OnReject:      func(err error) { h.Log.Info("nats: disconnecting an MQTT client", "error", err) },
	}
	serveMQTTConn(b.Server, c, nil)
	select {
	case <-c.closed:
	case <-h.closing:
		sleep.Unless(c.closed, finishTime)
	}
}

// Addr is the remote address of an MQTT client.
type Addr struct {
	net.Addr
	TLS  *tls.ConnectionState // nil without TLS
	conn *conn
}

// Admit says that the client has logged in, and to which subjects it may publish.
func (a Addr) Admit(mayPublish func(subject string) bool) { a.conn.mayPublish.Store(&mayPublish) }

// conn puts a filter between an MQTT client and the server.
type conn struct {
	net.Conn
	hooks   *Hooks
	filter  *mqttfilter.Filter
	closed  chan struct{}
	closing sync.Once

	mayPublish atomic.Pointer[func(subject string) bool] // nil before the login
}

func (c *conn) Read(p []byte) (int, error) { return c.filter.Read(p) }

func (c *conn) RemoteAddr() net.Addr { return Addr{c.Conn.RemoteAddr(), doors.TLSState(c.Conn), c} }

func (c *conn) Close() error {
	c.closing.Do(func() {
		close(c.closed)
		go c.Conn.Close() // the close alert of TLS may block for seconds, and the server holds a lock
	})
	return nil
}

// source is the input of a filter.
type source conn

// Read waits during every hold, because most packets write to some stream. It passes nothing after the upgrade.
func (s *source) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	s.hooks.AwaitHolds()
	if wake.IsClosed(s.hooks.closing) {
		<-s.closed
		return 0, net.ErrClosed
	}
	return n, err
}
