package doors

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/doors/tlsdoor"
	"nekoq/services/internal/link"
	"nekoq/services/memory"
)

// ServeHTTP runs srv on ln until srv is closed. All HTTP listeners use it, and it adds these protections:
//   - Cross-origin writes and DNS rebinding are rejected (see ProtectPages).
//   - If TLS is required, plaintext clients get an error, and browsers a redirect to https://.
//   - A client that is rejected while it is still sending receives the response (see httpConn).
//   - Partly received requests and unread responses are charged to the listener's memory share.
//
// HTTP/2 is served to clients that negotiate it over TLS. reject writes the response for a request that
// does not reach srv's handler.
func (d *Door) ServeHTTP(srv *http.Server, ln net.Listener, reject Refuse) error {
	srv.Handler = d.boundStreams(reserveBodies(d.ProtectPages(ln.Addr(), srv.Handler, reject)))
	srv.MaxHeaderValueCount = math.MaxInt32 // listeners limit headers by their bytes, and a message may have thousands
	srv.HTTP2 = &http.HTTP2Config{
		MaxReceiveBufferPerConnection: streamBuffer,
		MaxReceiveBufferPerStream:     streamBuffer,
		WriteByteTimeout:              writeTimeout,
	}
	srv.ConnState = func(c net.Conn, state http.ConnState) {
		if h, ok := c.(interface{ enter(state http.ConnState) }); ok { // HTTP/1 only
			h.enter(state)
		}
	}

	if d.guard.tls.Mode(d.name) == tlsdoor.Required {
		srv.Handler = rejectPlaintext(srv.Handler, reject)
	}
	srv.Handler = boundUnreadBodies(rejectEvicted(srv.Handler))
	srv.DisableGeneralOptionsHandler = true // that handler would wait forever for the body of OPTIONS *

	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if h, ok := c.(interface{ account() *memory.Account }); ok { // HTTP/1 only
			ctx = memory.NewContext(ctx, h.account())
		}
		return WithConn(ctx, c)
	}
	return srv.Serve(&httpListener{Listener: ln, door: d, lingering: map[*httpConn]struct{}{}})
}

// Refuse writes the error response for a rejected request.
type Refuse = func(w http.ResponseWriter, r *http.Request, reason error)

// connKey is the context key of a request's net.Conn.
type connKey struct{}

// unreadBodyTimeout is how long net/http may wait for the rest of a body that its handler has left unread.
const unreadBodyTimeout = 30 * time.Second

// boundUnreadBodies applies unreadBodyTimeout if the handler has set no read deadline, as with rejections
// and redirects.
func boundUnreadBodies(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r)
		if r.ContentLength == 0 {
			return
		}
		if c, ok := r.Context().Value(connKey{}).(interface{ limitNextReads() }); ok { // HTTP/1 only
			c.limitNextReads()
		}
	})
}

// rejectEvicted rejects a request that was evicted just as its header ended, with the response of httpConn.reject.
func rejectEvicted(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := checkReceived(r.Context()); err != nil {
			w.Header().Set("Retry-After", "1")
			w.Header().Set("Connection", "close")
			http.Error(w, link.ErrMemoryLimit.Message, http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// checkReceived returns an error if a request whose header or body has just ended was rejected or evicted. Such
// a request must not run although it is complete: net/http goes on reading an HTTP/1 connection, and when that
// fails, it cancels the request as if the client had left.
func checkReceived(ctx context.Context) error {
	if c, ok := ctx.Value(connKey{}).(interface{ endWaitInTime() bool }); ok && !c.endWaitInTime() {
		return link.ErrMemoryLimit
	}
	return nil
}

// rejectPlaintext rejects requests without TLS on a port that requires it. A browser's page request is
// redirected to https:// instead.
func rejectPlaintext(next http.Handler, reject Refuse) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.TLS != nil || CheckTLS(r.Context().Value(connKey{}).(net.Conn)) == nil:
			next.ServeHTTP(w, r)
		case (r.Method == http.MethodGet || r.Method == http.MethodHead) && strings.Contains(r.Header.Get("Accept"), "text/html"):
			http.Redirect(w, r, "https://"+r.Host+r.URL.RequestURI(), http.StatusTemporaryRedirect)
		default:
			reject(w, r, errNeedsTLS)
		}
	})
}

// Limits on draining a connection that the server has closed: the total time, and the time without data.
const (
	lingerTimeout     = 30 * time.Second
	lingerIdleTimeout = 5 * time.Second
)

// httpListener wraps HTTP/1 connections in httpConn. It tracks the lingering ones, so that Close can close them.
type httpListener struct {
	net.Listener
	door *Door

	mu        sync.Mutex
	closed    bool
	lingering map[*httpConn]struct{}
}

