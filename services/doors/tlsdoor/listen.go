package tlsdoor

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Listener wraps ln so that Accept returns each connection as a *tls.Conn, after its handshake. If TLS is
// optional, plaintext connections are returned unwrapped.
//
// If TLS is required, plaintext connections are closed. With acceptPlaintext they are returned as *Plain
// instead, so that the server can send an explanatory error.
//
// The connections of ln must implement syscall.Conn, or have the method Peek() (byte, error).
func (k *Keeper) Listener(ln net.Listener, listenerName string, acceptPlaintext bool) net.Listener {
	l := &listener{
		Listener: ln, keeper: k, listenerName: listenerName, required: k.Mode(listenerName) == Required, acceptPlaintext: acceptPlaintext,
		accepted: make(chan accepted), done: make(chan struct{}), pending: map[net.Conn]struct{}{},
	}
	l.config = k.Config(alpnProtocols(listenerName)...)
	l.config.GetConfigForClient = l.configForClient
	l.current.Store(l.config)
	return l
}

// alpnProtocols returns a listener's ALPN protocols in order of preference. The etcd listener prefers
// HTTP/1.1 until PreferHTTP2 is called, so that curl and probes get responses during startup, before
// HTTP/2 is served.
func alpnProtocols(listenerName string) []string {
	switch listenerName {
	case "http", "consul":
		return []string{"h2", "http/1.1"}
	case "grpc":
		return []string{"h2"}
	case "etcd":
		return []string{"http/1.1", "h2"}
	}
	return nil
}

// PreferHTTP2 selects HTTP/2 from now on for clients that offer both protocols.
func (l *listener) PreferHTTP2() {
	c := l.config.Clone()
	c.NextProtos = alpnProtocols("http")
	l.current.Store(c)
}

// Plain is a plaintext connection on a port that requires TLS. The server must send it only an error.
type Plain struct{ net.Conn }

// CloseWrite half-closes the connection, so that the error reaches the client.
func (c *Plain) CloseWrite() error {
	if halfCloser, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return halfCloser.CloseWrite()
	}
	return errors.ErrUnsupported
}

type accepted struct {
	conn net.Conn
	err  error
}

type listener struct {
	net.Listener
	keeper                    *Keeper
	listenerName              string
	config                    *tls.Config
	current                   atomic.Pointer[tls.Config] // config with the current ALPN protocols
	required, acceptPlaintext bool

	start    sync.Once
	accepted chan accepted
	done     chan struct{}

	mu         sync.Mutex
	closed     bool
	pending    map[net.Conn]struct{} // connections still in their handshake
	lastLogged time.Time             // when a failed handshake was last logged at info level
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	l.start.Do(func() { go l.acceptLoop() })
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close closes the port and the connections whose handshake is incomplete.
func (l *listener) Close() error {
	l.mu.Lock()
	first := !l.closed
	l.closed = true
	pending := l.pending
	l.pending = nil
	l.mu.Unlock()
	if first {
		close(l.done)
	}
	for c := range pending {
		_ = c.Close()
	}
	return l.Listener.Close()
}

// acceptLoop accepts connections. Each handshake has its own goroutine, so that a silent client blocks no others.
func (l *listener) acceptLoop() {
	for {
		c, err := l.Listener.Accept()
		switch {
		case err != nil && !l.deliver(nil, err):
			return
		case err != nil:
		case l.addPending(c):
			go l.handleConn(c)
		default:
			_ = c.Close()
		}
	}
}

func (l *listener) addPending(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.pending[c] = struct{}{}
	}
	return !l.closed
}

// deliver passes a connection or an error to Accept. It returns false if the listener is closed.
func (l *listener) deliver(c net.Conn, err error) bool {
	select {
	case l.accepted <- accepted{c, err}:
		return true
	case <-l.done:
		return false
	}
}

// handleConn performs the handshake and delivers the connection. tls.handshake_timeout covers the whole
// handshake, including the wait for a slot.
func (l *listener) handleConn(c net.Conn) {
	deadline := time.Now().Add(l.keeper.cfg.HandshakeTimeout)
	_ = c.SetDeadline(deadline)
	ready, err := l.handshake(c, deadline)
	if err == nil {
		err = c.SetDeadline(time.Time{})
	}

	l.mu.Lock()
	delete(l.pending, c)
	l.mu.Unlock()
	if err != nil {
		l.logFailure(c, err)
		_ = cmp.Or(ready, c).Close()
		return
	}
	if !l.deliver(ready, nil) {
		_ = ready.Close()
	}
}

