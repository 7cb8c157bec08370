package filter

import (
	"net"
	"sync"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq/internal/buffers"
)

// maxIncompleteCharge is what a message counts at most, so that it fits into the smallest doors.memory_bytes.
const maxIncompleteCharge = 8 << 20

// incompleteMessage is the memory of a message that has not fully arrived. The server allocates all of it at its
// first byte, and limits that only for each connection. Its reservation lets others evict a client that has stalled.
type incompleteMessage struct {
	charged int // only the reading goroutine uses it

	mu     sync.Mutex
	memory buffers.Reservation
}

// chargeIncomplete reserves the memory for the message that is arriving, and returns that of the previous one. It
// waits for the memory, and reports false if the connection ends first.
func (f *Filter) chargeIncomplete() bool {
	size := min(f.messageBytes, maxIncompleteCharge)
	if size < buffers.UncountedBytes {
		size = 0
	}
	if size == f.incomplete.charged {
		return true
	}

	f.incomplete.memory.EndWait()
	for !f.resizeIncomplete(size) {
		f.resizeIncomplete(0) // so that waiting connections do not block each other
		if !sleep.Unless(f.closed, buffers.RetryDelay) {
			f.err = net.ErrClosed
			return false
		}
	}

	f.incomplete.charged = size
	if size > 0 {
		f.incomplete.memory.BeginWait()
	}
	return true
}

// resizeIncomplete reports whether the reservation now has the size. That of a closed connection cannot grow.
func (f *Filter) resizeIncomplete(size int) bool {
	m := &f.incomplete
	m.mu.Lock()
	defer m.mu.Unlock()

	if size > 0 && wake.IsClosed(f.closed) {
		return false
	}
	return m.memory.Add(size - m.memory.Used)
}

// ClientName implements doors.Owner.
func (f *Filter) ClientName() string { return f.conn.RemoteAddr().String() }

// Evict implements doors.Owner.
func (f *Filter) Evict(error) {
	_ = f.conn.Close()
	f.close()
}
