package wire

import (
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"nekoq/services/internal/link"
)

const (
	// A connection starts with a small buffer, since many are idle, and switches to readBufferSize once a
	// read fills it.
	initialReadBufferSize = 4 << 10
	readBufferSize        = 64 << 10
	// For a larger frame the buffer grows by growthFactor each time it fills. Buffers up to
	// sharedBufferSize and those of about 1 MiB come from pools shared by all connections; other sizes
	// are allocated.
	sharedBufferSize = 256 << 10
	growthFactor     = 4
)

var sharedBuffers = sync.Pool{New: func() any { return new([sharedBufferSize]byte) }}

// frame is one decoded frame. body is valid until the next call of next.
type frame struct {
	typ  byte
	id   uint32
	body []byte
	// skippedBytes is the size of a body that is being discarded, normally because it exceeds the frame
	// limit. body is empty in that case.
	skippedBytes int
	// overBudget means that the body is discarded because the listener has reached its memory limit.
	overBudget bool
}

// frameReader decodes frames in place from a large buffer, so that one system call can deliver hundreds
// of small frames. buf[r:w] is the unread data.
type frameReader struct {
	src      io.Reader
	limit    int // maximum bytes of type, stream ID and body
	buf      []byte
	savedBuf []byte // the regular buffer, while a larger one is in use
	r, w     int
	skip     int              // bytes of a skipped frame still to be discarded
	full     bool             // the last read filled the buffer
	reserved link.Reservation // memory reserved for a partly received frame
	onRead   func()           // optional; called after each read that returned data
}

func newFrameReader(src io.Reader, limit int) *frameReader {
	return &frameReader{src: src, limit: limit, buf: make([]byte, initialReadBufferSize)}
}

// next returns the next frame, io.EOF at a clean end between frames, or a
// protocol_violation.
func (f *frameReader) next() (frame, error) {
	f.reserved.Set(0)
	if err := f.discardSkipped(); err != nil {
		return frame{}, err
	}
	if err := f.fill(headerSize); err != nil {
		return frame{}, err
	}

	head := f.buf[f.r:]
	length := int(binary.BigEndian.Uint32(head))
	fr := frame{typ: head[lengthSize], id: binary.BigEndian.Uint32(head[lengthSize+1:])}
	if length < minLength {
		return frame{}, violation("a frame declares %d bytes, less than its own header", length)
	}
	if fr.typ < frameHello || fr.typ > frameStatus {
		return frame{}, violation("unknown frame type %d", fr.typ)
	}

	// Skip an oversized frame, so that only its request fails and the connection survives.
	if length > f.limit {
		if length > skipFactor*f.limit {
			return frame{}, violation("a frame declares %d bytes; the limit is %d bytes", length, f.limit)
		}
		f.r += headerSize
		f.skip = length - minLength
		fr.skippedBytes = f.skip
		return fr, nil
	}

	total := lengthSize + length
	if err := f.fill(total); err == errOverBudget {
		f.reserved.Set(0)
		f.r += headerSize
		f.skip = length - minLength
		fr.skippedBytes, fr.overBudget = f.skip, true
		return fr, nil
	} else if err != nil {
		return frame{}, err
	}

	fr.body = f.buf[f.r+headerSize : f.r+total : f.r+total]
	f.r += total
	return fr, nil
}

// hasBufferedFrame reports whether a complete frame is available without reading.
func (f *frameReader) hasBufferedFrame() bool {
	n := f.w - f.r
	return n >= headerSize && n >= lengthSize+int(binary.BigEndian.Uint32(f.buf[f.r:]))
}

// discardSkipped discards the rest of a skipped frame.
func (f *frameReader) discardSkipped() error {
	for f.skip > 0 {
		if f.r == f.w {
			if err := f.read(); err != nil {
				return unexpectedEOF(err)
			}
		}
		n := min(f.skip, f.w-f.r)
		f.skip -= n
		f.r += n
	}
	return nil
}

// errOverBudget means that the listener's memory limit does not allow the rest of a frame.
var errOverBudget = errors.New("wire: no memory for a frame")

// fill reads until buf[r:] holds n bytes. The buffer grows only as data arrives, so a peer cannot force a
// large allocation with a header alone.
func (f *frameReader) fill(n int) error {
	if n > link.UnreservedBytes {
		f.reserved.BeginWait()
		defer f.reserved.EndWait()
	}

	for f.w-f.r < n {
		if f.r == f.w {
			f.r, f.w = 0, 0
			if len(f.buf) > readBufferSize && n <= readBufferSize {
				f.shrink()
			} else if f.full && len(f.buf) < readBufferSize {
				f.buf, f.full = make([]byte, readBufferSize), false
			}
		}
		if len(f.buf)-f.r < n && f.r > 0 {
			f.w = copy(f.buf, f.buf[f.r:f.w])
			f.r = 0
		}

		size := len(f.buf)
		if f.w == size {
			size = max(min(growthFactor*size, n), f.w+1)
		}
		if !f.reserved.SetOrRetry(int64(min(n, size))) {
			return errOverBudget
		}
		if size > len(f.buf) {
			f.grow(size)
		}
		midFrame := f.w > f.r
		if err := f.read(); err != nil {
			if midFrame {
				return unexpectedEOF(err)
			}
			return err
		}
	}
	return nil
}

func (f *frameReader) grow(size int) {
	if len(f.buf) == readBufferSize {
		f.savedBuf = f.buf
	}
	var grown []byte
	switch {
	case size > readBufferSize && size <= sharedBufferSize:
		grown = sharedBuffers.Get().(*[sharedBufferSize]byte)[:]
	case size > largeBufferSize/2 && size <= largeBufferSize:
		grown = largeBuffers.Get().(*[largeBufferSize]byte)[:]
	default:
		grown = make([]byte, size)
	}
	f.w = copy(grown, f.buf[:f.w])
	f.recycle()
	f.buf = grown
}

// recycle returns the buffer to its pool, if it has one.
func (f *frameReader) recycle() {
	switch len(f.buf) {
	case sharedBufferSize:
		sharedBuffers.Put((*[sharedBufferSize]byte)(f.buf))
	case largeBufferSize:
		largeBuffers.Put((*[largeBufferSize]byte)(f.buf))
	}
}

// shrink returns to a buffer of readBufferSize. The current buffer must hold no unread data.
func (f *frameReader) shrink() {
	f.recycle()
	f.buf, f.savedBuf, f.full = f.savedBuf, nil, false
	if f.buf == nil {
		f.buf = make([]byte, readBufferSize)
	}
}

func (f *frameReader) read() error {
	if f.r == f.w {
		f.r, f.w = 0, 0
	}
	n, err := f.src.Read(f.buf[f.w:])
	f.w += n
	f.reserved.Advance(n)
	f.full = f.w == len(f.buf)
	if n > 0 {
		if f.onRead != nil {
			f.onRead()
		}
		return nil
	}
	if err == nil {
		err = io.ErrNoProgress
	}
	return err
}

func unexpectedEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
