package memory

import (
	"runtime/metrics"

	"nekoq/services/errs"
)

// CheckHeap fails while the heap is close to the limit of the process. Call it before taking on memory
// that no Budget counts, such as entries of an index.
func CheckHeap() error {
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(heap)
	return Detect().checkHeap(int64(heap[0].Value.Uint64()), int64(heap[1].Value.Uint64()))
}

// checkHeap compares the heap with the limit. live is the heap's size after the last garbage collection,
// and allocated is its current size.
func (l Limit) checkHeap(live, allocated int64) error {
	maxLive := l.SoftLimit()
	switch {
	case maxLive == 0:
		maxLive = l.Usable() / 4 * 3
	case allocated > maxLive+maxLive/8: // the collector has fallen behind
		live = allocated
	}
	if l.Bytes == 0 || live <= maxLive {
		return nil
	}
	return errs.New(errs.TooManyRequests,
		"this node is using %d bytes of memory, over the limit of %d for adding data; retry later, delete unneeded data, or raise the memory limit of the process",
		live, maxLive).
		With(errs.Detail{Field: "memory"})
}
