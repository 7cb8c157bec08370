package link

import (
	"sync/atomic"
	"time"

	"nekoq/internal/share"
)

const (
	// StallTime is how long a holder may wait for its client without progress before it counts as stalled.
	StallTime = time.Second
	// progressBytes is how much a client must send or read for that to count as progress.
	progressBytes = 1 << 20
	// retryPause is the time between the attempts of Retry.
	retryPause = 20 * time.Millisecond
	// overloadTime is how long Retry gives up at once after it has waited in vain.
	overloadTime = 10 * time.Second
)

// Owner is the connection or request on whose behalf a Holder has memory. Its methods run on a goroutine of their own.
type Owner interface {
	// ClientName identifies the client in the log.
	ClientName() string
	// Evict ends the connection or request, so that it returns its memory at once.
	Evict(reason error)
}

// Holder is the memory that one buffer has taken from a Share. If the budget lacks memory for a holder, it
// evicts the holders whose clients have stalled; see eviction.go. A holder is safe for concurrent use, and its
// exported fields must not change while it has memory.
type Holder struct {
	Share *Share
	// Owner is nil for memory that is never taken away.
	Owner Owner
	// IsResponse says that the request behind the buffer also holds memory of a memory.Budget.
	IsResponse bool

	waitingSince atomic.Int64 // Nano() with its lowest bit set, or 0 while the holder does not wait for its client
	moved        atomic.Int64 // bytes since the last progress
	retrying     atomic.Int32 // calls of Retry, during which a delay is not the client's
	evicted      atomic.Bool  // written under Budget.mu

	// Budget.mu guards these fields.
	taken, pinned int64
	owed          int64 // what an evicted holder has yet to return
}

// Take acquires n bytes, and reports whether it has. At the limit, it evicts stalled holders. If there are
// none, a small holder is still served, by the rule of package share.
func (h *Holder) Take(n int64) bool {
	s := h.Share
	if s == nil {
		return true
	}
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()

	if h.evicted.Load() {
		return false
	}
	if lacking := n - s.freeLocked(); lacking > 0 && !h.mayOverdraw(lacking) {
		b.reportRefusal()
		return false
	}

	s.addLocked(n)
	h.resize(h.taken+n, h.pinned)
	return true
}

// TakeOrRetry is like Take, but may wait for stalled clients to be evicted; see Retry.
func (h *Holder) TakeOrRetry(n int64) bool {
	return h.Take(n) || h.Retry(func() bool { return h.Take(n) })
}

// mayOverdraw reports whether the holder may have bytes that the budget lacks. The caller holds Budget.mu.
func (h *Holder) mayOverdraw(lacking int64) bool {
	b := h.Share.budget
	overdraft := lacking + b.overdraft()

	// Evicted holders return their memory in a moment. Until then, half of the budget may be lent against it.
	if overdraft <= b.total/2 && b.evictFor(h, overdraft) {
		return true
	}
	return h.isSmall() && overdraft <= share.Ceiling(b.total)-b.total
}

// Retry calls take until it succeeds, for as long as clients that have only just stopped need to count as stalled.
// It is for a small holder that was refused, and whose caller holds no lock. If that wait has recently been in vain,
// the memory is with active clients, and Retry fails at once.
func (h *Holder) Retry(take func() bool) bool {
	b := h.Share.budget
	b.mu.Lock()
	mayWait := h.isSmall() && time.Since(b.waitedInVain) >= overloadTime
	b.mu.Unlock()
	if !mayWait {
		return false
	}

	h.retrying.Add(1)
	defer h.endRetry()
	for end := time.Now().Add(StallTime + retryPause); time.Now().Before(end); {
		time.Sleep(retryPause)
		if take() {
			return true
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.waitedInVain = time.Now()
	return false
}

func (h *Holder) endRetry() {
	if since := h.waitingSince.Load(); since != 0 {
		h.waitingSince.CompareAndSwap(since, Nano()|1)
	}
	h.retrying.Add(-1)
}

// isSmall reports whether the holder is served beyond the limit. The caller holds Budget.mu.
func (h *Holder) isSmall() bool {
	return share.IsSmall(h.Share.budget.total, h.size()) && !h.IsStalled() && !h.IsEvicted()
}

// Return releases n bytes.
func (h *Holder) Return(n int64) {
	if h.Share == nil {
		return
	}
	b := h.Share.budget
	b.mu.Lock()
	defer b.mu.Unlock()

	h.Share.addLocked(-n)
	h.resize(h.taken-n, h.pinned)
}

// Pin sets how many bytes of other holders this one keeps from being returned, such as a payload that
// subscribers share. They are not charged again, but count when a holder is chosen for eviction.
func (h *Holder) Pin(n int64) {
	if h.Share == nil {
		return
	}
	b := h.Share.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	h.resize(h.taken, n)
}

// MakeRoom reports whether n bytes are free, or will be once stalled holders are evicted. A holder that has
// stalled itself evicts nobody.
func (h *Holder) MakeRoom(n int64) bool {
	if h.Share == nil {
		return true
	}
	b := h.Share.budget
	b.mu.Lock()
	defer b.mu.Unlock()

	lacking := n - h.Share.freeLocked()
	if lacking <= 0 {
		return true
	}
	return !h.IsStalled() && b.evictFor(h, lacking+b.overdraft())
}

func (h *Holder) size() int64 { return h.taken + h.pinned }

// resize keeps the budget's list of holders up to date. The caller holds Budget.mu.
func (h *Holder) resize(taken, pinned int64) {
	b := h.Share.budget
	before := h.size()
	h.taken = taken
	h.pinned = pinned

	repaid := min(h.owed, max(before-h.size(), 0))
	h.owed -= repaid
	b.owed -= repaid

	switch {
	case h.Owner == nil:
	case h.size() == 0:
		delete(b.holders, h)
		h.evicted.Store(false)
	case before == 0:
		b.holders[h] = struct{}{}
	}
}

// BeginWait records that the memory now depends on the client, which has to send or read. It does nothing
// if the holder already waits.
func (h *Holder) BeginWait() {
	if h.waitingSince.Load() == 0 {
		h.restartWait()
	}
}

// Advance records that the client has sent or read n bytes.
func (h *Holder) Advance(n int) {
	if h.waitingSince.Load() != 0 && h.moved.Add(int64(n)) >= progressBytes {
		h.restartWait()
	}
}

// EndWait records that the client has done its part.
func (h *Holder) EndWait() {
	if h.waitingSince.Load() != 0 {
		h.waitingSince.Store(0)
	}
}

// EndWaitInTime is like EndWait, but returns false if the holder has been evicted, even if its Owner has yet to be
// told. Otherwise it is safe from eviction until it waits again.
func (h *Holder) EndWaitInTime() bool {
	h.EndWait()
	if h.Share == nil {
		return true
	}

	// A search for stalled holders may have seen the wait. It holds the lock until it has evicted them.
	b := h.Share.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	return !h.IsEvicted()
}

func (h *Holder) restartWait() {
	h.moved.Store(0)
	h.waitingSince.Store(Nano() | 1)
}

// waited returns for how long the client has made no progress.
func (h *Holder) waited(now int64) time.Duration {
	since := h.waitingSince.Load()
	if since == 0 || h.retrying.Load() > 0 {
		return 0
	}
	return time.Duration(max(now-since, 0))
}

// IsStalled reports whether the client has made no progress for StallTime.
func (h *Holder) IsStalled() bool { return h.waited(Nano()) >= StallTime }

// IsEvicted reports whether the holder was evicted, and has yet to return its memory.
func (h *Holder) IsEvicted() bool { return h.evicted.Load() }
