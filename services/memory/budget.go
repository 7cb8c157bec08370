package memory

import (
	"sync"

	"nekoq/internal/wake"
	"nekoq/services/errs"
)

// Copies is the factor by which a reservation is charged to a Budget. Data is copied as it is read,
// converted and encoded, and buffers grow in steps.
const Copies = 4

// ErrBusy rejects a request while others hold the memory that it needs.
var ErrBusy = errs.New(errs.TooManyRequests,
	"other large requests are using all of this node's request memory; retry shortly, or make smaller requests").
	With(errs.Detail{Field: "memory"})

// Budget is the memory for the decoded bodies and the responses of all requests of a node.
type Budget struct {
	mu         sync.Mutex
	size, used int64
	waiters    int64          // see AddWaiter
	freed      wake.Broadcast // notified when memory is released
}

// NewBudget returns a budget of size bytes.
func NewBudget(size int64) *Budget { return &Budget{size: size} }

// Resize changes the size. Existing reservations are not affected.
func (b *Budget) Resize(size int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.size = size
}

// Usage returns the bytes in use and the size.
func (b *Budget) Usage() (used, size int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used, b.size
}

// waiterBytes covers the goroutine and the state of a waiting request.
const waiterBytes = 16 << 10

// AddWaiter charges the budget for a request that may wait for long, until RemoveWaiter. Such requests get
// half of the budget, so that memory remains for their responses. Large requests cannot keep them out. b may be nil.
func (b *Budget) AddWaiter() error {
	if b == nil {
		return nil
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiters*waiterBytes >= b.size/2 {
		return errs.New(errs.TooManyRequests,
			"%d waiting requests use all memory that this node has for them; try another node, or raise the memory limit of the process", b.waiters).
			With(errs.Detail{Field: "memory"})
	}
	b.waiters++
	b.used += waiterBytes
	return nil
}

// RemoveWaiter undoes a successful AddWaiter.
func (b *Budget) RemoveWaiter() {
	if b == nil {
		return
	}

	b.mu.Lock()
	b.waiters--
	b.mu.Unlock()
	b.release(waiterBytes)
}

// acquire raises a request's share from held to want bytes. With ErrBusy, it returns a channel that is
// closed when a retry is worthwhile.
func (b *Budget) acquire(held, want int64) (freed <-chan struct{}, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if want > b.size {
		return nil, errs.New(errs.TooLarge,
			"the request needs more than the %d bytes of memory that this node has for all requests; make smaller requests, or raise the memory limit of the process", b.size).
			With(errs.Detail{Field: errs.ResponseField})
	}
	if b.used+want-held > b.size {
		return b.freed.Next(), ErrBusy
	}

	b.used += want - held
	return nil, nil
}

func (b *Budget) release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.used -= n
	b.freed.Notify()
}
