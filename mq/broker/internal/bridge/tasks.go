package bridge

import "sync"

// taskGroup is a set of goroutines that may be started at any time, even while the bridge closes.
type taskGroup struct {
	mu     sync.Mutex
	closed bool
	wg     sync.WaitGroup
}

// start runs f in a goroutine of the group. It does nothing after close.
func (g *taskGroup) start(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.wg.Go(f)
	}
}

func (g *taskGroup) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
}

// wait returns when the goroutines of a closed group have ended.
func (g *taskGroup) wait() { g.wg.Wait() }
