package filter

import (
	"crypto/tls"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
)

// Origin describes the connection on which a client logs in.
type Origin struct {
	Addr      string               // "" if the connection has no address
	TLS       *tls.ConnectionState // nil without TLS
	Filter    *Filter              // nil if the connection is not filtered
	InProcess bool
}

// BypassesFilter reports whether a client from outside reaches the server unfiltered, at the
// server's loopback port for WebSocket.
func (o *Origin) BypassesFilter() bool { return o.Filter == nil && !o.InProcess }

// OriginOf returns the origin of a client on any of the ports.
func (l *Listener) OriginOf(c server.ClientAuthentication) Origin {
	remote := c.RemoteAddress()
	if remote == nil {
		return Origin{}
	}
	if addr, ok := remote.(clientAddr); ok {
		return Origin{Addr: remote.String(), TLS: tlsStateOf(addr.tls), Filter: addr.filter}
	}

	// The address does not reveal the protocol, because a local client of another port may have the same
	// one as a connection of the proxy.
	o := Origin{
		Addr:      remote.String(),
		TLS:       c.GetTLSConnectionState(),
		InProcess: remote.Network() == "pipe",
	}
	if natsserver.KindOf(c) != natsserver.WebSocket {
		return o
	}

	proxied := l.web.NotifyAuth(remote, c.GetID())
	if proxied == nil {
		return o
	}
	o.Addr = proxied.RemoteAddr().String()
	if w, ok := proxied.(*filteredWebSocket); ok {
		o.TLS = tlsStateOf(w.tls)
		o.Filter = w.filter
	}
	return o
}

func tlsStateOf(conn *tls.Conn) *tls.ConnectionState {
	if conn == nil {
		return nil
	}
	return new(conn.ConnectionState())
}
