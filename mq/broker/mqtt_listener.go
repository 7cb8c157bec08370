package broker

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/legacymqtt/mqttfilter"
)

// serveMQTTConn hands a connection to the server, which has no option for a custom MQTT listener. A proxy
// would avoid the private method, but triple the file descriptors of every device. If a new version drops
// the method, the build fails.
//
//go:linkname serveMQTTConn github.com/nats-io/nats-server/v2/server.(*Server).createMQTTClient
func serveMQTTConn(srv *server.Server, conn net.Conn, webSocket unsafe.Pointer) (client unsafe.Pointer)

// mqttListener is the MQTT port. It stays open while the server restarts.
type mqttListener struct {
	listener     net.Listener
	wg           sync.WaitGroup
	rejectionLog logLimit
}

// openMQTT opens the port, if it is configured and not open yet.
func (l *listener) openMQTT() (err error) {
	if l.mqtt.listener != nil || l.mqttAddr == "" {
		return nil
	}
	port, err := l.limits.ListenToForward("mq.mqtt.listen", l.mqttAddr, 0)
	if err != nil {
		return err
	}

	l.mqtt.listener = port
	l.mqtt.wg.Go(l.acceptMQTT)
	return nil
}

func (l *listener) acceptMQTT() {
	for {
		conn, err := l.mqtt.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			sleep.For(l.ctx, acceptRetryDelay)
			continue
		}

		srv := l.currentServer()
		if srv == nil {
			_ = conn.Close()
			continue
		}
		c := &mqttConn{optionalTLSConn: optionalTLSConn{Conn: conn, owner: l}}
		c.filter = l.newMQTTFilter(readerFunc(c.readPlaintext))
		l.mqtt.wg.Go(func() { serveMQTTConn(srv, c, nil) })
	}
}

func (l *mqttListener) close() {
	if l.listener != nil {
		_ = l.listener.Close()
		l.wg.Wait()
	}
}

func (l *listener) newMQTTFilter(source io.Reader) *mqttfilter.Filter {
	return &mqttfilter.Filter{
		Source: l.heldMQTT(source), MaxPacketBytes: l.maxMessageBytes, BeforeSubscribe: l.beforeMQTTSubscribe,
		OnReject: func(err error) {
			if l.mqtt.rejectionLog.allow(10, 10*time.Second) {
				l.log.Warn("nats: disconnecting an MQTT client", "error", err)
			}
		},
	}
}

// mqttConn puts a filter between an MQTT client and the server.
type mqttConn struct {
	optionalTLSConn
	filter *mqttfilter.Filter
}

func (c *mqttConn) Read(p []byte) (int, error) { return c.filter.Read(p) }

func (c *mqttConn) RemoteAddr() net.Addr {
	return clientAddr{Addr: c.Conn.RemoteAddr(), tls: c.secured.Load(), mqtt: true}
}
