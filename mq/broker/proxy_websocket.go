package broker

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
)

// webSocketProxy is the proxy for the WebSocket port. As on the other listeners, new connections wait
// while no file descriptors are available.
type webSocketProxy struct {
	proxy
	addresses sync.Map // the server's client ID → the client's real address
}

// lingerTime is how long a closed connection still counts towards the limit. Package net/http keeps the
// descriptor for half a second after it has rejected a large request.
const lingerTime = time.Second

// openWebSocket opens the port, if it is configured and not open yet.
func (l *listener) openWebSocket() error {
	if l.web.listener != nil || l.webSocketAddr == "" {
		return nil
	}
	port, err := l.limits.ListenToForward("mq.websocket.listen", l.webSocketAddr, fdsPerProxiedConn)
	if err != nil {
		return err
	}

	l.web.open(port, func(ctx context.Context, conn net.Conn) func() {
		return func() { l.serveWebSocket(ctx, conn) }
	})
	return nil
}

func (l *listener) serveWebSocket(ctx context.Context, conn net.Conn) {
	greeting := readGreeting(conn)
	srv := l.currentServer()
	if len(greeting) == 0 || srv == nil {
		return
	}

	var clientID atomic.Uint64
	remoteAddr := conn.RemoteAddr().String()
	recordAddress := func(id uint64) {
		clientID.Store(id)
		l.web.addresses.Store(id, remoteAddr)
	}

	filtered, err := l.filterWebSocket(prepend(greeting, conn))
	if err != nil {
		return
	}
	defer filtered.filter.close()
	if l.servesMQTT && asksForMQTT(filtered.request) {
		l.serveMQTT(filtered)
		return
	}

	c := &proxiedConn{Conn: filtered, onAuth: recordAddress}
	if l.tls != nil {
		c.innerTLS = &tls.Config{InsecureSkipVerify: true} // the server is in this process
	}
	_, serverAddr, _ := strings.Cut(srv.WebsocketURL(), "://")
	l.web.forward(c, nil /* greeting */, serverAddr)

	sleep.For(ctx, lingerTime)
	l.web.addresses.CompareAndDelete(clientID.Load(), remoteAddr)
}

// addressOf returns the real address of a client that logged in through the proxy, and fallback for any other client.
func (w *webSocketProxy) addressOf(id uint64, fallback string) string {
	if remoteAddr, ok := w.addresses.Load(id); ok {
		return remoteAddr.(string)
	}
	return fallback
}
