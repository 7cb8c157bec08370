package wire

import (
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/errs"
	"nekoq/services/internal/link"
)

// keepalive detects dead peers. It pings a silent peer, and fails the connection if the peer does not
// respond or stops reading. It costs one timer per connection and at most one atomic store per read.
type keepalive struct {
	w            *link.Writer
	interval     time.Duration // idle time before a ping
	timeout      time.Duration // limit for the response to a ping
	writeTimeout time.Duration // limit for one write
	fail         func(error)
	// While busy returns true, the shorter busyInterval and busyTimeout apply, so that a waiting caller
	// learns of a dead peer sooner. busy may be nil.
	busy                      func() bool
	busyInterval, busyTimeout time.Duration

	onTick func() // optional; called on every tick

	received   atomic.Bool // data arrived since the last tick
	mu         sync.Mutex
	timer      *time.Timer
	closed     bool
	idleTime   time.Duration // time since data last arrived, counted in ticks
	pinged     bool          // a ping is outstanding, and has been for pongWait
	pongWait   time.Duration
	pingOffset int64 // end of the ping in the outgoing stream
}

func (k *keepalive) period() time.Duration {
	p := min(k.interval, k.timeout, k.writeTimeout)
	if k.busy != nil {
		p = min(p, k.busyInterval, k.busyTimeout)
	}
	return max(p/2, time.Millisecond)
}

// untilTick returns the time until the next tick. Ticks are aligned to the clock, so that idle
// connections share one wake-up of the process. Each tick counts as a full period, so the wait is at
// least three quarters of that.
func (k *keepalive) untilTick() time.Duration {
	period := k.period()
	wait := period - time.Duration(time.Now().UnixNano())%period
	if wait < period*3/4 {
		wait += period
	}
	return wait
}

func (k *keepalive) start() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.closed {
		k.timer = time.AfterFunc(k.untilTick(), k.tick)
	}
}

func (k *keepalive) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	if k.timer != nil {
		k.timer.Stop()
	}
}

// noteRead records that data arrived from the peer.
func (k *keepalive) noteRead() {
	if !k.received.Load() {
		k.received.Store(true)
	}
	k.w.NoteRead()
}

func (k *keepalive) tick() {
	if k.onTick != nil {
		k.onTick()
	}

	if k.w.Stalled(k.writeTimeout) {
		k.fail(errs.New(errs.Unavailable, "the peer has read nothing for %s", k.writeTimeout))
		return
	}

	ping, interval, timeout := false, k.interval, k.timeout
	if k.busy != nil && k.busy() {
		interval, timeout = min(interval, k.busyInterval), min(timeout, k.busyTimeout)
	}

	k.mu.Lock()
	switch {
	case k.closed:
		k.mu.Unlock()
		return
	case k.received.Swap(false):
		k.idleTime, k.pinged, k.pongWait = 0, false, 0
	case k.pinged:
		// Count only once the ping is sent, since it may be queued behind a large frame.
		if k.w.Sent(k.pingOffset) {
			k.pongWait += k.period()
		}
	default:
		k.idleTime += k.period()
	}

	dead := k.pinged && k.pongWait >= timeout
	if !k.pinged && k.idleTime >= interval {
		k.pinged, ping = true, true
	}
	k.timer.Reset(k.untilTick())
	k.mu.Unlock()

	if dead {
		k.fail(errs.New(errs.Unavailable, "the peer did not respond to a ping within %s", timeout))
		return
	}
	if ping {
		var body [8]byte
		offset := sendControl(k.w, framePing, 0, body[:])
		k.mu.Lock()
		k.pingOffset = offset
		k.mu.Unlock()
	}
}

// sendControl queues a small frame without waiting for buffer space. It returns the offset from
// Writer.End, or 0 if the connection has failed, which is reported separately.
func sendControl(w *link.Writer, typ byte, id uint32, body []byte) int64 {
	if w.Begin(nil, nil, true /* urgent */) != nil {
		return 0
	}
	w.Buf = appendFrame(w.Buf, typ, id, body)
	return w.End(false /* lone */)
}
