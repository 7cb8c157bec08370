package clientport

import (
	"bytes"
	"errors"
	"net"
	"net/http"
	"sync"
)

// HTTP returns the connections of the port that begin with an HTTP request. It must follow Listen, and
// the caller must accept from the result until it closes it.
func (l *Listener) HTTP() net.Listener { return l.http.Load() }

// divert passes a connection on to HTTP if head, its first bytes, begin a request.
func (l *Listener) divert(conn net.Conn, head []byte) bool {
	target := l.http.Load()
	if target == nil || !beginsRequest(head) {
		return false
	}

	select {
	case target.conns <- &replayConn{conn, head}:
	case <-target.closed:
		_ = conn.Close()
	}
	return true
}

func beginsRequest(head []byte) bool {
	method, _, _ := bytes.Cut(head, []byte(" "))
	switch string(method) {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions:
		return true
	}
	return false
}

// httpListener accepts the connections that divert passes on.
type httpListener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *httpListener) Addr() net.Addr { return l.addr }

func (l *httpListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *httpListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// replayConn first returns the bytes that were read to recognize the protocol.
type replayConn struct {
	net.Conn
	head []byte
}

func (c *replayConn) Read(b []byte) (int, error) {
	if len(c.head) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.head)
	c.head = c.head[n:]
	return n, nil
}

// Unwrap lets package doors check whether the connection uses TLS.
func (c *replayConn) Unwrap() net.Conn { return c.Conn }

// CloseWrite lets a client that is still sending receive the rejection of its request.
func (c *replayConn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return errors.ErrUnsupported
}
