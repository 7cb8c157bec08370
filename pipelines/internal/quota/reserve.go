package quota

import (
	"context"
	"sync"

	"nekoq/internal/wake"
)

// SmallBatchBytes is the size up to which a batch needs no room in a Budget. The limit on the number of
// tasks bounds the sum of such batches.
const SmallBatchBytes = 32 << 10

// Budget is the memory for the batches that the tasks of a runtime have read. It is safe for concurrent use.
//
// Once a third of it is in use, an owner gets only two batches: one to write and one to read ahead. So a
// pipeline with many tasks and a blocked sink leaves room for the others.
type Budget struct {
	size int

	mu      sync.Mutex
	used    int
	batches map[string]int // by owner
	freed   wake.Broadcast // notified when memory is returned
}

// NewBudget returns a budget of size bytes.
func NewBudget(size int) *Budget { return &Budget{size: size, batches: map[string]int{}} }

// Reservation is the memory of one batch. It is safe for concurrent use.
type Reservation struct {
	budget *Budget
	owner  string
	held   int
}

// Reserve waits until an owner may read another batch, which is expected to have n bytes.
func (b *Budget) Reserve(ctx context.Context, owner string, n int) (*Reservation, error) {
	r := &Reservation{budget: b, owner: owner}
	for freed := r.acquire(n); freed != nil; freed = r.acquire(n) {
		if !wake.Wait(ctx, freed) {
			return nil, ctx.Err()
		}
	}
	return r, nil
}

// Holds reports whether an owner has any of the memory.
func (b *Budget) Holds(owner string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.batches[owner] > 0
}

// charge returns what a batch of n bytes counts for. The cap lets a batch of any size pass.
func (b *Budget) charge(n int) int {
	if n <= SmallBatchBytes {
		return 0
	}
	return min(n, b.size/2)
}

// acquire returns nil, or else a channel that is closed when another try is worthwhile.
func (r *Reservation) acquire(n int) <-chan struct{} {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()

	if n = b.charge(n); r.fits(n) {
		r.set(n)
		return nil
	}
	return b.freed.Next()
}

// Resize sets the actual size of the batch, and reports whether there is room for it. A quarter more than
// was reserved is always granted, so that a close estimate does not waste a read.
func (r *Reservation) Resize(n int) bool {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()

	if n = b.charge(n); n > r.held+r.held/4 && !r.fits(n) {
		return false
	}
	r.set(n)
	return true
}

// Release returns the memory. It may be repeated.
func (r *Reservation) Release() { r.Resize(0) }

func (r *Reservation) fits(n int) bool {
	b := r.budget
	used, otherBatches := b.used-r.held+n, b.batches[r.owner]-min(r.held, 1)
	if otherBatches >= 2 {
		return used <= b.size/3
	}
	return n == 0 || used <= b.size
}

func (r *Reservation) set(n int) {
	b := r.budget
	if n < r.held {
		b.freed.Notify()
	}

	if b.batches[r.owner] += min(n, 1) - min(r.held, 1); b.batches[r.owner] == 0 {
		delete(b.batches, r.owner)
	}
	b.used, r.held = b.used-r.held+n, n
}
