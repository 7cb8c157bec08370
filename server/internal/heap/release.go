package heap

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/clock"
)

const (
	sampleInterval = 2 * time.Second
	// idleBytes bounds what an idle node allocates in sampleInterval, for heartbeats, scrapes and hash comparisons.
	idleBytes = 8 << 20
	// slackBytes is the smallest amount of garbage and free heap that is worth releasing.
	slackBytes = 16 << 20
)

// ReleaseWhenIdle returns unused memory to the operating system after each burst of load, until ctx ends.
// Go's collector does not run while nothing is allocated, so a node would keep its peak size for minutes.
func ReleaseWhenIdle(ctx context.Context, c clock.Clock) {
	var idle idleHeap
	leader.Every(ctx, c, sampleInterval, func() {
		if idle.shouldRelease(readHeap()) {
			runtime.GC() // a sync.Pool frees its contents only in the second collection
			debug.FreeOSMemory()
			_, idle.fragmented = readHeap()
		}
	})
}

// idleHeap holds the earlier samples of ReleaseWhenIdle, in bytes.
type idleHeap struct {
	allocated  int64
	fragmented int64 // the slack that remained after the last release, which another collection would not free
}

func (h *idleHeap) shouldRelease(allocated, slack int64) bool {
	idle := allocated-h.allocated < idleBytes
	h.allocated, h.fragmented = allocated, min(h.fragmented, slack)
	return idle && slack > h.fragmented+slackBytes
}

// readHeap returns the bytes allocated since the process started, and the bytes held beyond the live heap.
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
