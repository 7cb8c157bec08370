package memory

import (
	"sync"

	"nekoq/internal/share"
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

// Evictor ends requests whose clients have stopped reading their responses.
type Evictor interface {
	// EvictResponses reports whether the ended responses amount to the bytes. It must not block.
	EvictResponses(bytes int64) bool
}

// Budget is the memory for the decoded bodies and the responses of all requests of a node.
type Budget struct {
	// Evictor may be set before the first use.
	Evictor Evictor

	mu         sync.Mutex
	size, used int64
	waiters    *share.Counter // by user; see AddWaiter
	freed      wake.Broadcast // notified when memory is released
}

// NewBudget returns a budget of size bytes.
func NewBudget(size int64) *Budget { return &Budget{size: size, waiters: new(share.Counter)} }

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

// AddWaiter charges the budget for a user's request that may wait for long, until RemoveWaiter. Such requests
// get half of the budget, so that memory remains for their responses, and beyond that a user with few is still
// served. Large requests cannot keep them out. b may be nil.
func (b *Budget) AddWaiter(user string) error {
	if b == nil {
		return nil
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if limit := b.waiterLimit(); !b.waiters.Acquire(limit.Max, user, 1) {
		usage := b.waiters.Usage(limit)
		return errs.New(errs.TooManyRequests,
			"%d waiting requests use all memory that this node has for them: %s; try another node, or raise the memory limit of the process",
			usage.Used, usage).With(errs.Detail{Field: "memory"})
	}
	b.used += waiterBytes
	return nil
}

// RemoveWaiter undoes a successful AddWaiter.
func (b *Budget) RemoveWaiter(user string) {
	if b == nil {
		return
	}

	b.waiters.Release(user, 1)
	b.release(waiterBytes)
}

// Waiters returns how many requests wait, and whose they are.
func (b *Budget) Waiters() share.Usage {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiters.Usage(b.waiterLimit())
}

// waiterLimit returns the number of waiters that fill half of the budget. The caller holds b.mu.
func (b *Budget) waiterLimit() share.Limit {
	return share.Limit{Max: (b.size/2 + waiterBytes - 1) / waiterBytes, Holders: share.User}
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
	if b.used+want-held > b.size && !b.mayOverdraw(want-held) {
		return b.freed.Next(), ErrBusy
	}

	b.used += want - held
	return nil, nil
}

// mayOverdraw reports whether evicted requests are about to return n bytes. The caller holds b.mu.
func (b *Budget) mayOverdraw(n int64) bool {
	if b.Evictor == nil {
		return false
	}
	evicted := b.Evictor.EvictResponses(n / Copies)
	return evicted && b.used+n <= share.Ceiling(b.size)
}

func (b *Budget) release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.used -= n
	b.freed.Notify()
}
