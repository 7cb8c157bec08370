// Package proxy limits and forwards the connections to the embedded server's route and WebSocket ports.
// A proxy is opened and closed by one goroutine at a time, and serves each connection in its own.
package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"nekoq/internal/sleep"
)

// On its route and WebSocket ports, nats-server accepts any number of connections that have not completed
// their handshake, and it cannot be given a custom listener. It therefore opens these two ports on the
// loopback interface, and a proxy on the configured port limits and forwards the connections. TLS passes
// through the proxy, unless a filter must read the traffic (package filter).

const (
	// FDsPerConn is the number of file descriptors that a proxied connection uses: its own, and
	// both ends of the connection to the server.
	FDsPerConn = 3
	// GreetingTimeout limits the wait for a connection's first bytes, and then its TLS handshake.
	GreetingTimeout = 5 * time.Second
	// writeTimeout limits a blocked write to either side. The server's own timeout is shorter.
	writeTimeout = 30 * time.Second
	// acceptRetryDelay follows a failed Accept, whose most likely cause is a lack of file descriptors.
	acceptRetryDelay = 50 * time.Millisecond
)

// proxy forwards the connections of one port to the embedded server.
type proxy struct {
	listener net.Listener // nil before open
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	conns    sync.Map // the address that the server sees → *proxiedConn
}

// proxiedConn is a connection that a proxy has accepted.
type proxiedConn struct {
	net.Conn
	// onAuth is called with the server's connection ID when the server authenticates the connection.
	onAuth func(id uint64)
	// innerTLS is set if the proxy has terminated TLS and the server expects TLS too.
	innerTLS *tls.Config
}

// open accepts connections in the background until close. onAccept runs before the next connection is
// accepted, and returns the function that serves the connection in its own goroutine. The connection is
// closed when serve returns.
func (p *proxy) open(listener net.Listener, onAccept func(context.Context, net.Conn) (serve func())) {
	ctx, cancel := context.WithCancel(context.Background())
	p.listener = listener
	p.cancel = cancel

	p.wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				sleep.For(ctx, acceptRetryDelay)
				continue
			}

			serve := onAccept(ctx, conn)
			p.wg.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
				serve()
			})
		}
	})
}

// close closes the port and its connections. The server must be stopped first.
func (p *proxy) close() {
	if p.listener != nil {
		p.cancel()
		_ = p.listener.Close()
		p.wg.Wait()
	}
}

// NotifyAuth finds the connection that the server sees as coming from innerAddr, calls its onAuth with
// id, and returns it. It returns nil if the connection did not come through this proxy.
func (p *proxy) notifyAuth(innerAddr net.Addr, id uint64) *proxiedConn {
	if innerAddr == nil {
		return nil
	}
	found, ok := p.conns.Load(innerAddr.String())
	if !ok {
		return nil
	}

	c := found.(*proxiedConn)
	c.onAuth(id)
	return c
}

// ReadGreeting returns the first bytes of a connection, or none if they do not arrive in time or the peer
// has disconnected. In both protocols the peer sends first, so silent connections need not reach the
// server.
func ReadGreeting(conn net.Conn) []byte {
	greeting := make([]byte, 2<<10)
	_ = conn.SetReadDeadline(time.Now().Add(GreetingTimeout))
	n, _ := conn.Read(greeting)

	// After a flood, the accept queue is full of connections that their peers have closed. A second read
	// detects these cheaply.
	_ = conn.SetReadDeadline(time.Now().Add(time.Millisecond))
	more, err := conn.Read(greeting[n:])
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}

	_ = conn.SetReadDeadline(time.Time{})
	return greeting[:n+more]
}

// forward copies bytes in both directions. It returns only when the server has closed its side, even if
// the peer disconnected long before, because the server's file descriptor must be counted until then.
func (p *proxy) forward(c *proxiedConn, greeting []byte, serverAddr string) {
	inner, err := net.DialTimeout("tcp", serverAddr, GreetingTimeout)
	if err != nil {
		return // the server is stopping, and the peer will retry
	}
	defer inner.Close()
	if c.innerTLS != nil {
		inner = tls.Client(inner, c.innerTLS)
	}

	innerAddr := inner.LocalAddr().String()
	p.conns.Store(innerAddr, c)
	defer p.conns.CompareAndDelete(innerAddr, c)

	p.wg.Go(func() {
		if _, err := inner.Write(greeting); err == nil {
			copyBytes(inner, c.Conn)
		}
		CloseWrite(inner)
	})
	copyBytes(c.Conn, inner)

	CloseWrite(c.Conn)
	CloseWrite(inner)
	_, _ = io.Copy(io.Discard, inner)
}

// copyBytes copies until one side fails or ends. io.Copy would take two more descriptors, for a pipe.
func copyBytes(dst, src net.Conn) {
	const minBuffer, maxBuffer = 2 << 10, 128 << 10
	buffer := make([]byte, minBuffer)
	for {
		n, err := src.Read(buffer)
		if n == 0 && err != nil { // TLS returns its last bytes together with EOF
			return
		}

		_ = dst.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := dst.Write(buffer[:n]); err != nil {
			return
		}
		if n == len(buffer) && n < maxBuffer {
			buffer = make([]byte, 2*n)
		}
	}
}

// CloseWrite closes the sending half of a connection, if it has halves.
func CloseWrite(conn net.Conn) {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // fails only if the connection is closed
	}
}
