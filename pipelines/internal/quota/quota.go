// Package quota bounds the memory of all tasks of a runtime: a Budget that of the batches of sources, and a
// Pool that of the output of steps, both until the sink has them.
//
// No batch waits for more of the memory that it holds, which could deadlock. Work that cannot get more is
// abandoned, and repeated once enough is free.
package quota

import (
	"context"
	"errors"
	"sync"

	"nekoq/internal/wake"
)

// ErrFull tells work to drop what it has built and to return this error to Pool.Run.
var ErrFull = errors.New("other batches hold the runtime's memory for the output of steps")

// Footprint estimates the memory of records from their number, that of their headers, and their sizes.
func Footprint(records, headers, bytes int) int { return 96*records + 32*headers + bytes }

// Pool is the memory of one runtime. It is safe for concurrent use.
type Pool struct {
	size int

	mu      sync.Mutex
	used    int
	byOwner map[string]int
	freed   wake.Broadcast // notified when memory is returned
}

// NewPool returns a pool of size bytes.
func NewPool(size int) *Pool { return &Pool{size: size, byOwner: map[string]int{}} }

// Claim is what one batch holds. One goroutine at a time uses it. A nil Claim grants everything.
type Claim struct {
	pool  *Pool
	owner string

	exempt int // bytes that need no memory of the pool
	kept   int // bytes of finished output
	held   int // bytes of the pool
	denied int // what held would have been after the last ErrFull
}

type claimKey struct{}

// FromContext returns the claim of the work that Pool.Run has started, or nil.
func FromContext(ctx context.Context) *Claim {
	c, _ := ctx.Value(claimKey{}).(*Claim)
	return c
}

// Run repeats work until it does not return ErrFull, and calls waiting before each wait. The first exempt
// bytes are always granted. After success, the claim holds what work has kept, and must be released.
func (p *Pool) Run(ctx context.Context, owner string, exempt int, work func(context.Context) error, waiting func()) (*Claim, error) {
	c, done := &Claim{pool: p, owner: owner, exempt: exempt}, false
	defer func() {
		if !done {
			c.Release()
		}
	}()

	for ctx := context.WithValue(ctx, claimKey{}, c); ; {
		err := work(ctx)
		if done = err == nil; done {
			c.resize(min(c.held, max(c.kept-exempt, 0)))
			return c, nil
		}
		if !errors.Is(err, ErrFull) {
			return nil, err
		}

		c.Release()
		want := min(2*c.denied, p.size) // so that repetitions are few
		for freed := c.resize(want); freed != nil; freed = c.resize(want) {
			waiting()
			if !wake.Wait(ctx, freed) {
				return nil, ctx.Err()
			}
		}
	}
}

// Cover raises the claim to n bytes of intermediate results beside what is kept, or returns ErrFull. Work
// that needs more than the whole pool gets to run alone.
func (c *Claim) Cover(n int) error {
	if c == nil {
		return nil
	}
	if want := min(c.kept+n-c.exempt, c.pool.size); want > c.held && c.resize(want) != nil {
		c.denied = want
		return ErrFull
	}
	return nil
}

// Keep adds n bytes of finished output, or returns ErrFull.
func (c *Claim) Keep(n int) error {
	if c != nil {
		c.kept += n
	}
	return c.Cover(0)
}

// Release returns all memory. It may be repeated.
func (c *Claim) Release() {
	if c != nil {
		c.kept = 0
		c.resize(0)
	}
}

// resize returns nil, or else a channel that is closed when another try is worthwhile. An owner with several
// claims must leave as much free as it holds, so one with a blocked sink does not stop the others.
func (c *Claim) resize(want int) <-chan struct{} {
	p, more := c.pool, want-c.held
	if more == 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()

	owned, free := p.byOwner[c.owner]+more, p.size-p.used-more
	if more > 0 && (free < 0 || (owned > want && owned > free)) {
		return p.freed.Next()
	}

	c.held, p.used, p.byOwner[c.owner] = want, p.used+more, owned
	if owned == 0 {
		delete(p.byOwner, c.owner)
	}
	if more < 0 {
		p.freed.Notify()
	}
	return nil
}
