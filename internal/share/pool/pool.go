// Package pool is a weighted semaphore that follows the rule of package share, for work that waits at a limit.
package pool

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"nekoq/internal/share"
)

// ErrTimeout ends a wait that has reached its timeout.
var ErrTimeout = errors.New("timed out waiting for a shared limit")

// Pool is safe for concurrent use. What is released goes to the waiting holder that has the least, so a long
// queue delays only its own holder.
type Pool struct {
	limit share.Limit
	taken share.Counter

	mu       sync.Mutex
	waiters  map[string]*list.List // of *waiter, oldest first, by holder
	arrivals uint64
}

type waiter struct {
	holder  string
	amount  int64
	arrival uint64
	granted chan struct{}
}

// New returns an empty pool.
func New(limit share.Limit) *Pool { return &Pool{limit: limit, waiters: map[string]*list.List{}} }

// Usage returns the current usage.
func (p *Pool) Usage() share.Usage { return p.taken.Usage(p.limit) }

// TryAcquire takes an amount if the holder need not wait for it.
func (p *Pool) TryAcquire(holder string, amount int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.taken.Acquire(p.limit.Max, holder, amount)
}

// Acquire waits for an amount. It fails with the error of ctx, or with ErrTimeout. A nil timeout never fires.
func (p *Pool) Acquire(ctx context.Context, holder string, amount int64, timeout <-chan time.Time) error {
	w := &waiter{holder: holder, amount: amount, granted: make(chan struct{})}
	place := p.enqueue(w)

	err := ErrTimeout
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-timeout:
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-w.granted: // at the same moment
		return nil
	default:
		p.dequeue(place)
		return err
	}
}

// Release returns an amount, or a part of it.
func (p *Pool) Release(holder string, amount int64) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.taken.Release(holder, amount)
	p.grant()
}

func (p *Pool) enqueue(w *waiter) *list.Element {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.arrivals++
	w.arrival = p.arrivals
	if p.waiters[w.holder] == nil {
		p.waiters[w.holder] = list.New()
	}
	place := p.waiters[w.holder].PushBack(w)

	p.grant()
	return place
}

func (p *Pool) dequeue(place *list.Element) {
	holder := place.Value.(*waiter).holder
	p.waiters[holder].Remove(place)
	if p.waiters[holder].Len() == 0 {
		delete(p.waiters, holder)
	}
}

// grant serves waiters until the rule rejects the one whose turn it is.
func (p *Pool) grant() {
	for len(p.waiters) > 0 {
		place := p.next()
		w := place.Value.(*waiter)
		if !p.taken.Acquire(p.limit.Max, w.holder, w.amount) {
			return
		}

		p.dequeue(place)
		close(w.granted)
	}
}

// next returns the oldest waiter among those of the holders that have the least.
func (p *Pool) next() (best *list.Element) {
	var leastHeld int64
	for holder, queue := range p.waiters {
		first := queue.Front()
		held := p.taken.Held(holder)

		hasLess := best == nil || held < leastHeld
		if hasLess || (held == leastHeld && arrivalOf(first) < arrivalOf(best)) {
			best = first
			leastHeld = held
		}
	}
	return best
}

func arrivalOf(place *list.Element) uint64 { return place.Value.(*waiter).arrival }