func (l *httpListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	state := TLSState(c)
	if _, isTLS := c.(*tls.Conn); isTLS && state.NegotiatedProtocol == "h2" {
		return c, nil // net/http needs the bare *tls.Conn; boundStreams limits its requests
	}

	h := &httpConn{Conn: c, listener: l}
	h.memory.Share, h.request.Budget = l.door.Memory, l.door.Requests
	h.memory.Owner = h
	if state != nil {
		return &httpsConn{h, *state}, nil
	}
	return h, nil
}

// httpsConn exposes the TLS state of a wrapped connection.
type httpsConn struct {
	*httpConn
	state tls.ConnectionState
}

// ConnectionState lets net/http fill in Request.TLS.
func (c *httpsConn) ConnectionState() tls.ConnectionState { return c.state }

func (l *httpListener) Close() error {
	l.mu.Lock()
	l.closed = true
	for c := range l.lingering {
		_ = c.Conn.Close()
	}
	l.mu.Unlock()
	return l.Listener.Close()
}

// addLingering tracks a lingering connection. It returns false if the listener is closed.
func (l *httpListener) addLingering(c *httpConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.lingering[c] = struct{}{}
	}
	return !l.closed
}

func (l *httpListener) removeLingering(c *httpConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.lingering, c)
}

// httpConn is an HTTP/1 connection that accounts for its memory, and lingers when the server closes it
// first. Closing a socket with unread data makes the kernel reset the connection, which destroys the
// response in transit (RFC 9112, section 9.6). So httpConn closes only its write side, and discards
// further input for up to lingerTimeout.
type httpConn struct {
	net.Conn
	listener *httpListener
	state    atomic.Int32
	// request is the memory account of the current request. It is reused for the next.
	request memory.Account

	// mu guards the state of the current request, because net/http may still be reading while it closes
	// the connection.
	mu            sync.Mutex
	received      int64 // bytes of the current request
	headerRead    bool  // the request header is complete
	streamed      bool  // see StreamBody
	rejected      bool  // the request exceeded the memory share; the connection ends with it
	hijacked      bool  // upgraded to another protocol, such as WebSocket
	memory        link.Reservation
	writeDeadline time.Time // set by the handler

	// Read deadlines are applied lazily: net/http sets seven per request, but reads under only two.
	readDeadline, armedReadDeadline time.Time // as requested, and as set on Conn
}

const (
	connIdle       = iota // no Read is in progress
	connReading           // a Read is in progress
	connPeerClosed        // the client closed its side or disconnected
	connLingering         // our side is closed, and input is being discarded
)

func (c *httpConn) Read(b []byte) (int, error) {
	if !c.state.CompareAndSwap(connIdle, connReading) {
		return 0, net.ErrClosed
	}

	c.mu.Lock()
	_ = c.armReadDeadline() // fails only on a closed connection, where the read fails too
	rejected := c.rejected && !c.hijacked
	c.mu.Unlock()
	if rejected {
		defer c.state.Store(connIdle)
		return 0, c.reject()
	}

	n, err := c.Conn.Read(b)
	next := int32(connIdle)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		next = connPeerClosed
	}
	if c.chargeExceedsBudget(n) {
		n, err = 0, c.reject()
	}
	c.state.Store(next)
	return n, err
}

// SetReadDeadline records t. It updates the connection's timer only if a Read is in progress; otherwise
// the next Read does.
func (c *httpConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.readDeadline = t
	if c.state.Load() != connReading {
		return nil
	}
	return c.armReadDeadline()
}

func (c *httpConn) limitNextReads() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readDeadline.IsZero() && !c.hijacked {
		c.readDeadline = time.Now().Add(unreadBodyTimeout)
	}
}

// SetDeadline sets both deadlines.
func (c *httpConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.Conn.SetWriteDeadline(t))
}

// armReadDeadline applies the requested read deadline to Conn. c.mu must be held.
func (c *httpConn) armReadDeadline() error {
	if c.armedReadDeadline.Equal(c.readDeadline) {
		return nil
	}
	c.armedReadDeadline = c.readDeadline
	return c.Conn.SetReadDeadline(c.readDeadline)
}

// chargeExceedsBudget charges n received bytes to the listener's memory share, and reports whether the
// request must be rejected.
func (c *httpConn) chargeExceedsBudget(n int) bool {
	return !c.charge(n) && !c.memory.Retry(func() bool { return c.charge(0) })
}

// charge adds n bytes to the current request, and reports whether it has the memory for all of them.
func (c *httpConn) charge(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hijacked {
		return true
	}

	// A body is awaited by reservedBody, which knows where it ends.
	c.received += int64(n)
	if !c.headerRead && c.received > link.UnreservedBytes {
		c.memory.BeginWait()
	}
	c.memory.Advance(n)
	return !c.rejected && c.memory.Set(chargedBytes(c.received, c.streamed))
}

