package filter

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/prometheus/client_golang/prometheus"

	porthandoff "nekoq/internal/handoff"
	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/inbox"
	"nekoq/mq/broker/internal/loglimit"
	"nekoq/mq/broker/internal/proxy"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/mq/internal/mqttlink"
	"nekoq/services/doors"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/memory"
)

// Listener accepts the connections of NATS and WebSocket clients, ends their TLS, and puts a filter
// between each of them and the server.
type Listener struct {
	ctx  context.Context // canceled when the broker drains
	deps Deps
	tls  *tls.Config // nil without TLS

	ports    ports
	activity activity
	web      proxy.WebSocket
	mqtt     atomic.Pointer[mqttlink.Listener]
	throttle throttle
	gate     loginGate

	failedHandshakeLog loglimit.Limit
	fullHeapLog        loglimit.Limit
}

// Deps holds the settings and dependencies of a listener.
type Deps struct {
	Addr            string
	WebSocketAddr   string   // "" if the port is off
	Origins         []string // of WebSocket clients
	ServesMQTT      bool
	MaxMessageBytes int // including headers

	Running      embedded.Locator
	Limits       *doors.Door
	Connections  *doors.ConnLimit
	Certificates *tlsdoor.Keeper
	Inboxes      *inbox.Registry
	Holds        *replicas.Holds
	Throttled    prometheus.Counter // seconds for which clients have waited
	Log          *slog.Logger

	// EnterHost counts a user's connection in the default virtual host, until leave is called.
	EnterHost func(user string) (leave func(), err error)
	// AdmitUpdate is called before a client's update of a stream, which a full disk must not reject.
	AdmitUpdate func()
	// IsStopped reports whether clients must get no response, as after a handover.
	IsStopped func() bool
	// CatchUp returns when the grants of all filters reflect the present policy.
	CatchUp func()
	// IsStreamInbox reports whether a subscription could receive from a stream outside topics.
	IsStreamInbox func(subject string) bool
	// NewHandoff is called when a client has logged in. proxied says that the server gets its input with a delay.
	NewHandoff func(client *embedded.LocalClient, proxied bool) Handoff
}

// NewListener returns a listener whose ports are not open yet.
func NewListener(ctx context.Context, deps Deps) *Listener {
	return &Listener{ctx: ctx, deps: deps, gate: newLoginGate()}
}

// EnableTLS must be called before the ports are opened.
func (l *Listener) EnableTLS() { l.tls = l.deps.Certificates.Config() }

// TLSConfig returns nil without TLS.
func (l *Listener) TLSConfig() *tls.Config { return l.tls }

// SuspendLogins waits for the running logins, and holds off new ones until resume is called.
func (l *Listener) SuspendLogins() (resume func()) { return l.gate.shut() }

// ListenForClients opens the NATS port and hands it to a server that has not started yet.
func (l *Listener) ListenForClients(srv *server.Server) error {
	port, err := l.deps.Limits.ListenToForward("mq.nats.listen", l.deps.Addr, 1)
	if err != nil {
		return err
	}

	l.ports.set(&l.ports.nats, port)
	natsserver.SetListener(srv, &clientListener{Listener: port, owner: l, released: make(chan struct{})})
	return nil
}

// clientListener puts a filter between each NATS client and the server. The filter needs plaintext,
// so TLS ends here.
type clientListener struct {
	net.Listener
	owner *Listener

	released  chan struct{} // closed by the server's Close
	releasing sync.Once
}

func (l *clientListener) Close() error {
	l.releasing.Do(func() { close(l.released) })
	return l.Listener.Close()
}

