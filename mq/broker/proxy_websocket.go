package broker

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

// webSocketProxy is the proxy for the WebSocket port. As on the other listeners, new connections wait
// while no file descriptors are available.
type webSocketProxy struct {
	proxy     proxy
	addresses sync.Map // the server's client ID → the client's real address
}

// lingerTime is how long a closed connection still counts towards the limit. Package net/http keeps the
// descriptor for half a second after it has rejected a large request.
const lingerTime = time.Second

// open accepts the connections of a port in the background. Each is closed when serve returns.
func (w *webSocketProxy) open(port net.Listener, serve func(context.Context, net.Conn)) {
	w.proxy.open(port, func(ctx context.Context, conn net.Conn) func() {
		return func() { serve(ctx, conn) }
	})
}

// hasPort reports whether the proxy has been opened.
func (w *webSocketProxy) hasPort() bool { return w.proxy.listener != nil }

// close closes the port and its connections. The server must be stopped first.
func (w *webSocketProxy) close() { w.proxy.close() }

// forward connects a client to the server's own WebSocket port, and returns when both sides have closed.
func (w *webSocketProxy) forward(ctx context.Context, conn net.Conn, srv *server.Server, serverHasTLS bool) {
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

// notifyAuth records the ID of the client that the server sees at innerAddr. It returns the forwarded
// connection, or nil if the client did not come through the proxy.
func (w *webSocketProxy) notifyAuth(innerAddr net.Addr, id uint64) net.Conn {
	if c := w.proxy.notifyAuth(innerAddr, id); c != nil {
		return c.Conn
	}
	return nil
}

// addressOf returns the real address of a client that logged in through the proxy, and fallback for any other client.
func (w *webSocketProxy) addressOf(id uint64, fallback string) string {
	if remoteAddr, ok := w.addresses.Load(id); ok {
		return remoteAddr.(string)
	}
	return fallback
}
