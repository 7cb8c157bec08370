package broker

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

// At its ports for routes and WebSocket nats-server takes any number of connections that have not
// finished their greeting, and it can't be given a listener. So it opens these two on the loopback
// interface, and a front at the real port passes the bytes on. TLS stays between caller and server,
// unless a filter has to read them (filter_websocket.go).

const (
	// filesOfCaller is how many file descriptors a connection through a front takes: its own, and both
	// ends of the one to the server.
	filesOfCaller = 3
	// greetingTime is how long a caller may be silent at first, and how long its TLS may take after that.
	greetingTime = 5 * time.Second
	// stallTime is how long one side may take no bytes. The server gives up sooner.
	stallTime = 30 * time.Second
	// acceptPause follows a failure to accept, which is most likely for want of descriptors.
	acceptPause = 50 * time.Millisecond
)

// front is a port whose connections are passed on to the server.
type front struct {
	listener net.Listener // nil until it is opened
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	callers  sync.Map // the address that the server sees → *caller
}

// caller is one connection to a front.
type caller struct {
	net.Conn
	// recognized is called when the server knows who it is, with the server's number of the connection.
	recognized func(id uint64)
	// innerTLS is set where the front has terminated TLS and the server expects it.
	innerTLS *tls.Config
}

// open accepts connections until close. enter gets each before the next one is accepted, and gives the
// function that serves it. The connection is closed when that returns.
func (f *front) open(listener net.Listener, enter func(context.Context, net.Conn) (serve func())) {
	ctx, cancel := context.WithCancel(context.Background())
	f.listener, f.cancel = listener, cancel

	f.wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				sleep.For(ctx, acceptPause)
				continue
			}

			serve := enter(ctx, conn)
			f.wg.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
				serve()
			})
		}
	})
}

// close ends the port and its connections. The server has stopped before.
func (f *front) close() {
	if f.listener != nil {
		f.cancel()
		_ = f.listener.Close()
		f.wg.Wait()
	}
}

// recognize tells a caller that the server has it under that address and number, and returns it. It
// returns nil for a connection that is not the front's.
func (f *front) recognize(seen net.Addr, id uint64) *caller {
	if seen == nil {
		return nil
	}
	found, ok := f.callers.Load(seen.String())
	if !ok {
		return nil
	}

	c := found.(*caller)
	c.recognized(id)
	return c
}

// readGreeting gives the first bytes of a connection, none if they don't come in time. In both
// protocols the caller speaks first, so the server need not hear of those who are silent.
func readGreeting(conn net.Conn) []byte {
	greeting := make([]byte, 2<<10)
	_ = conn.SetReadDeadline(time.Now().Add(greetingTime))
	n, _ := conn.Read(greeting)

	// After a flood the system's queue is full of callers who have left. They cost no more than this look.
	_ = conn.SetReadDeadline(time.Now().Add(time.Millisecond))
	more, err := conn.Read(greeting[n:])
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}

	_ = conn.SetReadDeadline(time.Time{})
	return greeting[:n+more]
}

// forward passes bytes both ways. It returns when the server has ended its side, even if the caller
// left long before: until then the server's descriptor has to be counted.
func (f *front) forward(c *caller, greeting []byte, serverAddr string) {
	inner, err := net.DialTimeout("tcp", serverAddr, greetingTime)
	if err != nil {
		return // the server is stopping, and the caller tries again
	}
	defer inner.Close()
	if c.innerTLS != nil {
		inner = tls.Client(inner, c.innerTLS)
	}

	seen := inner.LocalAddr().String()
	f.callers.Store(seen, c)
	defer f.callers.CompareAndDelete(seen, c)

	f.wg.Go(func() {
		if _, err := inner.Write(greeting); err == nil {
			copyBytes(inner, c.Conn)
		}
		closeWrite(inner)
	})
	copyBytes(c.Conn, inner)

	closeWrite(c.Conn)
	closeWrite(inner)
	_, _ = io.Copy(io.Discard, inner)
}

// copyBytes copies until one side fails or ends. io.Copy would take two more descriptors, for a pipe.
func copyBytes(to, from net.Conn) {
	const smallest, largest = 2 << 10, 128 << 10
	buffer := make([]byte, smallest)
	for {
		n, err := from.Read(buffer)
		if n == 0 && err != nil { // TLS returns its last bytes together with the end
			return
		}

		_ = to.SetWriteDeadline(time.Now().Add(stallTime))
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
		if n == len(buffer) && n < largest {
			buffer = make([]byte, 2*n)
		}
	}
}

func closeWrite(conn net.Conn) {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // fails only where the connection is gone
	}
}
