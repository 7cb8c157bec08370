package grpcserver

import "io"

// A connection starts with a small read buffer, because many connections are idle. The buffer grows to
// the maximum when a read fills it.
const (
	initialReadBuffer = 4 << 10
	maxReadBuffer     = 64 << 10
)

// reader buffers reads from a connection, so that one system call can return hundreds of frames.
type reader struct {
	src    io.Reader
	onRead func() // called after each read from src that returned data
	buf    []byte
	r, w   int
	failed bool // src returned an error
}

func newReader(src io.Reader, onRead func()) *reader {
	return &reader{src: src, onRead: onRead, buf: make([]byte, initialReadBuffer)}
}

// buffered reports whether data is available without a system call.
func (b *reader) buffered() bool { return b.r < b.w }

func (b *reader) Read(p []byte) (int, error) {
	if b.r == b.w {
		if b.w == len(b.buf) && len(b.buf) < maxReadBuffer {
			b.buf = make([]byte, maxReadBuffer)
		}
		b.r, b.w = 0, 0
		n, err := b.src.Read(b.buf)
		if n <= 0 {
			b.failed = b.failed || err != nil
			return 0, err
		}
		b.w = n
		b.onRead()
	}
	n := copy(p, b.buf[b.r:b.w])
	b.r += n
	return n, nil
}
