package frame

import (
	"encoding/binary"
	"io"
	"sync"
)

// BufferSize is the size below which Reader.Payload does not allocate.
const BufferSize = 32 << 10

var buffers = sync.Pool{New: func() any { return new([BufferSize]byte) }}

// Header is the start of a frame.
type Header struct {
	Type    Type
	Channel uint16
	Size    int // of the payload
}

// Reader reads a frame in two steps, so that its user can reject or skip a payload before memory is
// allocated for it. It holds a large buffer only while data is arriving. After a timeout of the source,
// Next resumes with the following frame.
type Reader struct {
	Source io.Reader
	// MaxSize limits a payload. As in RabbitMQ, it excludes Overhead, which some clients forget.
	MaxSize int

	data   []byte // the unread part of a buffer
	unread int    // what remains of the current frame, with its end marker
	large  *[BufferSize]byte
	small  [1024]byte
}

// InFrame reports whether a part of a frame has arrived.
func (r *Reader) InFrame() bool { return r.unread > 0 || len(r.data) > 0 }

// Next skips the rest of the current frame, and returns the header of the next one.
func (r *Reader) Next() (Header, error) {
	if err := r.ReadPayload(nil); err != nil {
		return Header{}, err
	}
	if err := r.fill(headerSize); err != nil {
		return Header{}, err
	}

	t, channel, size := Type(r.data[0]), binary.BigEndian.Uint16(r.data[1:]), binary.BigEndian.Uint32(r.data[3:])
	switch {
	case t != TypeMethod && t != TypeHeader && t != TypeBody && t != TypeHeartbeat:
		return Header{}, FrameError.Errorf("unknown frame type %d", t)
	case size > uint32(r.MaxSize):
		return Header{}, FrameError.Errorf("frame size (%d bytes) exceeds the limit (%d bytes)", size, r.MaxSize)
	}

	r.data, r.unread = r.data[headerSize:], int(size)+1
	return Header{t, channel, int(size)}, nil
}

// Payload returns the payload of the frame that Next returned. It is valid until the next call.
func (r *Reader) Payload() ([]byte, error) {
	if r.unread > BufferSize {
		payload := make([]byte, r.unread-1)
		return payload, r.ReadPayload(payload)
	}

	if err := r.fill(r.unread); err != nil {
		return nil, err
	}
	payload := r.data[:r.unread-1]
	return payload, r.ReadPayload(nil)
}

// ReadPayload consumes the current frame, and copies as much of its payload as fits into dst.
func (r *Reader) ReadPayload(dst []byte) error {
	for r.unread > 0 {
		if err := r.fill(1); err != nil {
			return err
		}

		n := 1
		if r.unread > 1 {
			n = min(r.unread-1, len(r.data))
			dst = dst[copy(dst, r.data[:n]):]
		} else if r.data[0] != endMarker {
			return FrameError.Errorf("invalid frame end marker %#02x", r.data[0])
		}
		r.data, r.unread = r.data[n:], r.unread-n
	}
	return nil
}

// fill reads until n bytes are buffered.
func (r *Reader) fill(n int) error {
	for len(r.data) < n {
		buffer := r.buffer()
		kept := copy(buffer, r.data)
		read, err := r.Source.Read(buffer[kept:])
		if r.data = buffer[:kept+read]; err != nil && len(r.data) < n {
			return err
		}
	}
	return nil
}

// buffer returns the small buffer between frames, where the wait may be long.
func (r *Reader) buffer() []byte {
	if r.InFrame() {
		if r.large == nil {
			r.large = buffers.Get().(*[BufferSize]byte)
		}
		return r.large[:]
	}

	if r.large != nil {
		buffers.Put(r.large)
		r.large, r.data = nil, nil
	}
	return r.small[:]
}
