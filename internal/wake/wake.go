// Package wake lets goroutines wake each other through channels that carry no values.
package wake

import (
	"context"
	"sync"
)

// Notify wakes the receiver of c, which has a capacity of 1. It never blocks: a pending signal is enough.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Wait receives from c. It returns false if ctx ends first.
func Wait[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// WaitGroup waits for wg. It returns ctx.Err() if ctx ends first.
func WaitGroup(ctx context.Context, wg *sync.WaitGroup) error {
	done := make(chan struct{})
	go func() {
		wg.Wait()
		close(done)
	}()

	if !Wait(ctx, done) {
		return ctx.Err()
	}
	return nil
}

// IsClosed reports whether c, on which nothing is ever sent, is closed.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Broadcast wakes all goroutines that wait for a change. The zero value is ready to use.
type Broadcast struct {
	mu sync.Mutex
	c  chan struct{} // nil while nobody waits
}

// Next returns a channel that the next Notify closes. Call it before reading the state, so that no change is missed.
func (b *Broadcast) Next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.c == nil {
		b.c = make(chan struct{})
	}
	return b.c
}

// Notify closes the channel that Next has returned.
func (b *Broadcast) Notify() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.c != nil {
		close(b.c)
		b.c = nil
	}
}
