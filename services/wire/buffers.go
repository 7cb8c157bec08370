package wire

import "sync"

// buffer is a pooled byte slice; the pool holds pointers, so that putting one
// back does not allocate.
type buffer struct{ b []byte }

var buffers = sync.Pool{New: func() any { return &buffer{b: make([]byte, 0, 1024)} }}

// maxPooledBytes is the capacity of the largest buffer that is returned to the buffers pool.
const maxPooledBytes = 64 << 10

func getBuffer() *buffer { return buffers.Get().(*buffer) }

// largeBufferSize fits a frame with a 1 MiB payload, the chunk size of file transfers.
const largeBufferSize = 1<<20 + 8<<10

var largeBuffers = sync.Pool{New: func() any { return new([largeBufferSize]byte) }}

// getBufferFor returns a buffer for n bytes. It uses a large buffer only if more than half of it will be filled.
func getBufferFor(n int) *buffer {
	if n > largeBufferSize/2 && n <= largeBufferSize {
		return &buffer{b: largeBuffers.Get().(*[largeBufferSize]byte)[:0]}
	}
	return getBuffer()
}

func putBuffer(b *buffer) {
	switch {
	case cap(b.b) <= maxPooledBytes:
		b.b = b.b[:0]
		buffers.Put(b)
	case cap(b.b) == largeBufferSize:
		largeBuffers.Put((*[largeBufferSize]byte)(b.b[:largeBufferSize]))
	}
}
