package wire

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/errs"
	"nekoq/services/internal/link"
)

// keepalive detects dead peers. It pings a silent peer, and fails the connection if the peer does not
// respond or stops reading. It costs at most one atomic store per read.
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

	received   atomic.Bool  // data arrived since the last tick
	pingOffset atomic.Int64 // end of the ping in the outgoing stream, or 0 until it is queued

	// Only tick uses these fields.
	idleTime time.Duration // time since data last arrived, counted in ticks
	pinged   bool          // a ping is outstanding, and has been for pongWait
	pongWait time.Duration
}

func (k *keepalive) period() time.Duration {
	p := min(k.interval, k.timeout, k.writeTimeout)
	if k.busy != nil {
		p = min(p, k.busyInterval, k.busyTimeout)
	}
	return max(p/2, time.Millisecond)
}

// noteRead records that data arrived from the peer.
func (k *keepalive) noteRead() {
	if !k.received.Load() {
		k.received.Store(true)
	}
	k.w.NoteRead()
}

// tick must be called once per period. It does not block, so that one goroutine can serve many connections.
func (k *keepalive) tick() {
	if k.onTick != nil {
		k.onTick()
	}

	if k.w.Stalled(k.writeTimeout) {
		go k.fail(errs.New(errs.Unavailable, "the peer has read nothing for %s", k.writeTimeout))
		return
	}

	interval, timeout := k.interval, k.timeout
	if k.busy != nil && k.busy() {
		interval, timeout = min(interval, k.busyInterval), min(timeout, k.busyTimeout)
	}

	switch {
	case k.received.Swap(false):
		k.idleTime, k.pinged, k.pongWait = 0, false, 0
	case k.pinged:
		// Count only once the ping is sent, since it may be queued behind a large frame.
		if k.w.Sent(k.pingOffset.Load()) {
			k.pongWait += k.period()
		}
	default:
		k.idleTime += k.period()
	}

	switch {
	case k.pinged && k.pongWait >= timeout:
		go k.fail(errs.New(errs.Unavailable, "the peer did not respond to a ping within %s", timeout))
	case !k.pinged && k.idleTime >= interval:
		k.pinged = true
		k.pingOffset.Store(0)
		go k.ping()
	}
}

// ping writes inline if it can. On an idle connection, waking the flusher would cost as much again.
func (k *keepalive) ping() {
	if k.w.Begin(nil, nil, true /* urgent */) == nil {
		var body [8]byte
		k.w.Buf = appendFrame(k.w.Buf, framePing, 0, body[:])
		k.pingOffset.Store(k.w.End(true /* lone */))
	}
}

// keepaliveSet ticks keepalives that have the same period. They share one timer, which runs only while there
// are any. The zero value is empty.
type keepaliveSet struct {
	mu      sync.Mutex
	members map[*keepalive]struct{}
	timer   *time.Timer

	ticking sync.Mutex // held during a tick; acquired before mu
}

// add ticks k until it is removed. Its first tick may come at once, but finds the data of the handshake.
func (set *keepaliveSet) add(k *keepalive) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.members == nil {
		set.members = map[*keepalive]struct{}{}
	}
	set.members[k] = struct{}{}
	if len(set.members) == 1 {
		set.schedule(k.period())
	}
}

func (set *keepaliveSet) remove(k *keepalive) {
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.members, k)
	if len(set.members) == 0 && set.timer != nil {
		set.timer.Stop()
	}
}

// schedule sets the timer. Ticks are aligned to the clock, so that they share a wake-up of the process.
// Each tick counts as a full period, so the wait is at least three quarters of that.
func (set *keepaliveSet) schedule(period time.Duration) {
	wait := period - time.Duration(time.Now().UnixNano())%period
	if wait < period*3/4 {
		wait += period
	}

	if set.timer == nil {
		set.timer = time.AfterFunc(wait, set.tick)
	} else {
		set.timer.Reset(wait)
	}
}

func (set *keepaliveSet) tick() {
	set.ticking.Lock()
	defer set.ticking.Unlock()

	set.mu.Lock()
	members := slices.AppendSeq(make([]*keepalive, 0, len(set.members)), maps.Keys(set.members))
	if len(members) > 0 {
		set.schedule(members[0].period())
	}
	set.mu.Unlock()

	for _, k := range members {
		k.tick()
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
