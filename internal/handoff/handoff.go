// Package handoff passes connections from a port that carries several protocols to the server of one of them.
package handoff

import (
	"context"
	"errors"
	"net"
	"sync"
)

// Listener is a net.Listener that accepts the connections given to Deliver.
type Listener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// NewListener returns a listener that reports addr as its address.
func NewListener(addr net.Addr) *Listener {
	return &Listener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Deliver blocks until the server accepts c. It returns false if the listener is closed or ctx ends first.
func (l *Listener) Deliver(ctx context.Context, c net.Conn) bool {
	select {
	case l.conns <- c:
		return true
	case <-l.closed:
	case <-ctx.Done():
	}
	return false
}

// Accept waits for the next delivery.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close ends the waits of Accept and Deliver. The port stays open, whichever of its servers stops first.
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr returns the address given to NewListener.
func (l *Listener) Addr() net.Addr { return l.addr }

// Conn first returns the bytes that were read to recognize the protocol.
type Conn struct {
	net.Conn
	Head []byte
}

func (c *Conn) Read(b []byte) (int, error) {
	if len(c.Head) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.Head)
	c.Head = c.Head[n:]
	return n, nil
}

// Unwrap lets a listener check whether the connection uses TLS.
func (c *Conn) Unwrap() net.Conn { return c.Conn }

// CloseWrite lets a client that is still sending receive the rejection of its request.
func (c *Conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
