package server

import (
	"context"
	"sync"

	"nekoq/internal/wake"
)

// background runs goroutines until it is stopped. Those of node.background live until the node closes its data directory.
type background struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

func newBackground() *background {
	ctx, cancel := context.WithCancel(context.Background())
	return &background{ctx: ctx, cancel: cancel}
}

func (b *background) run(fn func(ctx context.Context)) { b.wg.Go(func() { fn(b.ctx) }) }

func (b *background) stop() {
	b.cancel()
	b.wg.Wait()
}

// forward passes one error on. The lifecycle graph needs a component's failure channel before the start, when
// the object that can fail does not exist yet.
func (b *background) forward(to chan<- error, from <-chan error) {
	b.run(func(ctx context.Context) {
		select {
		case err := <-from:
			to <- err
		case <-ctx.Done():
		}
	})
}

// forwardCause is forward for an object that closes done when it ends, and whose cause is nil after a clean stop.
func (b *background) forwardCause(to chan<- error, done <-chan struct{}, cause func() error) {
	b.run(func(ctx context.Context) {
		if wake.Wait(ctx, done) {
			if err := cause(); err != nil {
				to <- err
			}
		}
	})
}
