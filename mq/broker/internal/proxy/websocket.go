package proxy

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/sleep"
)

// WebSocket is the proxy for the WebSocket port.
type WebSocket struct {
	proxy     proxy
	addresses sync.Map // the server's client ID → the client's real address
}

// lingerTime is how long a closed connection still counts towards the limit. Package net/http keeps the
// descriptor for half a second after it has rejected a large request.
const lingerTime = time.Second

// Open accepts the connections of a port in the background. Each is closed when serve returns.
func (w *WebSocket) Open(port net.Listener, serve func(context.Context, net.Conn)) {
	w.proxy.open(port, func(ctx context.Context, conn net.Conn) func() {
		return func() { serve(ctx, conn) }
	})
}

// HasPort reports whether the proxy has been opened.
func (w *WebSocket) HasPort() bool { return w.proxy.listener != nil }

// Close closes the port and its connections. The server must be stopped first.
func (w *WebSocket) Close() { w.proxy.close() }

// Forward connects a client to the server's own WebSocket port, and returns when both sides have closed.
func (w *WebSocket) Forward(ctx context.Context, conn net.Conn, srv *server.Server, serverHasTLS bool) {
	var clientID atomic.Uint64
	remoteAddr := conn.RemoteAddr().String()
	recordAddress := func(id uint64) {
		clientID.Store(id)
		w.addresses.Store(id, remoteAddr)
	}

	c := &proxiedConn{Conn: conn, onAuth: recordAddress}
	if serverHasTLS {
		c.innerTLS = &tls.Config{InsecureSkipVerify: true} // the server is in this process
	}
	_, serverAddr, _ := strings.Cut(srv.WebsocketURL(), "://")
	w.proxy.forward(c, nil /* greeting */, serverAddr)

	sleep.For(ctx, lingerTime)
	w.addresses.CompareAndDelete(clientID.Load(), remoteAddr)
}

// NotifyAuth records the ID of the client that the server sees at innerAddr. It returns the forwarded
// connection, or nil if the client did not come through the proxy.
func (w *WebSocket) NotifyAuth(innerAddr net.Addr, id uint64) net.Conn {
	if c := w.proxy.notifyAuth(innerAddr, id); c != nil {
		return c.Conn
	}
	return nil
}

// AddressOf returns the real address of a client that logged in through the proxy, and fallback for any other client.
func (w *WebSocket) AddressOf(id uint64, fallback string) string {
	if remoteAddr, ok := w.addresses.Load(id); ok {
		return remoteAddr.(string)
	}
	return fallback
}
