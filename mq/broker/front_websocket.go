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

// webFront is the port for WebSocket. As at the other doors, new connections wait while there are no
// descriptors for them.
type webFront struct {
	front
	addresses sync.Map // the server's number of a client → where it comes from
}

// lingerTime is how long a connection is still counted after its end. Package net/http keeps the
// descriptor for half a second when it has refused a large request.
const lingerTime = time.Second

// openWebSocket opens the port, if it is wanted and not open yet.
func (d *Door) openWebSocket() error {
	if d.web.listener != nil || d.deps.WebSocket.Listen == "" {
		return nil
	}
	listener, err := d.deps.Door.ListenToForward("mq.websocket.listen", d.deps.WebSocket.Listen, filesOfCaller)
	if err != nil {
		return err
	}

	d.web.open(listener, func(ctx context.Context, conn net.Conn) func() {
		return func() { d.serveWebSocket(ctx, conn) }
	})
	return nil
}

func (d *Door) serveWebSocket(ctx context.Context, conn net.Conn) {
	greeting := readGreeting(conn)
	srv := d.currentServer()
	if len(greeting) == 0 || srv == nil {
		return
	}

	var client atomic.Uint64
	from := conn.RemoteAddr().String()
	noteAddress := func(id uint64) {
		client.Store(id)
		d.web.addresses.Store(id, from)
	}
	c := &caller{Conn: conn, recognized: noteAddress}
	if d.access.isEnforced() {
		filtered, err := d.filterWebSocket(prepend(greeting, conn))
		if err != nil {
			return
		}
		defer filtered.filter.close()

		c.Conn, greeting = filtered, nil
		if d.tls != nil {
			c.innerTLS = &tls.Config{InsecureSkipVerify: true} // the server is in this process
		}
	}

	_, serverAddr, _ := strings.Cut(srv.WebsocketURL(), "://")
	d.web.forward(c, greeting, serverAddr)

	sleep.For(ctx, lingerTime)
	d.web.addresses.CompareAndDelete(client.Load(), from)
}

// addressOf gives the address of a client that has logged in, and that the server sees at seen.
func (w *webFront) addressOf(id uint64, seen string) string {
	if from, ok := w.addresses.Load(id); ok {
		return from.(string)
	}
	return seen
}
