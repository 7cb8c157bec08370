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
)

// connections gives how many connections all doors may have open at once, of the file
// descriptors that the system allows this process.
func connections(spare int64) int64 {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt64
	}
	all := int64(min(limit.Cur, math.MaxInt64))
	return max(all-spare, all/2)
}

// Listen opens a port; setting is the key that says where, for the error. Where the door
// speaks TLS, connections come after their handshake (see TLSState).
//
// The listener takes no connection for which the door has no file descriptor: it waits
// until one is closed. Without this, idle clients could use up those that the node needs
// for its log.
func (d *Door) Listen(setting, addr string) (net.Listener, error) {
	return d.listen(setting, addr, false)
}

// ListenToAll is Listen that also gives the connections of clients who don't speak TLS where they
// must. The server has to refuse each of them with the error of CheckTLS, which ServeHTTP does.
func (d *Door) ListenToAll(setting, addr string) (net.Listener, error) {
	return d.listen(setting, addr, true)
}

func (d *Door) listen(setting, addr string, plain bool) (net.Listener, error) {
	ln, err := d.ListenToForward(setting, addr, 1)
	if err != nil || d.guard.tls.Mode(d.name) == tlsdoor.Off {
		return ln, err
	}
	return d.guard.tls.Listener(ln, d.name, plain), nil
}

// ListenToForward is Listen for a port whose bytes are passed on as they are, so without TLS. Each
// connection takes so many file descriptors; with 0 the caller has reserved them and keeps count itself.
func (d *Door) ListenToForward(setting, addr string, files int64) (net.Listener, error) {
	if d.guard.Listen != nil {
		return d.guard.Listen(addr) // its connections use no file descriptors
	}

	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, refusedAddress(setting, addr, err)
	}
	if files == 0 {
		return ln, nil
	}
	return &listener{Listener: ln, door: d, files: files, done: make(chan struct{})}, nil
}

// Reserve takes file descriptors for a server that accepts connections without Listen: as many as
// it may have connections, but no more than half of what all doors have, or of what is left. It
// gives how many they are; Return gives them back.
func (d *Door) Reserve(most int) int {
	n := min(int64(most), connections(d.guard.cfg.SpareFiles)/2)
	for n > 0 && !d.conns.Take(n) {
		n /= 2
	}
	return int(n)
}

// Return gives back what Reserve gave.
func (d *Door) Return(reserved int) { d.conns.Return(int64(reserved)) }

// ListenBoth opens a port for TCP, as Listen does, and the same one for UDP. Port 0 is one that
// is free for both.
func (d *Door) ListenBoth(setting, addr string) (net.Listener, *net.UDPConn, error) {
	_, port, _ := net.SplitHostPort(addr)
	for try := 0; ; try++ {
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
		if port != "0" || try == 100 || !errors.Is(err, syscall.EADDRINUSE) {
			return nil, nil, refusedAddress(setting, addr, err)
		}
	}
}

// refusedAddress says why an address cannot be listened on, and what to do.
func refusedAddress(setting, addr string, err error) error {
	why := "the address cannot be used"
	help := "set it to a free address on this machine, such as --set " + setting + "=127.0.0.1:0"
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		why = "address already in use"
	case errors.Is(err, syscall.EACCES):
		why = "ports below 1024 require privileges"
	}
	return errs.New(errs.Unavailable, "%s = %q: %s; %s", setting, addr, why, help).
		With(errs.Detail{Field: setting, Value: addr, Help: help}).Wrap(err)
}

// listener has one slot of the door's at hand for the connection that it waits for.
type listener struct {
	net.Listener
	door   *Door
	files  int64 // descriptors of one slot
	once   sync.Once
	done   chan struct{}
	warned time.Time // of the goroutine that accepts
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		freed := l.door.conns.TakeOrWait(l.files)
		if freed == nil {
			break
		}
		l.warn()
		select {
		case <-freed:
		case <-l.done:
			return nil, net.ErrClosed
		}
	}
	c, err := l.Listener.Accept()
	if err != nil {
		l.door.conns.Return(l.files)
		return nil, err
	}
	return &conn{TCPConn: c.(*net.TCPConn), door: l.door, files: l.files}, nil
}

// warn says that clients wait, at most every 10 s.
func (l *listener) warn() {
	if now := time.Now(); now.Sub(l.warned) > 10*time.Second {
		l.warned = now
		l.door.guard.log.Warn("listener is out of file descriptors and accepts no new connections until others close",
			"door", l.door.name, "addr", l.Addr().String(), "help", "if the load is legitimate, raise the process limit (ulimit -n, LimitNOFILE)")
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.done) })
	return l.Listener.Close()
}

// conn gives its slot back when it is closed.
type conn struct {
	*net.TCPConn
	door   *Door
	files  int64 // descriptors of one slot
	closed atomic.Bool
}

func (c *conn) Close() error {
	err := c.TCPConn.Close()
	if !c.closed.Swap(true) {
		c.door.conns.Return(c.files)
	}
	return err
}
