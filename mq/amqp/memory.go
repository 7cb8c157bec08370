package amqp

import (
	"sync/atomic"
	"time"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/memory"
)

const (
	// uncountedBytes is the step in which memory is taken from the budget. The first step is free, so
	// small messages flow under any load.
	uncountedBytes   = 16 << 10
	memoryRetryDelay = 20 * time.Millisecond
	// maxStall is how long a connection may hold memory without progress while others need it.
	maxStall = 5 * time.Second
	// uncheckedObjects is how many channels and consumers a connection gets on a full heap, so that it can drain queues.
	uncheckedObjects = 16
)

var errStalled = frame.ResourceError.Errorf(
	"the connection held memory for %s without progress, and the node has run out of it (doors.memory_bytes)", maxStall)

// reservation is the memory of a connection's input or output. Its owner synchronizes access.
type reservation struct {
	door        *doors.Door
	used, taken int
}

// add changes the reservation by n bytes, unless the budget lacks them.
func (r *reservation) add(n int) bool {
	need := (r.used + n) / uncountedBytes * uncountedBytes
	if need > r.taken && !r.door.Memory.Take(int64(need-r.taken)) {
		return false
	}
	if need < r.taken {
		r.door.Memory.Return(int64(r.taken - need))
	}

	r.used, r.taken = r.used+n, need
	return true
}

// stall measures how long a connection has held memory without progress.
type stall struct{ since atomic.Pointer[time.Time] }

func (s *stall) begin() { s.since.CompareAndSwap(nil, new(time.Now())) }
func (s *stall) end()   { s.since.Store(nil) }

func (s *stall) exceeds(d time.Duration) bool {
	since := s.since.Load()
	return since != nil && time.Since(*since) > d
}

// hasSpareMemory reports whether connections may buffer ahead. Beyond a quarter of the budget they hold
// about one message each, which leaves the rest to large messages and to the other listeners.
func (l *Listener) hasSpareMemory() bool { return l.deps.Door.Memory.Used() < l.deps.MemoryBytes/4 }

// checkHeapFor rejects another channel or consumer, which the budget does not count, while the heap is full.
func checkHeapFor(object string, existing int) error {
	if existing < uncheckedObjects {
		return nil
	}
	if err := memory.CheckHeap(); err != nil {
		return frame.ResourceError.Errorf("cannot add a %s: %s", object, errs.From(err).Message)
	}
	return nil
}

// reclaimMemory closes the stalled connections, at most once a second. It is called when memory is used up.
func (l *Listener) reclaimMemory() {
	if now := time.Now().Unix(); l.lastReclaim.Swap(now) == now {
		return
	}

	l.running.Go(func() { // the caller may hold locks
		for _, c := range l.connections() {
			if c.in.stall.exceeds(maxStall) || c.uncommitted.stall.exceeds(maxStall) || c.out.stall.exceeds(maxStall) && c.out.holdsMemory() {
				c.fail(errStalled)
			}
		}
	})
}
