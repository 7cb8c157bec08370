package broker

import (
	"crypto/tls"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/legacymqtt"
)

// origin describes the connection on which a client logs in.
type origin struct {
	addr      string               // "" if the connection has no address
	tls       *tls.ConnectionState // nil without TLS
	filter    *filter              // nil if the connection is not filtered
	mqtt      bool
	inProcess bool
	// privatePort is the server's own MQTT port on loopback. It has no TLS, and admits nobody.
	privatePort bool
}

// bypassesFilter reports whether a client from outside reaches the server unfiltered, at the
// server's loopback port for WebSocket.
func (o *origin) bypassesFilter() bool { return o.filter == nil && !o.mqtt && !o.inProcess }

// originOf returns the origin of a client on any of the ports.
func (l *listener) originOf(c server.ClientAuthentication) origin {
	remote := c.RemoteAddress()
	if remote == nil {
		return origin{}
	}
	if addr, ok := remote.(clientAddr); ok {
		return origin{addr: remote.String(), tls: tlsStateOf(addr.tls), filter: addr.filter}
	}
	if addr, ok := remote.(legacymqtt.Addr); ok {
		return origin{addr: remote.String(), tls: addr.TLS, mqtt: true}
	}

	// The address does not reveal the protocol, because a local client of another port may have the same
	// one as a connection of the proxy.
	kind := natsserver.KindOf(c)
	o := origin{
		addr:        remote.String(),
		tls:         c.GetTLSConnectionState(),
		inProcess:   remote.Network() == "pipe",
		privatePort: kind == natsserver.MQTT || kind == natsserver.MQTTWebSocket,
	}
	if kind != natsserver.WebSocket {
		return o
	}

	proxied := l.web.NotifyAuth(remote, c.GetID())
	if proxied == nil {
		return o
	}
	o.addr = proxied.RemoteAddr().String()
	if w, ok := proxied.(*filteredWebSocket); ok {
		o.tls, o.filter = tlsStateOf(w.tls), w.filter
	}
	return o
}

func tlsStateOf(conn *tls.Conn) *tls.ConnectionState {
	if conn == nil {
		return nil
	}
	return new(conn.ConnectionState())
}
