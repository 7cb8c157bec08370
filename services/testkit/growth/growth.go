// Package growth checks that the cost of an operation does not grow with the size of the data. Only tests import it.
package growth

import (
	"math"
	"runtime"
	"testing"
)

const (
	runs = 10
	// slackBytes allows for deeper trees and for background work.
	slackBytes = 16 << 10
)

// CheckConstant fails the test if op allocates much more among 10n items than among n. add creates the
// item with the given number. Allocations are counted for the whole process, so the test must not be parallel.
func CheckConstant(tb testing.TB, n int, add func(i int), op func()) {
	tb.Helper()
	for i := range n {
		add(i)
	}
	small := allocatedBytes(op)

	for i := n; i < 10*n; i++ {
		add(i)
	}
	if large := allocatedBytes(op); large > 2*small+slackBytes {
		tb.Errorf("the operation allocates %d bytes among %d items, and %d among %d", small, n, large, 10*n)
	}
}

// allocatedBytes returns the least of several runs, because cold caches and background work only add.
func allocatedBytes(op func()) uint64 {
	least := uint64(math.MaxUint64)
	for range runs {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		op()
		runtime.ReadMemStats(&after)
		least = min(least, after.TotalAlloc-before.TotalAlloc)
	}
	return least
}
