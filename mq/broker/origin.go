package broker

import (
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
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
		return origin{addr: remote.String(), tls: tlsStateOf(addr.tls), filter: addr.filter, mqtt: addr.mqtt}
	}

	// Only the client's log label reveals its protocol: "wid" is WebSocket, and "mid_ws" MQTT
	// over WebSocket. The address is not enough, because a local client of another port may have the same
	// one as a connection of the proxy.
	_, kind, _ := strings.Cut(fmt.Sprint(c), " - ")
	kind, _, _ = strings.Cut(kind, ":")
	o := origin{
		addr:        remote.String(),
		tls:         c.GetTLSConnectionState(),
		mqtt:        kind == "mid_ws",
		inProcess:   remote.Network() == "pipe",
		privatePort: kind == "mid",
	}
	if kind != "wid" && kind != "mid_ws" {
		return o
	}

	proxied := l.web.notifyAuth(remote, c.GetID())
	if proxied == nil {
		return o
	}
	o.addr = proxied.RemoteAddr().String()
	if w, ok := proxied.Conn.(*filteredWebSocket); ok {
		o.tls = tlsStateOf(w.tls)
		if !w.isMQTT.Load() {
			o.filter = w.filter
		}
	}
	return o
}

func tlsStateOf(conn *tls.Conn) *tls.ConnectionState {
	if conn == nil {
		return nil
	}
	state := conn.ConnectionState()
	return &state
}
