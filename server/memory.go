package server

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// memoryLook is how often the process looks at its own memory.
	memoryLook = 2 * time.Second
	// quietBytes is what a process allocates at most in memoryLook when it has
	// nothing to do: heartbeats, scrapes, hash comparisons.
	quietBytes = 8 << 20
	// slackBytes is garbage and free heap worth giving back.
	slackBytes = 16 << 20
)

// returnMemory gives memory back to the system when a load has ended: the heap that it
// needed. Go's collector does not run while
// nothing is allocated, so without this a node keeps the size of its last load for
// minutes.
func (a *App) returnMemory() {
	ticker := a.clock.NewTicker(memoryLook)
	defer ticker.Stop()

	var idle idleHeap
	for {
		select {
		case <-a.ended:
			return
		case <-ticker.C():
		}

		if idle.isWorthReturning(readHeap()) {
			runtime.GC() // pools let go of what they hold in the second collection
			debug.FreeOSMemory()
			_, idle.stuck = readHeap()
		}
	}
}

// idleHeap is what returnMemory knows from its earlier looks, in bytes.
type idleHeap struct {
	allocated int64
	stuck     int64 // gaps between objects that were left the last time: collecting again frees none
}

func (h *idleHeap) isWorthReturning(allocated, slack int64) bool {
	quiet := allocated-h.allocated < quietBytes
	h.allocated, h.stuck = allocated, min(h.stuck, slack)
	return quiet && slack > h.stuck+slackBytes
}

// readHeap gives the bytes allocated since the start, and those held beyond what is in use.
func readHeap() (allocated, slack int64) {
	sample := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/gc/heap/live:bytes"},
	}
	metrics.Read(sample)

	bytes := func(i int) int64 { return int64(sample[i].Value.Uint64()) }
	return bytes(0), bytes(1) + bytes(2) + bytes(3) - bytes(4)
}
