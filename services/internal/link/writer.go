package link

import (
	"cmp"
	"errors"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/errs"
)

const (
	// HighWater is the number of buffered bytes at which senders block.
	HighWater = 1 << 20
	// maxBufferedBytes is the limit for urgent frames, which never block. It disconnects a peer that
	// keeps triggering them without reading.
	maxBufferedBytes = 16 << 20
	// A sender writes inline only if at most inlineBytes are buffered, and at most inlineWindow bytes
	// were written since data last arrived from the peer. Within both limits the socket's buffer has
	// space, so the write does not block.
	inlineBytes  = 16 << 10
	inlineWindow = 64 << 10
	// maxWriteBytes limits one system call, so that a large frame on a slow link shows progress (see Stalled).
	maxWriteBytes = 256 << 10
	// A buffer of up to smallBufferBytes is always reused. A buffer of up to maxRetainedBytes is reused
	// until maxSparseWrites writes in a row have filled no more than an eighth of their buffers.
	smallBufferBytes = 64 << 10
	maxRetainedBytes = 1 << 20
	maxSparseWrites  = 16
)

// Writer combines the frames of many senders into few system calls. A sender calls Begin, appends its
// frame to Buf, and calls End. A lone sender then writes inline, which saves a goroutine switch.
// Otherwise the flusher (Run) writes everything that has accumulated. Writes never overlap: the sender
// that sets writing either writes or wakes the flusher.
type Writer struct {
	conn net.Conn
	// Memory reserves memory for unsent responses. Its Share and Owner must be set before the first response.
	Memory Reservation

	mu              sync.Mutex
	Buf             []byte // frames waiting to be written
	urgentFrom      int    // offset in Buf of the first urgent frame above HighWater, or 0
	inflight        int    // size of the write in progress
	waiting         int    // bytes of responses whose senders are blocked
	spare           []byte // the other buffer, nil while it is being written
	sparseWrites    int    // see maxSparseWrites
	submitted       int64  // total bytes passed to writes
	submittedAtTrim int64
	unwritten       int64 // submitted bytes that a failed write did not send
	writing         bool
	err             error         // once set, Begin returns it
	broken          bool          // a write failed; nothing more is written
	closing         bool          // write what is pending, then close the connection
	linger          time.Duration // how long the peer gets to close first; see FinishHalfClose
	space           chan struct{} // closed when Buf falls below HighWater; nil without waiters

	wake    chan struct{}
	stopped chan struct{}

	overBudget     atomic.Bool  // see OverBudget
	bytesSinceRead atomic.Int64 // bytes written since data last arrived from the peer
	writeStart     atomic.Int64 // Nano() when the current write began, or 0
	onError        func(error)
}

// NewWriter returns a writer to conn. onError is called, without the writer's mutex, when a write fails
// or the peer does not read.
func NewWriter(conn net.Conn, onError func(error)) *Writer {
	w := &Writer{conn: conn, onError: onError, wake: make(chan struct{}, 1), stopped: make(chan struct{})}
	w.Memory.IsResponse = true
	return w
}

// Begin locks the writer. If it returns nil, the caller must append its frame to w.Buf and call End.
//
// Begin blocks while the buffer is above HighWater, unless urgent is set. Control frames from the read
// loop are urgent, because the read loop must never wait for the peer. A receive from done aborts the
// wait with ErrCanceled, and one from expired with ErrExpired. Both may be nil.
func (w *Writer) Begin(done, expired <-chan struct{}, urgent bool) error {
	w.mu.Lock()
	return w.beginLocked(done, expired, urgent, 0)
}

// largeResponseBytes is the size above which a response may be rejected for lack of memory.
const largeResponseBytes = 64 << 10

// BeginResponse is Begin for a response of n bytes, and reserves memory until the response is written. At
// the listener's memory limit, a large response fails with ErrMemoryLimit. A small one is still sent,
// because it may be the result of a write; the server then uses OverBudget to reject further requests.
func (w *Writer) BeginResponse(done <-chan struct{}, n int) error {
	if !w.lockIfReserved(n) {
		if n <= largeResponseBytes {
			w.mu.Lock()
		} else if !w.Memory.Retry(func() bool { return w.lockIfReserved(n) }) {
			return ErrMemoryLimit
		}
	}
	return w.beginLocked(done, nil, false /* urgent */, n)
}

// lockIfReserved reserves memory for n more bytes. If it returns true, the caller holds w.mu.
func (w *Writer) lockIfReserved(n int) bool {
	w.mu.Lock()
	if w.Memory.Set(int64(w.pendingBytes() + n)) {
		return true
	}

	// Only a write clears the flag, so it must not be set while nothing is left to write.
	w.overBudget.Store(w.pendingBytes() > 0 || n <= largeResponseBytes)
	w.mu.Unlock()
	return false
}

