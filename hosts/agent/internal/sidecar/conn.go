package sidecar

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// lingerTimeout is how long an app may go on with an upload that nobody reads.
	lingerTimeout = 30 * time.Second
	// closeDelay lets http.Transport flush the end of an upload, which it does not report.
	closeDelay = time.Second
)

// appListener accepts appConns.
type appListener struct {
	net.Listener
	ctx       context.Context // of the route
	admission func(net.Conn) func() error
}

func (l appListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &appConn{Conn: conn, ctx: l.ctx, checkCaller: l.admission(conn)}, nil
}

// appConn is a connection from an app, with the controls over HTTP/1 that http.Server lacks.
type appConn struct {
	net.Conn
	ctx              context.Context
	checkCaller      func() error
	muted, abandoned atomic.Bool
}

type appConnKey struct{}

func withAppConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, appConnKey{}, conn)
}

func appConnOf(req *http.Request) *appConn { return req.Context().Value(appConnKey{}).(*appConn) }

// suppressContinue discards the 100 Continue that http.Server would send at the first read of the body.
func (c *appConn) suppressContinue(w http.ResponseWriter) {
	c.muted.Store(true)
	defer c.muted.Store(false)
	w.WriteHeader(http.StatusContinue)
}

// abandonUpload ends all reads, so that nothing waits for a body that the app may never send.
func (c *appConn) abandonUpload() {
	c.abandoned.Store(true)
	_ = c.SetReadDeadline(time.Now())
}

// resetOnClose lets the app tell the end of the connection from the end of a body.
func (c *appConn) resetOnClose() {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
}

func (c *appConn) Read(p []byte) (int, error) {
	if c.abandoned.Load() {
		return 0, io.EOF
	}
	return c.Conn.Read(p)
}

func (c *appConn) Write(p []byte) (int, error) {
	if c.muted.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *appConn) CloseWrite() error { return closeWrite(c.Conn) }

// Close first discards an abandoned upload, because a reset can destroy the response (RFC 9112, section 9.6).
func (c *appConn) Close() error {
	if c.abandoned.Load() {
		defer context.AfterFunc(c.ctx, func() { _ = c.Conn.Close() })()
		_, _ = c.CloseWrite(), c.SetReadDeadline(time.Now().Add(lingerTimeout))
		_, _ = io.Copy(io.Discard, c.Conn)
	}
	return c.Conn.Close()
}

// instanceConn is an HTTP/1 connection to an instance, which may respond before it has read the request.
type instanceConn struct {
	net.Conn
	reading     context.Context // ends when no more of a response will be read
	stopReading context.CancelFunc
	upload      atomic.Pointer[http.Request] // the request whose body is being streamed
}

func newInstanceConn(conn net.Conn) *instanceConn {
	c := &instanceConn{Conn: conn}
	c.reading, c.stopReading = context.WithCancel(context.Background())
	return c
}

func (c *instanceConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.stopReading()
	}
	return n, err
}

// Write holds back an error, for which http.Transport would discard a response that has arrived.
func (c *instanceConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		<-c.reading.Done()
	}
	return n, err
}

func (c *instanceConn) CloseWrite() error { return closeWrite(c.Conn) }

// Close lets an upload go on as long as its request, whereas http.Transport would end it with the response.
func (c *instanceConn) Close() error {
	c.stopReading()
	req := c.upload.Load()
	if req == nil || req.Context().Err() != nil {
		return c.Conn.Close()
	}

	context.AfterFunc(req.Context(), func() {
		time.AfterFunc(closeDelay, func() { _ = c.Conn.Close() })
	})
	return nil
}

// closeWrite ends one direction of a connection, or both if it cannot be half-closed.
func closeWrite(conn io.Closer) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return conn.Close()
}
