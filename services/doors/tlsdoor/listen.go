package tlsdoor

import (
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

// Listener gives the connections of a port after their handshake, as *tls.Conn. Where TLS is
// optional, those of clients that begin otherwise come as they are.
//
// With plain set a port that requires TLS gives those too, each as a *Plain, so that its server can
// say what is wrong. Without it they are closed.
//
// The connections of ln must implement syscall.Conn, or have the method Peek() (byte, error).
func (k *Keeper) Listener(ln net.Listener, door string, plain bool) net.Listener {
	l := &listener{
		Listener: ln, keeper: k, door: door, required: k.Mode(door) == Required, plain: plain,
		accepted: make(chan accepted), done: make(chan struct{}), fresh: map[net.Conn]struct{}{},
	}
	l.config = k.Config(protocolsOf(door)...)
	l.config.GetConfigForClient = l.begin
	l.current.Store(l.config)
	return l
}

// protocolsOf gives the protocols of ALPN, the best first. At the etcd door HTTP/1.1 comes first until
// PreferHTTP2, so that curl and probes are answered from the start, before HTTP/2 is served.
func protocolsOf(door string) []string {
	switch door {
	case "http", "consul":
		return []string{"h2", "http/1.1"}
	case "grpc":
		return []string{"h2"}
	case "etcd":
		return []string{"http/1.1", "h2"}
	}
	return nil
}

// PreferHTTP2 has clients that offer both protocols get HTTP/2 from now on.
func (l *listener) PreferHTTP2() {
	c := l.config.Clone()
	c.NextProtos = protocolsOf("http")
	l.current.Store(c)
}

// Plain is a connection without TLS at a port that requires it. It gets a refusal and nothing else.
type Plain struct{ net.Conn }

// CloseWrite ends our side alone, so that the refusal arrives.
func (c *Plain) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

type accepted struct {
	conn net.Conn
	err  error
}

type listener struct {
	net.Listener
	keeper          *Keeper
	door            string
	config          *tls.Config
	current         atomic.Pointer[tls.Config] // config, with the protocols of the moment
	required, plain bool

	start    sync.Once
	accepted chan accepted
	done     chan struct{}

	mu     sync.Mutex
	closed bool
	fresh  map[net.Conn]struct{} // whose handshake is not done
	told   time.Time             // when the log last heard of a handshake that failed
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	l.start.Do(func() { go l.take() })
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close closes the port and the connections that are still shaking hands.
func (l *listener) Close() error {
	l.mu.Lock()
	first := !l.closed
	l.closed = true
	fresh := l.fresh
	l.fresh = nil
	l.mu.Unlock()
	if first {
		close(l.done)
	}
	for c := range fresh {
		_ = c.Close()
	}
	return l.Listener.Close()
}

// take accepts connections. Each shakes hands in a goroutine of its own, so that a silent one keeps
// nobody waiting.
func (l *listener) take() {
	for {
		c, err := l.Listener.Accept()
		switch {
		case err != nil && !l.give(nil, err):
			return
		case err != nil:
		case l.keep(c):
			go l.greet(c)
		default:
			_ = c.Close()
		}
	}
}

func (l *listener) keep(c net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.fresh[c] = struct{}{}
	}
	return !l.closed
}

// give hands a connection or an error to Accept, and tells false when the port is closed.
func (l *listener) give(c net.Conn, err error) bool {
	select {
	case l.accepted <- accepted{c, err}:
		return true
	case <-l.done:
		return false
	}
}

// greet shakes hands with one client. All of it has handshake_timeout, from the accept on.
func (l *listener) greet(c net.Conn) {
	by := time.Now().Add(l.keeper.cfg.HandshakeTimeout)
	_ = c.SetDeadline(by)
	ready, err := l.secure(c, by)
	if err == nil {
		err = c.SetDeadline(time.Time{})
	}

	l.mu.Lock()
	delete(l.fresh, c)
	l.mu.Unlock()
	if err != nil {
		l.tell(c, err)
		if ready == nil {
			ready = c
		}
		_ = ready.Close()
		return
	}
	if !l.give(ready, nil) {
		_ = ready.Close()
	}
}

// recordHandshake is the first byte of every connection with TLS (RFC 8446, 5.1). No other protocol
// of our doors begins with it.
const recordHandshake = 0x16

func (l *listener) secure(c net.Conn, by time.Time) (net.Conn, error) {
	if !l.required || l.plain {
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

	under := &handshaking{Conn: c, turns: l.keeper.turns, by: by, done: l.done}
	secured := tls.Server(under, l.config)
	err := secured.Handshake()
	under.endTurn()
	if err != nil {
		return nil, err
	}
	if l.keeper.cfg.ClientName != "" {
		state := secured.ConnectionState()
		under.unfollow = l.keeper.Follow(&state, func() { _ = c.Close() })
	}
	return secured, nil
}

// tellEvery is how often the log hears of a client that did not agree, such as one that does not
// trust the certificate. The others are told at the level debug.
const tellEvery = 10 * time.Second

func (l *listener) tell(c net.Conn, err error) {
	level := slog.LevelDebug
	left := errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, syscall.ECONNRESET)
	l.mu.Lock()
	if now := time.Now(); !left && now.Sub(l.told) > tellEvery {
		l.told, level = now, slog.LevelInfo
	}
	l.mu.Unlock()
	l.keeper.log.Log(context.Background(), level, "TLS: handshake with a client failed", "door", l.door, "from", c.RemoteAddr().String(), "reason", err)
}

// begin is called when a client's first message has come whole.
func (l *listener) begin(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if err := hello.Conn.(*handshaking).takeTurn(); err != nil {
		return nil, err
	}
	if l.config.ClientAuth == tls.NoClientCert {
		return l.current.Load(), nil
	}
	// Browsers offer the certificates of these authorities.
	c := l.current.Load().Clone()
	c.ClientCAs = l.keeper.clients.Load().roots
	return c, nil
}

// handshaking is a connection below TLS. From the client's first message until our answer to it is
// written, which is what costs processor time, it has a turn.
type handshaking struct {
	net.Conn
	turns    chan struct{}
	by       time.Time
	done     <-chan struct{} // of the listener
	hasTurn  bool            // of the goroutine that shakes hands
	unfollow func()          // nil where the client has shown no certificate
}

func (c *handshaking) takeTurn() error {
	select {
	case c.turns <- struct{}{}:
		c.hasTurn = true
		return nil
	default:
	}

	late := time.NewTimer(time.Until(c.by))
	defer late.Stop()
	select {
	case c.turns <- struct{}{}:
		c.hasTurn = true
		return nil
	case <-late.C:
		return os.ErrDeadlineExceeded
	case <-c.done:
		return net.ErrClosed
	}
}

func (c *handshaking) endTurn() {
	if c.hasTurn {
		c.hasTurn = false
		<-c.turns
	}
}

func (c *handshaking) Write(b []byte) (int, error) {
	if c.hasTurn {
		c.endTurn()
	}
	return c.Conn.Write(b)
}

func (c *handshaking) Close() error {
	if c.unfollow != nil {
		c.unfollow()
	}
	return c.Conn.Close()
}

// peek gives the first byte that a client sends, and leaves it there.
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
	var failed error
	err = raw.Read(func(fd uintptr) bool {
		n, _, failed = syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK)
		return !errors.Is(failed, syscall.EAGAIN) && !errors.Is(failed, syscall.EINTR)
	})
	switch {
	case err != nil:
		return 0, err
	case failed != nil:
		return 0, failed
	case n == 0:
		return 0, io.EOF
	}
	return b[0], nil
}