// recordHandshake is the first byte of every TLS connection (RFC 8446, section 5.1). None of our
// plaintext protocols starts with it.
const recordHandshake = 0x16

// handshake returns c wrapped in TLS. If the port accepts plaintext, it first peeks at one byte to detect
// a plaintext client.
func (l *listener) handshake(c net.Conn, deadline time.Time) (net.Conn, error) {
	if !l.required || l.acceptPlaintext {
		first, err := peek(c)
		if err != nil {
			return nil, err
		}
		if first != recordHandshake && l.required {
			return &Plain{c}, nil
		}
		if first != recordHandshake {
			return c, nil
		}
	}

	raw := &throttledConn{Conn: c, slots: l.keeper.handshakeSlots, deadline: deadline, done: l.done}
	tlsConn := tls.Server(raw, l.config)
	err := tlsConn.Handshake()
	raw.releaseSlot()
	if err != nil {
		return nil, err
	}
	if l.keeper.cfg.ClientName != "" {
		state := tlsConn.ConnectionState()
		raw.untrack = l.keeper.Follow(&state, func() { _ = c.Close() })
	}
	return tlsConn, nil
}

// failureLogInterval limits how often a failed handshake, such as one with a client that does not trust
// the certificate, is logged at info level. Other failures are logged at debug level.
const failureLogInterval = 10 * time.Second

func (l *listener) logFailure(c net.Conn, err error) {
	level := slog.LevelDebug
	disconnected := errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, syscall.ECONNRESET)
	l.mu.Lock()
	if now := time.Now(); !disconnected && now.Sub(l.lastLogged) > failureLogInterval {
		l.lastLogged, level = now, slog.LevelInfo
	}
	l.mu.Unlock()
	l.keeper.log.Log(context.Background(), level, "TLS: handshake with a client failed",
		"door", l.listenerName, "from", c.RemoteAddr().String(), "reason", err)
}

// configForClient is called once the ClientHello has arrived. It waits for a handshake slot and returns
// the current configuration.
func (l *listener) configForClient(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if err := hello.Conn.(*throttledConn).acquireSlot(); err != nil {
		return nil, err
	}
	if l.config.ClientAuth == tls.NoClientCert {
		return l.current.Load(), nil
	}
	// Browsers use this list to choose a client certificate.
	c := l.current.Load().Clone()
	c.ClientCAs = l.keeper.clients.Load().roots
	return c, nil
}

// throttledConn is the connection underneath TLS. It holds a handshake slot only during the CPU-intensive
// part: from the ClientHello until the server's first write.
type throttledConn struct {
	net.Conn
	slots    chan struct{}
	deadline time.Time
	done     <-chan struct{} // closed with the listener
	hasSlot  bool            // changed only by the handshake's goroutine
	untrack  func()          // stops Keeper.Follow; nil if client certificates are not requested
}

func (c *throttledConn) acquireSlot() error {
	select {
	case c.slots <- struct{}{}:
		c.hasSlot = true
		return nil
	default:
	}

	timer := time.NewTimer(time.Until(c.deadline))
	defer timer.Stop()
	select {
	case c.slots <- struct{}{}:
		c.hasSlot = true
		return nil
	case <-timer.C:
		return os.ErrDeadlineExceeded
	case <-c.done:
		return net.ErrClosed
	}
}

func (c *throttledConn) releaseSlot() {
	if c.hasSlot {
		c.hasSlot = false
		<-c.slots
	}
}

func (c *throttledConn) Write(b []byte) (int, error) {
	c.releaseSlot()
	return c.Conn.Write(b)
}

// Unwrap returns the connection that was accepted.
func (c *throttledConn) Unwrap() net.Conn { return c.Conn }

func (c *throttledConn) Close() error {
	if c.untrack != nil {
		c.untrack()
	}
	return c.Conn.Close()
}

// peek returns the first byte that a client sends, without consuming it.
func peek(c net.Conn) (first byte, err error) {
	if buffered, ok := c.(interface{ Peek() (byte, error) }); ok {
		return buffered.Peek()
	}

	socket, ok := c.(syscall.Conn)
	if !ok {
		return 0, errors.ErrUnsupported
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, err
	}

	var b [1]byte
	var n int
	var recvErr error
	err = raw.Read(func(fd uintptr) bool {
		n, _, recvErr = syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK)
		return !errors.Is(recvErr, syscall.EAGAIN) && !errors.Is(recvErr, syscall.EINTR)
	})
	switch {
	case err != nil:
		return 0, err
	case recvErr != nil:
		return 0, recvErr
	case n == 0:
		return 0, io.EOF
	}
	return b[0], nil
}
