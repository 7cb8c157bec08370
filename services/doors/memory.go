package doors

import (
	"io"
	"sync"
	"time"

	"nekoq/services/internal/link"
)

// Holder is the memory that one buffer has taken from Door.Memory.
type Holder = link.Holder

// Owner is the connection that is ended if a Holder has stalled, and others need its memory.
type Owner = link.Owner

// StallTime is how long a Holder may wait for its client without progress before it can be evicted.
const StallTime = link.StallTime

// EvictResponses implements memory.Evictor.
func (g *Guard) EvictResponses(bytes int64) bool { return g.memory.EvictResponses(bytes) }

// A write above largeWriteBytes is sent in chunks, and the client must accept each chunk within
// writeTimeout. It gets less time if the listener's memory share is exhausted.
const (
	largeWriteBytes        = 16 << 10
	writeChunkBytes        = 256 << 10
	writeTimeout           = 30 * time.Second
	overBudgetWriteTimeout = 100 * time.Millisecond
)

// largeWrite is one write of an HTTP response.
type largeWrite struct {
	client      string
	setDeadline func(time.Time) error
	limit       time.Time // the handler's own deadline, which applies again afterwards
	memory      link.Holder

	mu    sync.Mutex
	ended bool // the deadline belongs to the handler again
}

// write charges b to the memory share, because it stays in memory until the client reads it, and sends
// it in chunks that each have a deadline.
func (l *largeWrite) write(door *Door, w io.Writer, b []byte) (n int, err error) {
	l.memory.Share = door.Memory
	l.memory.Owner = l
	l.memory.IsResponse = true

	timeout := writeTimeout
	if size := int64(len(b)); l.memory.TakeOrRetry(size) {
		defer l.memory.Return(size)
	} else {
		timeout = overBudgetWriteTimeout
	}
	defer l.end()

	l.memory.BeginWait()
	for n < len(b) && err == nil {
		l.allow(timeout)
		var k int
		k, err = w.Write(b[n:min(len(b), n+writeChunkBytes)])
		n += k
		l.memory.Advance(k)
	}
	return n, err
}

// allow sets the deadline of the next chunk.
func (l *largeWrite) allow(timeout time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return
	}

	deadline := time.Now()
	if !l.memory.IsEvicted() {
		deadline = deadline.Add(timeout)
	}
	if !l.limit.IsZero() && l.limit.Before(deadline) {
		deadline = l.limit
	}
	_ = l.setDeadline(deadline)
}

func (l *largeWrite) end() {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.ended = true
	_ = l.setDeadline(l.limit)
}

// ClientName implements link.Owner.
func (l *largeWrite) ClientName() string { return l.client }

// Evict implements link.Owner.
func (l *largeWrite) Evict(error) { l.allow(0) }
