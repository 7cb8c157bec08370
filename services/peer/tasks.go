package peer

import (
	"context"
	"sync"
)

// taskGroup runs the background goroutines of a Service. It stops in three steps, between which the Service
// closes its connections: close, cancel and wait.
type taskGroup struct {
	ctx    context.Context // tells the goroutines to return
	cancel context.CancelFunc

	mu     sync.Mutex // guards closed and additions to wg
	closed bool
	wg     sync.WaitGroup
}

func newTaskGroup() *taskGroup {
	ctx, cancel := context.WithCancel(context.Background())
	return &taskGroup{ctx: ctx, cancel: cancel}
}

// spawn runs f in a goroutine of the group. If the group is closed, it returns false without running f.
func (g *taskGroup) spawn(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.wg.Go(f)
	return true
}

// close makes spawn fail from now on. It reports whether this was the first call.
func (g *taskGroup) close() (first bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	first = !g.closed
	g.closed = true
	return first
}

// wait returns when all goroutines have returned.
func (g *taskGroup) wait() { g.wg.Wait() }
