package scheduling

import (
	"sync"
	"time"
)

// runnerPool is the goroutine pool that executes a node's runs. Thousands of runs that are due together
// share a few goroutines, and thus a few connections, at half the cost of one goroutine per run. The pool
// doubles when the queue drains slowly, so that slow targets do not delay other runs.
type runnerPool struct {
	mu         sync.Mutex
	queue      []func()
	count      int  // goroutines
	started    int  // runs started since the timer was armed
	timerArmed bool // growIfSlow is scheduled
	wg         sync.WaitGroup
}

const (
	baseRunners = 64
	// The queue is slow if fewer than minStartsPerCheck runs start per interval, which is 4,000 a second.
	minStartsPerCheck  = 100
	queueCheckInterval = 25 * time.Millisecond
)

// start queues run for execution in the pool.
func (r *runnerPool) start(run func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = append(r.queue, run)

	if r.count < baseRunners {
		r.addLocked(1)
	} else if !r.timerArmed {
		r.armTimerLocked()
	}
}

// wait blocks until all runs have finished. start must not be called afterwards, since nothing would wait
// for that run.
func (r *runnerPool) wait() { r.wg.Wait() }

func (r *runnerPool) addLocked(n int) {
	r.count += n
	for range n {
		r.wg.Go(func() {
			for run := r.takeRun(); run != nil; run = r.takeRun() {
				run()
			}
		})
	}
}

// takeRun dequeues the oldest run. If the queue is empty it returns nil, and the calling goroutine must exit.
func (r *runnerPool) takeRun() (run func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		r.count--
		return nil
	}

	run, r.queue[0] = r.queue[0], nil
	r.queue = r.queue[1:]
	r.started++
	return run
}

// armTimerLocked schedules growIfSlow. It ignores the service's clock, because targets respond in real time.
func (r *runnerPool) armTimerLocked() {
	r.timerArmed, r.started = true, 0
	time.AfterFunc(queueCheckInterval, r.growIfSlow)
}

func (r *runnerPool) growIfSlow() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timerArmed = len(r.queue) > 0; !r.timerArmed {
		return
	}

	if r.started < minStartsPerCheck {
		r.addLocked(min(r.count, len(r.queue)))
	}
	r.armTimerLocked()
}