// ClientName implements link.Owner.
func (c *httpConn) ClientName() string { return c.RemoteAddr().String() }

// Evict implements link.Owner. It rejects the request that is being received.
func (c *httpConn) Evict(error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.memory.IsEvicted() { // otherwise the request has ended meanwhile
		c.rejected = true
		c.readDeadline = time.Now()
		_ = c.armReadDeadline() // fails only on a closed connection
	}
}

// endWaitInTime reports whether the request may go on, now that the client has done its part.
func (c *httpConn) endWaitInTime() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	hasMemory := c.received > link.UnreservedBytes // small requests stay clear of the budget's lock
	if hasMemory && !c.memory.EndWaitInTime() {
		c.rejected = true
	}
	return !c.rejected
}

func (c *httpConn) holder() *link.Holder { return &c.memory.Holder }

func (c *httpConn) markBodyStreamed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.streamed = true
}

// enter is the http.Server.ConnState hook. It releases a request's memory when the request ends.
func (c *httpConn) enter(state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.memory.EndWait()
	switch state {
	case http.StateActive:
		c.headerRead = true
	case http.StateIdle, http.StateClosed, http.StateHijacked:
		c.received, c.headerRead, c.streamed, c.hijacked = 0, false, false, state == http.StateHijacked
		c.memory.Set(0)
		if state == http.StateIdle {
			c.request.Release()
		} else {
			c.request.Close()
		}
	}
}

func (c *httpConn) account() *memory.Account { return &c.request }

// reject returns the read error for a request that exceeds the memory share. If a handler is running, the
// handler responds with that error. If the header is still incomplete, reject writes a 503 itself.
func (c *httpConn) reject() error {
	c.mu.Lock()
	headerRead, alreadyRejected := c.headerRead, c.rejected
	c.rejected = true
	c.memory.Set(0) // the request is dropped, but net/http waits for half a second before it closes the connection
	c.mu.Unlock()

	if headerRead {
		return link.ErrMemoryLimit
	}
	readErr := &net.OpError{Op: "read", Err: link.ErrMemoryLimit} // net/http sends no response of its own for this error
	if alreadyRejected {
		return readErr
	}
	_ = c.Conn.SetWriteDeadline(time.Now().Add(link.FinalWrite))
	_, _ = io.WriteString(c.Conn,
		"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nConnection: close\r\nContent-Type: text/plain\r\n\r\n"+
			link.ErrMemoryLimit.Message+"\n")
	return readErr
}

// Write limits the memory and time that a large write takes.
func (c *httpConn) Write(b []byte) (int, error) {
	if len(b) <= largeWriteBytes || c.hijacked {
		return c.Conn.Write(b)
	}
	large := largeWrite{client: c.ClientName(), setDeadline: c.Conn.SetWriteDeadline, limit: c.writeDeadline}
	return large.write(c.listener.door, c.Conn, b)
}

// Unwrap returns the underlying connection, for CheckTLS.
func (c *httpConn) Unwrap() net.Conn { return c.Conn }

// SetWriteDeadline records t, so that Write can honor and restore it. Streaming handlers and net/http
// call it between writes.
func (c *httpConn) SetWriteDeadline(t time.Time) error {
	c.writeDeadline = t
	return c.Conn.SetWriteDeadline(t)
}

// Close starts a lingering close. It closes at once if the client has disconnected, or if a blocked Read
// must be woken. It may be called more than once.
func (c *httpConn) Close() error {
	if !c.state.CompareAndSwap(connIdle, connLingering) {
		if c.state.Load() == connLingering {
			return nil
		}
		return c.Conn.Close()
	}

	halfCloser, ok := c.Conn.(interface{ CloseWrite() error })
	if !ok || !c.listener.addLingering(c) {
		return c.Conn.Close()
	}
	go func() {
		defer c.listener.removeLingering(c)
		if halfCloser.CloseWrite() == nil { // with TLS, this waits for a write in progress
			c.discard()
		}
		_ = c.Conn.Close()
	}()
	return nil
}

// CloseWrite starts the lingering close early. net/http calls it when it abandons a body, half a second before Close.
func (c *httpConn) CloseWrite() error { return c.Close() }

// discard drains the connection until the client closes it or a linger timeout expires.
func (c *httpConn) discard() {
	deadline := time.Now().Add(lingerTimeout)
	buf := make([]byte, 32<<10)
	for now := time.Now(); now.Before(deadline); now = time.Now() {
		_ = c.Conn.SetReadDeadline(now.Add(min(lingerIdleTimeout, deadline.Sub(now))))
		if _, err := c.Conn.Read(buf); err != nil {
			return
		}
	}
}
