// Package order merges the two paths on which MQTT's messages reach a node: the log, and NATS. Either can be ahead.
// A message from NATS waits for the log in Progress, and the log waits for NATS in Marks.
package order

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree"

	"nekoq/internal/wake"
)

// Progress is the position up to which a node has given the log's messages to its subscribers. The zero value is
// ready to use. One goroutine calls Advance, and any may call the other methods.
type Progress struct {
	position atomic.Uint64
	released atomic.Uint64 // nothing waits for a position up to this one
	advanced wake.Broadcast

	mu      sync.Mutex
	waiting btree.Map[uint64, []func()]
}

// Position returns the current position.
func (p *Progress) Position() uint64 { return p.position.Load() }

// HasPassed reports whether the position was reached, and all that waited for it has run.
func (p *Progress) HasPassed(position uint64) bool { return position <= p.released.Load() }

// At calls fn when the position is reached, which may be at once. The calls for one position keep their order.
func (p *Progress) At(position uint64, fn func()) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.HasPassed(position) {
		fn()
		return
	}
	earlier, _ := p.waiting.Get(position)
	p.waiting.Set(position, append(earlier, fn))
}

// Advance moves on to a position, and stops at each on the way for which something waits.
func (p *Progress) Advance(to uint64) {
	if p.HasPassed(to) {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		position, calls, exists := p.waiting.Min()
		if !exists || position > to {
			break
		}

		p.waiting.Delete(position)
		p.position.Store(position)
		for _, fn := range calls {
			fn()
		}
	}

	p.position.Store(to)
	p.released.Store(to)
	p.advanced.Notify()
}

// Await waits until the position has passed, or ctx ends.
func (p *Progress) Await(ctx context.Context, position uint64) error {
	for {
		advanced := p.advanced.Next()
		if p.HasPassed(position) {
			return nil
		}
		if !wake.Wait(ctx, advanced) {
			return context.Cause(ctx)
		}
	}
}
