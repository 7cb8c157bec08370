package doors

import (
	"errors"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
)

// maxConnections returns the number of file descriptors available to all listeners: the process limit
// minus spare, but at least half of the limit.
func maxConnections(spare int64) int64 {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt64
	}
	total := int64(min(limit.Cur, math.MaxInt64))
	return max(total-spare, total/2)
}

// Listen opens a TCP port. setting is the configuration key of addr, for error messages. With TLS, Accept
// returns connections after their handshake (see TLSState).
//
// Connections never take the file descriptors that the node needs for its log. When the others run out, a new
// connection is rejected, or takes the place of an idle one of a user who has more, so the server must call Identify.
func (d *Door) Listen(setting, addr string) (net.Listener, error) {
	return d.listen(setting, addr, false /* acceptPlaintext */)
}

// ListenToAll is like Listen, but also accepts plaintext connections on a port that requires TLS. The
// server must reject them with the error from CheckTLS, as ServeHTTP does.
func (d *Door) ListenToAll(setting, addr string) (net.Listener, error) {
	return d.listen(setting, addr, true /* acceptPlaintext */)
}

func (d *Door) listen(setting, addr string, acceptPlaintext bool) (net.Listener, error) {
	ln, err := d.ListenToForward(setting, addr, 1)
	if err != nil || d.guard.tls.Mode(d.name) == tlsdoor.Off {
		return ln, err
	}
	return d.guard.tls.Listener(ln, d.name, acceptPlaintext), nil
}

// ListenToForward is Listen without TLS, for a port whose bytes are proxied unchanged. Each connection is
// charged files descriptors. If files is 0, the caller must reserve and count descriptors itself.
func (d *Door) ListenToForward(setting, addr string, files int64) (net.Listener, error) {
	ln, err := d.openPort(setting, addr, files)
	if err != nil {
		return nil, err
	}
	return d.acceptProxyProtocol(setting, ln), nil
}

// SkipForwarding records that a connection from ListenToForward is served in the process, and so needs only the
// descriptor of its socket. It must be called before Identify.
func SkipForwarding(conn net.Conn) {
	if c := acceptedConn(conn); c != nil {
		c.door.guard.files.keepOnlySocket(c)
	}
}

func (d *Door) openPort(setting, addr string, files int64) (net.Listener, error) {
	if d.guard.Listen != nil {
		return d.guard.Listen(addr) // its connections use no file descriptors
	}

	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, listenError(setting, addr, err)
	}
	if files == 0 {
		return ln, nil
	}
	return &limitedListener{Listener: ln, door: d, setting: setting, files: files, done: make(chan struct{})}, nil
}

// Reserve reserves file descriptors for a server that accepts connections without Listen, and returns
// their number. It takes up to want, but at most half of the total for all listeners, and halves the
// amount until it is available.
func (d *Door) Reserve(want int) int {
	n := min(int64(want), maxConnections(d.guard.cfg.SpareFiles)/2)
	for n > 0 && !d.guard.files.reserve(n) {
		n /= 2
	}
	return int(n)
}

// Return releases descriptors obtained from Reserve.
func (d *Door) Return(reserved int) { d.guard.files.unreserve(int64(reserved)) }

// ListenBoth opens the same port for TCP, as Listen does, and for UDP. Port 0 selects a port that is free for both.
func (d *Door) ListenBoth(setting, addr string) (net.Listener, *net.UDPConn, error) {
	_, port, _ := net.SplitHostPort(addr)
	for attempt := 0; ; attempt++ {
		ln, err := d.Listen(setting, addr)
		if err != nil {
			return nil, nil, err
		}
		tcp := ln.Addr().(*net.TCPAddr)
		udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: tcp.IP, Port: tcp.Port, Zone: tcp.Zone})
		if err == nil {
			return ln, udp, nil
		}
		_ = ln.Close()
		if port != "0" || attempt == 100 || !errors.Is(err, syscall.EADDRINUSE) {
			return nil, nil, listenError(setting, addr, err)
		}
	}
}

// listenError explains why an address cannot be bound, and how to fix that.
func listenError(setting, addr string, err error) error {
	reason := "the address cannot be used"
	help := "set it to a free address on this machine, such as --set " + setting + "=127.0.0.1:0"
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		reason = "address already in use"
	case errors.Is(err, syscall.EACCES):
		reason = "ports below 1024 require privileges"
	}
	return errs.New(errs.Unavailable, "%s = %q: %s; %s", setting, addr, reason, help).
		With(errs.Detail{Field: setting, Value: addr, Help: help}).Wrap(err)
}

// limitedListener charges descriptors for each connection that it accepts.
type limitedListener struct {
	net.Listener
	door    *Door
	setting string
	files   int64 // descriptors per connection
	once    sync.Once
	done    chan struct{}
}

// SetSuspended closes the Door's connections, and each new one while it is on. Clients that balance over
// several servers take only a closed connection as a reason to avoid one.
func (d *Door) SetSuspended(on bool) {
	d.suspended.Store(on)
	if on {
		d.CloseConnections()
	}
}

// CloseConnections closes the TCP connections that the Door has accepted.
func (d *Door) CloseConnections() {
	for c := range d.open.Range {
		_ = c.(*limitedConn).Close()
	}
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.accept()
		if err != nil {
			return nil, err
		}
		l.door.open.Store(c, nil)
		if !l.door.suspended.Load() {
			return c, nil
		}
		_ = c.Close()
	}
}

// accept uses one of the spare descriptors until the connection is charged.
func (l *limitedListener) accept() (*limitedConn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	c := &limitedConn{TCPConn: socket.(*net.TCPConn), door: l.door, since: time.Now()}
	c.charge.entry = entry{conn: c, amount: l.files}
	c.charge.port = l.setting
	c.readAt.Store(link.Nano())
	if !l.door.guard.files.take(c, l.done) {
		_ = socket.Close()
		return nil, net.ErrClosed
	}
	return c, nil
}

func (l *limitedListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return l.Listener.Close()
}

// limitedConn returns its descriptors when it is closed.
type limitedConn struct {
	*net.TCPConn
	door     *Door
	since    time.Time
	charge   charge
	identity atomic.Pointer[identity] // nil before Identify
	readAt   atomic.Int64             // see lastRead
	closed   atomic.Bool
}

func (c *limitedConn) Close() error {
	err := c.TCPConn.Close()
	if !c.closed.Swap(true) {
		c.door.open.Delete(c)
		c.door.guard.files.release(c)
	}
	return err
}
