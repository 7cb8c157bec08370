package topology

import (
	"cmp"
	"math"
)

// DefaultDedupeWindow is how long a topic or a queue remembers a unique ID by default, in milliseconds.
const DefaultDedupeWindow = 120_000

// NoDedupeWindow is the Queue.DedupeWindow that disables deduplication.
const NoDedupeWindow = math.MaxUint64

// EffectiveDedupeWindow returns how many milliseconds the queue remembers a unique ID, or 0 if it remembers none.
func (q *Queue) EffectiveDedupeWindow() uint64 {
	if q.DedupeWindow == NoDedupeWindow {
		return 0
	}
	return cmp.Or(q.DedupeWindow, DefaultDedupeWindow)
}
