package memnet

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"syscall"
)

// Host is the network interface of one process.
type Host struct {
	network *Network
	name    string
	crashed bool
}

// Crash disconnects the host for good: its connections are reset, its ports become free, and its
// dials fail. Its listeners accept nothing more, and still have to be closed.
func (h *Host) Crash() { h.network.change(func() { h.crashed = true }) }

// Listen opens a port, or a free one for port 0.
func (h *Host) Listen(addr string) (net.Listener, error) {
	port, err := parsePort(addr)
	if err != nil {
		return nil, err
	}

	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case h.crashed:
		return nil, opError("listen", address(port), syscall.ENETDOWN)
	case n.listeners[port] != nil:
		return nil, opError("listen", address(port), syscall.EADDRINUSE)
	case port == 0:
		port = n.nextPort()
	}
	l := &listener{host: h, addr: address(port), changed: sync.NewCond(&n.mu)}
	n.listeners[port] = l
	return l, nil
}

// Dial connects to a port. It waits while packets to or from the listener's host are dropped.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	port, err := parsePort(addr)
	if err != nil {
		return nil, err
	}

	for ctx.Err() == nil {
		c, retry, err := h.connect(port)
		if retry == nil {
			return c, err
		}
		select {
		case <-retry:
		case <-ctx.Done():
		}
	}
	return nil, opError("dial", address(port), ctx.Err())
}

// connect returns a connection, an error, or a channel that is closed when another attempt makes sense.
func (h *Host) connect(port int) (_ net.Conn, retry <-chan struct{}, _ error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[port]
	if l == nil || h.crashed || n.faults[route{h.name, l.host.name}].cut {
		return nil, nil, opError("dial", address(port), syscall.ECONNREFUSED)
	}
	r := route{h.name, l.host.name}
	if n.faults[r].drop || n.faults[r.back()].drop {
		return nil, n.changed, nil
	}

	up, down := newStream(n, r), newStream(n, r.back())
	client := &conn{host: h, in: down, out: up, local: address(n.nextPort()), remote: l.addr}
	server := &conn{host: l.host, in: up, out: down, local: l.addr, remote: client.local}
	n.conns[client], n.conns[server] = struct{}{}, struct{}{}
	l.backlog = append(l.backlog, server)
	l.changed.Broadcast()
	return client, nil, nil
}

func parsePort(addr string) (int, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return 0, err
	}
	if ip := net.ParseIP(host); host != "" && host != "localhost" && !ip.IsLoopback() && !ip.IsUnspecified() {
		return 0, fmt.Errorf("memnet: %s is not a loopback address: %w", addr, syscall.ENETUNREACH)
	}
	return strconv.Atoi(port)
}

func opError(op string, addr net.Addr, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: addr, Err: err}
}

type listener struct {
	host    *Host
	addr    *net.TCPAddr
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, opError("accept", l.addr, net.ErrClosed)
		}
		l.changed.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	n := l.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[l.addr.Port] == l {
		delete(n.listeners, l.addr.Port)
	}
	for _, c := range l.backlog {
		c.reset()
	}
	l.backlog, l.closed = nil, true
	l.changed.Broadcast()
	return nil
}
