package scheduling

import (
	"sync"
	"time"
)

// runners carry out the runs of a node. Thousands that are due together go through few goroutines,
// and so over few connections, which costs half of what one for each does. When the queue moves
// slowly the goroutines double, so slow targets hold nobody up.
type runners struct {
	mu      sync.Mutex
	queue   []func()
	count   int  // goroutines
	begun   int  // runs since the queue was last looked at
	watched bool // a timer will look at the queue
	all     sync.WaitGroup
}

const (
	firstRunners = 64
	// The queue moves slowly when fewer than briskRuns begin in queueCheck: 4,000 a second.
	briskRuns  = 100
	queueCheck = 25 * time.Millisecond
)

// start has run called soon, in another goroutine.
func (r *runners) start(run func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = append(r.queue, run)

	if r.count < firstRunners {
		r.addLocked(1)
	} else if !r.watched {
		r.watchLocked()
	}
}

// wait returns when all runs are through. No start may follow.
func (r *runners) wait() { r.all.Wait() }

func (r *runners) addLocked(n int) {
	r.count += n
	for range n {
		r.all.Go(func() {
			for run := r.takeRun(); run != nil; run = r.takeRun() {
				run()
			}
		})
	}
}

// takeRun gives the oldest run that waits. With nil, its goroutine counts no longer.
func (r *runners) takeRun() (run func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		r.count--
		return nil
	}

	run, r.queue[0] = r.queue[0], nil
	r.queue = r.queue[1:]
	r.begun++
	return run
}

// watchLocked goes by real time, whatever the clock of the service says: targets do so too.
func (r *runners) watchLocked() {
	r.watched, r.begun = true, 0
	time.AfterFunc(queueCheck, r.growIfSlow)
}

func (r *runners) growIfSlow() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.watched = len(r.queue) > 0; !r.watched {
		return
	}

	if r.begun < briskRuns {
		r.addLocked(min(r.count, len(r.queue)))
	}
	r.watchLocked()
}
