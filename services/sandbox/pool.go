package sandbox

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"

	"nekoq/services/memory"
)

const (
	minWorkerBytes, maxWorkerBytes = 64 << 20, 512 << 20
	// idleTimeout is the minimum time for which an unused worker is kept. It is stopped within twice that time.
	idleTimeout = 15 * time.Second
)

var sharedPool = sync.OnceValue(func() *pool {
	return newPool(cmp.Or(memory.Detect().Bytes, 4<<30), runtime.GOMAXPROCS(0))
})

// pool limits the workers that run at once, and keeps idle ones.
type pool struct {
	workerBytes int64
	gate        *Gate

	mu   sync.Mutex
	idle []*worker // the most recently used is last
}

// newPool gives the running workers a third of the memory limit, since they share the process's cgroup.
func newPool(limit int64, processors int) *pool {
	share := limit / 3
	workerBytes := min(max(share/2>>20<<20, minWorkerBytes), maxWorkerBytes)
	return &pool{workerBytes: workerBytes, gate: NewGate(min(int(share/workerBytes), processors+1))}
}

// call runs f in an idle or new worker. The caller must hold a slot of the gate.
func (p *pool) call(ctx context.Context, f *Func, request []byte) (response []byte, err error) {
	for {
		w := p.take(f)
		reused := w != nil
		if !reused {
			if w, err = startWorker(f, p.workerBytes); err != nil {
				return nil, err
			}
			p.scheduleExpiry(w)
		}

		response, err = w.call(ctx, request)
		if !w.stopped.Load() {
			p.put(w)
		}

		// An idle worker may have exited or been killed, so retry with another.
		if !reused || !errors.Is(err, errWorkerLost) || ctx.Err() != nil {
			return response, err
		}
	}
}

func (p *pool) take(f *Func) *worker {
	p.mu.Lock()
	defer p.mu.Unlock()

	for i, w := range slices.Backward(p.idle) {
		if w.f == f {
			p.idle = slices.Delete(p.idle, i, i+1)
			return w
		}
	}
	return nil
}

func (p *pool) put(w *worker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle, w.used = append(p.idle, w), true
}

// scheduleExpiry stops a worker once it has been idle from one check to the next. Calls do not reset the timer,
// because it may belong to another synctest bubble.
func (p *pool) scheduleExpiry(w *worker) {
	time.AfterFunc(idleTimeout, func() {
		if p.removeUnused(w) {
			w.stop()
		} else if !w.stopped.Load() {
			p.scheduleExpiry(w)
		}
	})
}

func (p *pool) removeUnused(w *worker) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	i := slices.Index(p.idle, w)
	if i < 0 || w.used {
		w.used = false
		return false
	}
	p.idle = slices.Delete(p.idle, i, i+1)
	return true
}