// OverBudget reports whether this connection's unsent responses have hit the listener's memory limit. The
// server rejects its requests until the peer has read enough.
func (w *Writer) OverBudget() bool { return w.overBudget.Load() }

// pendingBytes returns the bytes that are buffered, being written, or held by blocked senders.
func (w *Writer) pendingBytes() int { return len(w.Buf) + w.inflight + w.waiting }

// beginLocked is Begin with w.mu held, for a frame that has reserved n bytes. It releases w.mu if it
// returns an error.
func (w *Writer) beginLocked(done, expired <-chan struct{}, urgent bool, n int) error {
	for {
		if w.err != nil {
			err := w.err
			w.mu.Unlock()
			return err
		}
		if len(w.Buf) < HighWater {
			w.urgentFrom = 0
			return nil
		}
		if urgent {
			w.urgentFrom = cmp.Or(w.urgentFrom, len(w.Buf)) // a single large frame may exceed the limit
			if len(w.Buf)-w.urgentFrom < maxBufferedBytes-HighWater {
				return nil
			}
			w.mu.Unlock()
			err := errs.New(errs.ProtocolViolation, "the peer is not reading: %d bytes are queued for it", maxBufferedBytes)
			w.onError(err)
			return err
		}

		// The buffer is full: wait until some of it is written.
		if w.space == nil {
			w.space = make(chan struct{})
		}
		space := w.space
		w.waiting += n
		w.mu.Unlock()
		var err error
		select {
		case <-space:
		case <-w.stopped:
		case <-done:
			err = ErrCanceled
		case <-expired:
			err = ErrExpired
		}

		w.mu.Lock()
		w.waiting -= n
		if err != nil {
			w.mu.Unlock()
			return err
		}
	}
}

// ErrMemoryLimit rejects a request or response for which the listener has no memory.
var ErrMemoryLimit = errs.New(errs.TooManyRequests,
	"this listener has reached its memory limit for incomplete requests and unread responses; "+
		"try again shortly, or raise doors.memory_bytes").With(errs.Detail{Field: "doors.memory_bytes"})

// ErrExpired is returned by Begin when it receives from the expired channel.
var ErrExpired = errors.New("link: deadline exceeded")

// ErrCanceled is returned by Begin when it receives from the done channel.
var ErrCanceled = errs.New(errs.Canceled, "the caller cancelled the request before it was sent")

// End unlocks the writer and ensures that the buffer is written. lone means that no other sender is
// likely to follow immediately, which allows an inline write. End returns the offset in the outgoing
// stream at which the appended bytes end (see Sent).
func (w *Writer) End(lone bool) int64 {
	offset := w.submitted + int64(len(w.Buf))
	if w.writing {
		w.mu.Unlock()
		return offset
	}

	w.writing = true
	if !lone || len(w.Buf) > inlineBytes || w.bytesSinceRead.Load() > inlineWindow {
		w.mu.Unlock()
		w.wake <- struct{}{} // never blocks: only the goroutine that set writing sends
		return offset
	}

	w.writeOnce()
	more := len(w.Buf) > 0 || w.closing
	w.writing = more
	w.mu.Unlock()
	if more {
		w.wake <- struct{}{}
	}
	return offset
}

// EndBuffered unlocks the writer like End, but leaves the data for a later End or Flush, unless enough is
// buffered to justify a system call.
func (w *Writer) EndBuffered() {
	if len(w.Buf) >= inlineBytes {
		w.End(false /* lone */)
		return
	}
	w.mu.Unlock()
}

// Flush writes the data that EndBuffered left in the buffer. lone is as for End.
func (w *Writer) Flush(lone bool) {
	w.mu.Lock()
	if len(w.Buf) == 0 || w.err != nil {
		w.mu.Unlock()
		return
	}
	w.End(lone)
}

// writeOnce writes the buffer. The caller holds w.mu, which is released during the write.
func (w *Writer) writeOnce() {
	out := w.Buf
	w.Buf, w.spare = w.spare[:0], nil
	w.submitted += int64(len(out))
	w.inflight = len(out)
	if w.space != nil && len(w.Buf) < HighWater {
		close(w.space)
		w.space = nil
	}

	w.mu.Unlock()
	w.bytesSinceRead.Add(int64(len(out)))
	n, err := w.writeAll(out)
	if err != nil {
		w.onError(err)
	}

	w.mu.Lock()
	w.inflight = 0
	if w.Memory.Set(int64(w.pendingBytes())) && w.overBudget.Load() {
		w.overBudget.Store(false)
	}
	if err != nil {
		w.unwritten += int64(len(out) - n)
		w.broken = true
		w.err = cmp.Or(w.err, err)
	}
	w.recycle(out)
}

