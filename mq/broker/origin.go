package broker

import (
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// origin describes the connection on which a client logs in.
type origin struct {
	addr      string               // "" if it has none
	tls       *tls.ConnectionState // nil without TLS
	filter    *filter              // nil if none reads the connection
	mqtt      bool
	inProcess bool
}

// bypassesFilter reports whether a NATS client from outside reaches the server unfiltered: at the
// server's loopback port for WebSocket, or on a connection that was opened with authentication off.
func (o *origin) bypassesFilter() bool { return o.filter == nil && !o.mqtt && !o.inProcess }

// originOf finds the connection of a client, at whichever port.
func (d *Door) originOf(c server.ClientAuthentication) origin {
	seen := c.RemoteAddress()
	if seen == nil {
		return origin{}
	}
	if ours, ok := seen.(clientAddr); ok {
		return origin{addr: seen.String(), tls: stateOf(ours.tls), filter: ours.filter}
	}

	// Only the server's label for its log tells the kind of a client. Its address does not: a local
	// client of another port may have the same one as a connection of the front.
	_, kind, _ := strings.Cut(fmt.Sprint(c), " - ")
	kind, _, _ = strings.Cut(kind, ":")
	o := origin{addr: seen.String(), tls: c.GetTLSConnectionState(), mqtt: kind == "mid" || kind == "mid_ws", inProcess: seen.Network() == "pipe"}
	if kind != "wid" && kind != "mid_ws" {
		return o
	}

	from := d.web.notifyAuth(seen, c.GetID())
	if from == nil {
		return o
	}
	o.addr = from.RemoteAddr().String()
	if w, ok := from.Conn.(*filteredWebSocket); ok {
		o.tls = stateOf(w.tls)
		if !w.isMQTT.Load() {
			o.filter = w.filter
		}
	}
	return o
}

func stateOf(conn *tls.Conn) *tls.ConnectionState {
	if conn == nil {
		return nil
	}
	state := conn.ConnectionState()
	return &state
}
