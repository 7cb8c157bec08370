package link

import "sync"

// maxIdleWorkers bounds the goroutines that a connection keeps for its next
// requests.
const maxIdleWorkers = 1024

// A Worker is a goroutine that serves one connection's requests in sequence. It is reused because its
// stack has already grown: handlers have deep call stacks, and growing a new stack doubles the cost of a
// small request. Requests never wait for a worker; if none is idle, a new one starts.
type Worker[T any] struct {
	next chan T // capacity 1; only the caller that took the worker sends
}

// Pool holds a connection's idle workers. It reuses them in LIFO order, so that few stacks are in use and
// they stay in the CPU cache.
type Pool[T any] struct {
	// Mu is the connection's mutex, which guards the pool.
	Mu *sync.Mutex
	// Serve serves one request.
	Serve func(T)

	idle    []*Worker[T]
	busy    int // workers that are serving a request
	minIdle int // minimum of len(idle) since the last Trim
	closed  bool
	running sync.WaitGroup // all worker goroutines
}

// Take returns an idle worker, or nil if there is none. The caller must hold Mu, and must pass the result
// to Start even if it is nil.
func (p *Pool[T]) Take() *Worker[T] {
	p.busy++
	n := len(p.idle) - 1
	if n < 0 {
		p.running.Add(1) // for the worker that Start creates
		return nil
	}
	w := p.idle[n]
	p.idle[n] = nil
	p.idle = p.idle[:n]
	p.minIdle = min(p.minIdle, n)
	return w
}

// Start serves t on w, or on a new worker if w is nil. The caller must not hold Mu.
func (p *Pool[T]) Start(w *Worker[T], t T) {
	if w != nil {
		w.next <- t
		return
	}
	go p.work(&Worker[T]{next: make(chan T, 1)}, t)
}

func (p *Pool[T]) work(w *Worker[T], t T) {
	defer p.running.Done()
	for more := true; more; {
		p.Serve(t)
		if !p.park(w) {
			return
		}
		t, more = <-w.next
	}
}

// park returns w to the pool. It returns false if w should exit instead.
func (p *Pool[T]) park(w *Worker[T]) bool {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	p.busy--
	if p.closed || len(p.idle) >= maxIdleWorkers {
		return false
	}
	p.idle = append(p.idle, w)
	return true
}

// stopIdle stops the n workers that have been idle longest.
func (p *Pool[T]) stopIdle(n int) {
	for _, w := range p.idle[:n] {
		close(w.next)
	}
	kept := copy(p.idle, p.idle[n:])
	clear(p.idle[kept:])
	p.idle = p.idle[:kept]
	p.minIdle = min(p.minIdle, kept) // Trim may still be called after Close
}

// Trim stops half of the workers that were unused since the last Trim. The caller must hold Mu.
func (p *Pool[T]) Trim() {
	p.stopIdle((p.minIdle + 1) / 2)
	p.minIdle = len(p.idle)
}

// Close stops the idle workers. Busy workers exit after their current request. The caller must hold Mu.
func (p *Pool[T]) Close() {
	p.closed = true
	p.stopIdle(len(p.idle))
}

// Busy returns the number of busy workers, including those taken but not yet started. The caller must hold Mu.
func (p *Pool[T]) Busy() int { return p.busy }

// Wait blocks until all workers have exited. Call it after Close, without holding Mu.
func (p *Pool[T]) Wait() { p.running.Wait() }