// recycle keeps a written buffer for reuse. One that grew during a burst is dropped once it stays mostly
// unused. A single small write does not show that: a consumer's large and small responses alternate.
func (w *Writer) recycle(out []byte) {
	if cap(out) <= smallBufferBytes {
		w.spare = out
		return
	}

	w.sparseWrites++
	if len(out) > cap(out)/8 {
		w.sparseWrites = 0
	}
	if cap(out) <= maxRetainedBytes && w.sparseWrites < maxSparseWrites {
		w.spare = out
	}
}

func (w *Writer) writeAll(out []byte) (n int, err error) {
	w.Memory.BeginWait()
	defer w.Memory.EndWait()

	for n < len(out) && err == nil {
		w.writeStart.Store(Nano())
		var k int
		k, err = w.conn.Write(out[n:min(len(out), n+maxWriteBytes)])
		n += k
		w.Memory.Advance(k)
	}
	w.writeStart.Store(0)
	return n, err
}

// Run is the flusher. It returns after Stop, or when it has completed Finish or FinishHalfClose.
func (w *Writer) Run() {
	for {
		select {
		case <-w.wake:
		case <-w.stopped:
			return
		}

		// Let runnable senders append first, so that they share one system call. If there are none, this
		// costs about 100 ns.
		runtime.Gosched()
		w.mu.Lock()
		for len(w.Buf) > 0 && !w.broken {
			w.writeOnce()
		}
		w.writing = false
		closing, linger := w.closing, w.linger
		w.mu.Unlock()

		if closing {
			w.close(linger) // the read loop notices and cleans up
			return
		}
	}
}

// FinalWrite is the timeout for the last write to a connection that is being closed.
const FinalWrite = time.Second

// Finish makes the flusher write the buffered data and then close the connection. Later calls of Begin return err.
func (w *Writer) Finish(err error) {
	_ = w.conn.SetWriteDeadline(time.Now().Add(FinalWrite))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.finishLocked(err)
}

func (w *Writer) finishLocked(err error) {
	if w.closing {
		return
	}
	w.closing = true
	w.err = cmp.Or(w.err, err)
	if !w.writing {
		w.writing = true
		w.wake <- struct{}{}
	}
}

// FinishHalfClose is like Finish, but closes only the write side and gives the peer linger to close the connection.
// The caller must keep reading: closing with unread input resets the connection, which discards data that
// the peer has not read yet. FinishHalfClose sets no deadline for the last write.
func (w *Writer) FinishHalfClose(err error, linger time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.linger = linger
	w.finishLocked(err)
}

func (w *Writer) close(linger time.Duration) {
	if linger == 0 {
		_ = w.conn.Close()
		return
	}
	_ = w.conn.SetReadDeadline(time.Now().Add(linger))
	if half, ok := w.conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}

// Sent reports whether the peer may have received the complete frame that ends at offset. A peer never
// acts on a partial frame.
func (w *Writer) Sent(offset int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return offset != 0 && offset <= w.submitted-w.unwritten
}

// NeverSent reports whether the frame that ends at offset is certain never to reach the peer.
func (w *Writer) NeverSent(offset int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return offset == 0 || (w.broken && offset > w.submitted-w.unwritten)
}

// Stop makes Begin fail with err and stops the flusher. It is idempotent.
func (w *Writer) Stop(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = cmp.Or(w.err, err)
	w.Memory.Close() // a write still in progress must not reserve memory again
	if !wake.IsClosed(w.stopped) {
		close(w.stopped)
	}
}

// Trim releases the buffers if nothing was written since the last Trim, because most connections are usually idle.
func (w *Writer) Trim() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.submitted == w.submittedAtTrim && !w.writing && len(w.Buf) == 0 {
		w.Buf, w.spare = nil, nil
	}
	w.submittedAtTrim = w.submitted
}

// NoteRead records that data arrived from the peer, which resets the window for inline writes.
func (w *Writer) NoteRead() {
	if w.bytesSinceRead.Load() != 0 {
		w.bytesSinceRead.Store(0)
	}
}

// Stalled reports whether the current write has been blocked for longer than limit.
func (w *Writer) Stalled(limit time.Duration) bool {
	start := w.writeStart.Load()
	return start != 0 && Nano()-start > int64(limit)
}
