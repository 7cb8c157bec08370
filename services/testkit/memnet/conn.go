package memnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// window is how many unread bytes make the next write block, like the buffers of two sockets.
const window = 1 << 20

// stream is one direction of a connection.
type stream struct {
	route    route
	changed  *sync.Cond
	segments []segment
	unread   int

	readDeadline, writeDeadline time.Time
	readClosed, writeClosed     bool
	reset                       bool
}

// segment is a write in flight. One without data is the end of the stream.
type segment struct {
	data    []byte
	arrival time.Time
}

func newStream(n *Network, r route) *stream { return &stream{route: r, changed: sync.NewCond(&n.mu)} }

// wait releases the lock until the stream changes, or until the earliest of the times that are not zero.
func (s *stream) wait(times ...time.Time) {
	for _, at := range times {
		if at.IsZero() {
			continue
		}
		timer := time.AfterFunc(time.Until(at), func() {
			s.changed.L.Lock()
			defer s.changed.L.Unlock()
			s.changed.Broadcast()
		})
		defer timer.Stop()
	}
	s.changed.Wait()
}

func passed(at time.Time) bool { return !at.IsZero() && !time.Now().Before(at) }

// conn is one end of a connection.
type conn struct {
	host          *Host
	in, out       *stream
	local, remote net.Addr
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) Read(b []byte) (n int, err error) {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	if err := c.awaitData(); err != nil {
		return 0, err
	}

	s := c.in
	for n < len(b) && len(s.segments) > 0 && s.segments[0].data != nil && passed(s.segments[0].arrival) {
		first := &s.segments[0]
		copied := copy(b[n:], first.data)
		n += copied
		if first.data = first.data[copied:]; len(first.data) == 0 {
			*first, s.segments = segment{}, s.segments[1:]
		}
	}
	s.unread -= n
	s.changed.Broadcast()
	return n, nil
}

// Peek returns the next byte without consuming it.
func (c *conn) Peek() (byte, error) {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	if err := c.awaitData(); err != nil {
		return 0, err
	}
	return c.in.segments[0].data[0], nil
}

func (c *conn) awaitData() error {
	for s := c.in; ; {
		switch {
		case s.readClosed:
			return opError("read", c.remote, net.ErrClosed)
		case passed(s.readDeadline):
			return opError("read", c.remote, os.ErrDeadlineExceeded)
		case s.reset:
			return opError("read", c.remote, syscall.ECONNRESET)
		case len(s.segments) == 0 || c.host.network.faults[s.route].drop:
			s.wait(s.readDeadline)
		case !passed(s.segments[0].arrival):
			s.wait(s.readDeadline, s.segments[0].arrival)
		case s.segments[0].data == nil:
			return io.EOF
		default:
			return nil
		}
	}
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	for s := c.out; ; {
		switch {
		case s.writeClosed:
			return n, opError("write", c.remote, net.ErrClosed)
		case passed(s.writeDeadline):
			return n, opError("write", c.remote, os.ErrDeadlineExceeded)
		case s.reset, c.knowsOfClose() && s.unread > 0: // as with TCP, only the first write to a closed peer succeeds
			return n, opError("write", c.remote, syscall.EPIPE)
		case len(b) == 0:
			return 0, nil
		case s.unread >= window:
			s.wait(s.writeDeadline, c.closeArrival())
			continue
		}

		size := min(len(b)-n, window)
		c.send(bytes.Clone(b[n : n+size]))
		if n += size; n == len(b) {
			return n, nil
		}
	}
}

// knowsOfClose reports whether the peer has closed the connection, and all that it has sent has arrived. As with
// TCP, no write fails while a read would still block. gRPC relies on that: after a failed write, it retries calls
// without a pause until its reader fails too, which would stop the virtual clock.
func (c *conn) knowsOfClose() bool { return passed(c.closeArrival()) }

// closeArrival returns when the last segment of a closed peer arrives. It is zero if the peer is open or unreachable.
func (c *conn) closeArrival() (last time.Time) {
	if !c.out.readClosed || c.host.network.faults[c.in.route].drop {
		return time.Time{}
	}
	for _, segment := range c.in.segments {
		if segment.arrival.After(last) {
			last = segment.arrival
		}
	}
	return last
}

func (c *conn) send(data []byte) {
	s := c.out
	s.segments = append(s.segments, segment{data, time.Now().Add(c.host.network.travelTime(s.route))})
	s.unread += len(data)
	s.changed.Broadcast()
}

// CloseWrite ends the stream to the other side, which can still read what was written.
func (c *conn) CloseWrite() error { return c.change(c.closeWrite) }

func (c *conn) closeWrite() {
	if !c.out.writeClosed {
		c.out.writeClosed = true
		c.send(nil)
	}
}

func (c *conn) Close() error {
	return c.change(func() {
		c.closeWrite()
		c.in.readClosed, c.in.segments = true, nil
		delete(c.host.network.conns, c)
	})
}

// reset breaks both directions at once. The caller holds the lock.
func (c *conn) reset() {
	for _, s := range []*stream{c.in, c.out} {
		s.reset, s.segments = true, nil
		s.changed.Broadcast()
	}
	delete(c.host.network.conns, c)
}

func (c *conn) SetDeadline(t time.Time) error {
	return c.change(func() { c.in.readDeadline, c.out.writeDeadline = t, t })
}

func (c *conn) SetReadDeadline(t time.Time) error {
	return c.change(func() { c.in.readDeadline = t })
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.change(func() { c.out.writeDeadline = t })
}

// change runs apply under the lock and wakes blocked reads and writes. It fails on a closed connection.
func (c *conn) change(apply func()) error {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	if c.in.readClosed {
		return net.ErrClosed
	}
	apply()
	c.in.changed.Broadcast()
	c.out.changed.Broadcast()
	return nil
}
