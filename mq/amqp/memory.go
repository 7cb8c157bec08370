package amqp

import (
	"nekoq/internal/share"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/memory"
)

const (
	// uncheckedObjects is how many channels and consumers a connection gets without memory, so that it can drain queues.
	uncheckedObjects = 16
	// modestObjects is how many it may have beyond the limit although its user has many, since teams can share a user.
	modestObjects = 128
	// objectBytes is the memory of an idle channel or consumer.
	objectBytes = 1 << 10
)

// hasSpareMemory reports whether connections may buffer ahead. Beyond a quarter of the budget they hold
// about one message each, which leaves the rest to large messages and to the other listeners.
func (l *Listener) hasSpareMemory() bool {
	return l.deps.Door.Memory.Used()-l.objectMemory.Load() < l.deps.MemoryBytes/4
}

// Objects returns how many channels and consumers are charged to the memory budget, and to which users. They may
// be idle for ever, so together they get only a quarter of it.
func (l *Listener) Objects() share.Usage { return l.objects.Usage(l.objectLimit()) }

func (l *Listener) objectLimit() share.Limit {
	return share.Limit{Max: l.deps.MemoryBytes / 4 / objectBytes, Holders: share.User}
}

// objectAccount holds the memory of one connection's channels and consumers.
type objectAccount struct {
	conn   *connection
	memory doors.Holder
}

// count counts another channel or consumer, unless that exceeds the share of the connection's user.
func (a *objectAccount) count(existing int) bool {
	c := a.conn
	l := c.listener
	limit := l.objectLimit().Max
	if l.objects.Acquire(limit, c.user, 1) {
		return true
	}

	// Modest connections get half of the room beyond the limit. The rest is for other users.
	halfway := (limit + share.Ceiling(limit)) / 2
	return existing < modestObjects && l.objects.Used() < halfway && l.objects.Acquire(share.Ceiling(limit), c.user, 1)
}

// chargeFor takes the memory for another channel or consumer, and returns the bytes to refund.
func (a *objectAccount) chargeFor(object string, existing int) (charged int64, err error) {
	if existing < uncheckedObjects {
		return 0, nil
	}
	if err := memory.CheckHeap(); err != nil {
		return 0, frame.ResourceError.Errorf("cannot add a %s: %s", object, errs.From(err).Message)
	}

	l := a.conn.listener
	if !a.count(existing) {
		return 0, l.errTooManyObjects(object)
	}
	if !a.memory.Take(objectBytes) {
		l.objects.Release(a.conn.user, 1)
		return 0, l.errTooManyObjects(object)
	}
	l.objectMemory.Add(objectBytes)
	return objectBytes, nil
}

func (l *Listener) errTooManyObjects(object string) error {
	usage := l.Objects()
	return frame.ResourceError.Errorf(
		"cannot add a %s: the node is out of memory for channels and consumers (at most %d); close some, or raise doors.memory_bytes: %s",
		object, usage.Limit.Max, usage)
}

func (a *objectAccount) refund(charged int64) {
	if charged == 0 {
		return
	}

	l := a.conn.listener
	a.memory.Return(charged)
	l.objectMemory.Add(-charged)
	l.objects.Release(a.conn.user, 1)
}

// inputOwner is the doors.Owner of what a client has sent: its incomplete messages and its open transactions.
type inputOwner struct{ conn *connection }

// ClientName implements doors.Owner.
func (s inputOwner) ClientName() string {
	caller := s.conn.caller.Load()
	return caller.Addr + " (user " + caller.Name + ")"
}

// Evict implements doors.Owner.
func (s inputOwner) Evict(reason error) {
	s.conn.fail(frame.ResourceError.Errorf("%s", errs.From(reason).Message))
}

// outputOwner is the doors.Owner of what a client has not read.
type outputOwner struct{ inputOwner }

// Evict implements doors.Owner. The client would not read connection.close, so the socket is closed at once.
// Its unacknowledged deliveries return to their queues.
func (r outputOwner) Evict(reason error) {
	r.inputOwner.Evict(reason)
	_ = r.conn.socket.Close()
}
