package amqp

import (
	"time"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/buffers"
	"nekoq/services/errs"
	"nekoq/services/memory"
)

// uncheckedObjects is how many channels and consumers a connection gets on a full heap, so that it can drain queues.
const uncheckedObjects = 16

var errStalled = frame.ResourceError.Errorf(
	"the connection held memory for %s without progress, and the node has run out of it (doors.memory_bytes)", buffers.MaxStall)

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
			if c.in.stall.Exceeds(buffers.MaxStall) || c.uncommitted.stall.Exceeds(buffers.MaxStall) || c.out.stall.Exceeds(buffers.MaxStall) && c.out.holdsMemory() {
				c.fail(errStalled)
			}
		}
	})
}
