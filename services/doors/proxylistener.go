package doors

import (
	"container/list"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"nekoq/internal/ipnet"
)

const (
	// maxBalancers limits the length of doors.proxy_protocol_from.
	maxBalancers = 100
	// maxPendingHeaders limits the connections of a port that have not sent their header. The oldest gives way.
	maxPendingHeaders = 1024
)

// nodePorts are the settings of the ports for other nodes, which never come through a load balancer.
var nodePorts = []string{"cluster.listen", "mq.nats.routes.listen"}

// acceptProxyProtocol wraps a port for clients, if doors.proxy_protocol_from lists any load balancers.
func (d *Door) acceptProxyProtocol(setting string, ln net.Listener) net.Listener {
	listed := d.guard.cfg.ProxyProtocolFrom
	if len(listed) == 0 || slices.Contains(nodePorts, setting) {
		return ln
	}

	l := &proxyListener{
		Listener:   ln,
		door:       d,
		accepted:   make(chan acceptResult),
		done:       make(chan struct{}),
		failureLog: rate.Sometimes{Interval: 10 * time.Second},
	}
	for _, text := range listed {
		network, _ := ipnet.Parse(text) // Config.Validate has checked it
		l.balancers = append(l.balancers, network)
	}
	return l
}

// proxyListener returns a connection from a load balancer after its PROXY protocol header, and any other
// connection as it is.
type proxyListener struct {
	net.Listener
	door      *Door
	balancers []netip.Prefix

	start      sync.Once
	accepted   chan acceptResult
	done       chan struct{}
	failureLog rate.Sometimes

	mu      sync.Mutex
	closed  bool
	pending list.List // of net.Conn whose header is incomplete, the oldest first
}

type acceptResult struct {
	conn net.Conn
	err  error
}

func (l *proxyListener) Accept() (net.Conn, error) {
	l.start.Do(func() { go l.acceptLoop() })
	select {
	case result := <-l.accepted:
		return result.conn, result.err
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close closes the port and the connections whose header is incomplete.
func (l *proxyListener) Close() error {
	l.mu.Lock()
	if !l.closed {
		l.closed = true
		close(l.done)
	}
	for l.pending.Len() > 0 {
		l.closeOldest()
	}
	l.mu.Unlock()

	return l.Listener.Close()
}

// acceptLoop reads each header in its own goroutine, so that a slow one delays no other connection.
func (l *proxyListener) acceptLoop() {
	for {
		conn, err := l.Listener.Accept()
		if err == nil && l.isBalancer(conn.RemoteAddr()) {
			l.awaitHeader(conn)
		} else if !l.deliver(conn, err) {
			return
		}
	}
}

func (l *proxyListener) isBalancer(addr net.Addr) bool {
	ip := ipOf(addr)
	return slices.ContainsFunc(l.balancers, func(network netip.Prefix) bool { return network.Contains(ip) })
}

func (l *proxyListener) awaitHeader(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed {
		_ = conn.Close()
		return
	}
	if l.pending.Len() >= maxPendingHeaders {
		l.closeOldest()
	}
	go l.readHeader(conn, l.pending.PushBack(conn))
}

// closeOldest ends the wait for a header. The caller holds l.mu.
func (l *proxyListener) closeOldest() {
	_ = l.pending.Remove(l.pending.Front()).(net.Conn).Close()
}

func (l *proxyListener) readHeader(conn net.Conn, place *list.Element) {
	proxied, err := readProxyHeader(conn)

	l.mu.Lock()
	l.pending.Remove(place)
	l.mu.Unlock()

	if err != nil {
		l.logFailure(conn, err)
		_ = conn.Close()
		return
	}
	l.deliver(proxied, nil)
}

// deliver passes a connection or an error to Accept. If the listener is closed, it closes conn and returns false.
func (l *proxyListener) deliver(conn net.Conn, err error) bool {
	select {
	case l.accepted <- acceptResult{conn, err}:
		return true
	case <-l.done:
		if err == nil {
			_ = conn.Close()
		}
		return false
	}
}

// logFailure ignores a connection that was merely opened and closed, as by a TCP health check.
func (l *proxyListener) logFailure(conn net.Conn, err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET) {
		return
	}
	l.failureLog.Do(func() {
		l.door.guard.log.Warn("closed a connection from a load balancer that sent no valid PROXY protocol header",
			"door", l.door.name, "from", conn.RemoteAddr().String(), "reason", err,
			"help", "make it send the header, also with health checks, or remove its address from doors.proxy_protocol_from")
	})
}
