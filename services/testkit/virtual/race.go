//go:build race

package virtual

import (
	"runtime"
	"sync"
)

var bubbles struct {
	sync.Mutex
	running    int
	processors int // GOMAXPROCS while none is running
}

// serializeTimers limits the process to one processor until restore is called. All timers of a bubble share
// one context of the race detector, which crashes if two threads fire them at once (go.dev/issue/78156).
// The detector looks for missing synchronization, so it needs no parallelism.
func serializeTimers() (restore func()) {
	bubbles.Lock()
	defer bubbles.Unlock()
	if bubbles.running++; bubbles.running == 1 {
		bubbles.processors = runtime.GOMAXPROCS(1)
	}

	return func() {
		bubbles.Lock()
		defer bubbles.Unlock()
		if bubbles.running--; bubbles.running == 0 {
			runtime.GOMAXPROCS(bubbles.processors)
		}
	}
}