func (l *clientListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if errors.Is(err, net.ErrClosed) {
		<-l.released // a running server would log the error and try again, without a pause
	}
	if err != nil {
		return nil, err
	}

	if l.owner.tls == nil {
		c := &plainConn{TCPConn: doors.Socket(conn), accepted: conn, filter: l.owner.newFilter(conn)}
		c.filter.conn = c
		return c, nil
	}
	c := &upgradingConn{Conn: conn, owner: l.owner}
	c.filter = l.owner.newFilter(readerFunc(c.readPlaintext))
	c.filter.conn = c
	return c, nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// clientAddr is a remote address that also carries the connection's filter and TLS state, so that
// OriginOf can get them back from the server.
type clientAddr struct {
	net.Addr
	filter *Filter
	tls    *tls.Conn // nil without TLS
}

// plainConn embeds the concrete type, so that the server's writes remain vectored.
type plainConn struct {
	*net.TCPConn
	accepted net.Conn // the same connection as the port returned it, with the client's address from a load balancer
	filter   *Filter
}

// Unwrap lets package doors find the connection that it has accepted.
func (c *plainConn) Unwrap() net.Conn { return c.accepted }

func (c *plainConn) Read(p []byte) (int, error) { return c.filter.Read(p) }

// SetWriteDeadline checks the access. The server calls it before each write, and vectored writes bypass Write.
func (c *plainConn) SetWriteDeadline(t time.Time) error {
	if !t.IsZero() && c.filter.checkAccess() != nil {
		return c.CloseWrite()
	}
	return c.TCPConn.SetWriteDeadline(t)
}

func (c *plainConn) RemoteAddr() net.Addr {
	return clientAddr{Addr: c.accepted.RemoteAddr(), filter: c.filter}
}

func (c *plainConn) Close() error {
	c.filter.close()
	return c.accepted.Close()
}

// HandshakeTimeout limits the TLS handshake of a NATS client.
const HandshakeTimeout = 10 * time.Second

// upgradingConn implements the TLS upgrade of NATS: the server sends INFO in plaintext, then the client
// starts the handshake, which runs on the first read.
type upgradingConn struct {
	net.Conn
	owner  *Listener
	filter *Filter

	announced atomic.Bool              // INFO was sent
	secured   atomic.Pointer[tls.Conn] // set when the client starts the handshake
	plaintext io.Reader                // nil until the client's first byte
}

// Unwrap lets package doors find the connection that it has accepted.
func (c *upgradingConn) Unwrap() net.Conn { return c.Conn }

func (c *upgradingConn) isTLSRequired() bool {
	return c.owner.deps.Certificates.Mode("nats") != tlsdoor.Optional
}

func (c *upgradingConn) readPlaintext(p []byte) (n int, err error) {
	if c.plaintext == nil {
		if c.plaintext, err = c.upgrade(); err != nil {
			return 0, err
		}
	}
	return c.plaintext.Read(p)
}

// upgrade runs the handshake, unless TLS is optional and the client starts without.
func (c *upgradingConn) upgrade() (io.Reader, error) {
	const handshakeRecord = 0x16

	_ = c.SetReadDeadline(time.Now().Add(HandshakeTimeout))
	defer func() { _ = c.SetReadDeadline(time.Time{}) }()

	first := make([]byte, 1)
	if _, err := io.ReadFull(c.Conn, first); err != nil {
		return nil, err
	}
	conn := prepend(first, c.Conn)
	if first[0] != handshakeRecord {
		if !c.isTLSRequired() {
			return conn, nil
		}
		_, _ = io.WriteString(c.Conn, "-ERR 'Secure Connection - TLS Required'\r\n")
		return nil, errors.New("TLS is required")
	}

	secured := tls.Server(conn, c.owner.tls)
	c.secured.Store(secured)
	return secured, c.owner.handshake(secured)
}

func (c *upgradingConn) Read(p []byte) (int, error) { return c.filter.Read(p) }

func (c *upgradingConn) Write(p []byte) (int, error) {
	if err := c.filter.checkAccess(); err != nil {
		return 0, err
	}
	if secured := c.secured.Load(); secured != nil {
		return secured.Write(p)
	}
	if c.announced.Swap(true) {
		return c.Conn.Write(p)
	}

	announcement := `{"tls_available":true,`
	if c.isTLSRequired() {
		announcement = `{"tls_required":true,`
	}
	if _, err := c.Conn.Write(bytes.Replace(p, []byte("{"), []byte(announcement), 1)); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (c *upgradingConn) RemoteAddr() net.Addr {
	return clientAddr{Addr: c.Conn.RemoteAddr(), filter: c.filter, tls: c.secured.Load()}
}

func (c *upgradingConn) Close() error {
	c.filter.close()
	if secured := c.secured.Load(); secured != nil {
		go secured.Close() // the close alert may block for seconds, and the server holds a lock
		return nil
	}
	return c.Conn.Close()
}

// handshake completes TLS with a client, and logs a failure at most every 10 s.
func (l *Listener) handshake(conn *tls.Conn) error {
	err := conn.Handshake()
	if err != nil && l.failedHandshakeLog.Allow(1, 10*time.Second) {
		l.deps.Log.Info("nats: TLS handshake failed", "from", conn.RemoteAddr().String(), "error", err)
	}
	return err
}

// prepend returns a connection that yields the bytes that were read ahead before those of conn.
func prepend(ahead []byte, conn net.Conn) net.Conn { return &porthandoff.Conn{Conn: conn, Head: ahead} }

// checkHeap returns an error if the heap is full, and logs it at most every 10 s.
func (l *Listener) checkHeap() error {
	err := memory.CheckHeap()
	if err != nil && l.fullHeapLog.Allow(1, 10*time.Second) {
		l.deps.Log.Warn("nats: memory is low; closing connections that send large amounts of data or subscriptions", "error", err)
	}
	return err
}
