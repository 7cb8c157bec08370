package wire

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// pipeBufferBytes is the buffer size of each direction of a Pipe, similar to a socket's. It must exceed
// package link's inlineWindow, so that an inline write never blocks.
const pipeBufferBytes = 256 << 10

// Pipe returns a buffered in-process connection pair that supports deadlines. As with TCP, and unlike
// net.Pipe, a write returns before the data is read, and data written before Close can still be read.
func Pipe() (client, server net.Conn) {
	up, down := newHalfPipe(), newHalfPipe()
	return &pipeEnd{in: down, out: up}, &pipeEnd{in: up, out: down}
}

type pipeAddr struct{}

func (pipeAddr) Network() string { return "pipe" }
func (pipeAddr) String() string  { return "in-process" }

type pipeEnd struct{ in, out *halfPipe }

func (p *pipeEnd) Read(b []byte) (int, error)  { return p.in.read(b) }
func (p *pipeEnd) Write(b []byte) (int, error) { return p.out.write(b) }
func (p *pipeEnd) LocalAddr() net.Addr         { return pipeAddr{} }
func (p *pipeEnd) RemoteAddr() net.Addr        { return pipeAddr{} }

func (p *pipeEnd) Close() error {
	p.in.closeReader()
	p.out.closeWriter()
	return nil
}

func (p *pipeEnd) SetDeadline(t time.Time) error {
	p.in.readDeadline.set(p.in, t)
	p.out.writeDeadline.set(p.out, t)
	return nil
}

func (p *pipeEnd) SetReadDeadline(t time.Time) error {
	p.in.readDeadline.set(p.in, t)
	return nil
}

func (p *pipeEnd) SetWriteDeadline(t time.Time) error {
	p.out.writeDeadline.set(p.out, t)
	return nil
}

// halfPipe is one direction of a Pipe. buf[r:] is the unread data.
type halfPipe struct {
	mu                          sync.Mutex
	readers                     sync.Cond
	writers                     sync.Cond
	buf                         []byte
	r                           int
	readDeadline, writeDeadline pipeDeadline
	readerClosed                bool
	writerClosed                bool
}

func newHalfPipe() *halfPipe {
	h := &halfPipe{}
	h.readers.L, h.writers.L = &h.mu, &h.mu
	return h
}

// pipeDeadline is a read or write deadline. It is guarded by halfPipe.mu.
type pipeDeadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *pipeDeadline) expired() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

func (d *pipeDeadline) set(h *halfPipe, t time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	d.at = t
	d.stop()
	if !t.IsZero() && time.Until(t) > 0 {
		d.timer = time.AfterFunc(time.Until(t), h.wakeAll)
	}
	h.readers.Broadcast()
	h.writers.Broadcast()
}

func (d *pipeDeadline) stop() {
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
}

func (h *halfPipe) wakeAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.readers.Broadcast()
	h.writers.Broadcast()
}

func (h *halfPipe) read(b []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for {
		switch {
		case h.readerClosed:
			return 0, net.ErrClosed
		case h.readDeadline.expired():
			return 0, os.ErrDeadlineExceeded
		case len(b) == 0:
			return 0, nil
		case h.r < len(h.buf):
			n := copy(b, h.buf[h.r:])
			if h.r += n; h.r == len(h.buf) {
				h.buf, h.r = h.buf[:0], 0
			}
			h.writers.Broadcast()
			return n, nil
		case h.writerClosed:
			return 0, io.EOF
		}
		h.readers.Wait()
	}
}

func (h *halfPipe) write(b []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	written := 0
	for {
		switch {
		case h.writerClosed:
			return written, net.ErrClosed
		case h.writeDeadline.expired():
			return written, os.ErrDeadlineExceeded
		case h.readerClosed:
			return written, io.ErrClosedPipe
		}

		if free := pipeBufferBytes - (len(h.buf) - h.r); free > 0 && len(b) > 0 {
			n := min(free, len(b))
			if h.r > 0 && len(h.buf)+n > cap(h.buf) {
				h.buf, h.r = h.buf[:copy(h.buf, h.buf[h.r:])], 0
			}
			h.buf = append(h.buf, b[:n]...)
			b = b[n:]
			written += n
			h.readers.Signal()
		}

		if len(b) == 0 {
			return written, nil
		}
		h.writers.Wait()
	}
}

func (h *halfPipe) closeReader() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.readerClosed = true
	h.buf, h.r = nil, 0
	h.readDeadline.stop()
	h.readers.Broadcast()
	h.writers.Broadcast()
}

func (h *halfPipe) closeWriter() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writerClosed = true
	h.writeDeadline.stop()
	h.readers.Broadcast()
	h.writers.Broadcast()
}
