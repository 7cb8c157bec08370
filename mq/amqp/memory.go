package amqp

import (
	"time"

	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/internal/buffers"
	"nekoq/services/errs"
	"nekoq/services/memory"
)

const (
	// uncheckedObjects is how many channels and consumers a connection gets without memory, so that it can drain queues.
	uncheckedObjects = 16
	// objectBytes is the memory of an idle channel or consumer.
	objectBytes = 1 << 10
)

var errStalled = frame.ResourceError.Errorf(
	"the connection held memory for %s without progress, and the node has run out of it (doors.memory_bytes)", buffers.MaxStall)

// hasSpareMemory reports whether connections may buffer ahead. Beyond a quarter of the budget they hold
// about one message each, which leaves the rest to large messages and to the other listeners.
func (l *Listener) hasSpareMemory() bool {
	return l.deps.Door.Memory.Used()-l.objectMemory.Load() < l.deps.MemoryBytes/4
}

// chargeFor takes the memory for another channel or consumer of a connection, and returns the bytes to refund.
// They may be idle for ever, so together they get only a quarter of the budget.
func (l *Listener) chargeFor(object string, existing int) (charged int64, err error) {
	if existing < uncheckedObjects {
		return 0, nil
	}
	if err := memory.CheckHeap(); err != nil {
		return 0, frame.ResourceError.Errorf("cannot add a %s: %s", object, errs.From(err).Message)
	}

	if limit := l.deps.MemoryBytes / 4; l.objectMemory.Add(objectBytes) > limit || !l.deps.Door.Memory.Take(objectBytes) {
		l.objectMemory.Add(-objectBytes)
		l.reclaimMemory()
		return 0, frame.ResourceError.Errorf(
			"cannot add a %s: the node is out of memory for channels and consumers (at most %d); close some, or raise doors.memory_bytes",
			object, limit/objectBytes)
	}
	return objectBytes, nil
}

func (l *Listener) refund(charged int64) {
	l.deps.Door.Memory.Return(charged)
	l.objectMemory.Add(-charged)
}

// reclaimMemory closes the stalled connections, at most once a second. It is called when memory is used up.
func (l *Listener) reclaimMemory() {
	if now := time.Now().Unix(); l.lastReclaim.Swap(now) == now {
		return
	}

	l.running.Go(func() { // the caller may hold locks
		for _, c := range l.connections() {
			if c.in.stall.Exceeds(buffers.MaxStall) || c.uncommitted.stall.Exceeds(buffers.MaxStall) || (c.out.stall.Exceeds(buffers.MaxStall) && c.out.holdsMemory()) {
				c.fail(errStalled)
			}
		}
	})
}
