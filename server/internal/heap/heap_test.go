package heap

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Only a small heap under load may have more garbage than Go allows by itself.
func TestCollectorPace(t *testing.T) {
	now := time.Unix(1000, 0)
	p := &pacer{percent: defaultPercent, last: now}
	percent := defaultPercent
	cycle := func(after time.Duration, live, more uint64) int {
		now = now.Add(after)
		p.adapt(now, live, p.allocated+more, func(v int) int { percent = v; return 0 })
		return percent
	}

	require.Equal(t, defaultPercent, cycle(time.Minute, 16<<20, 16<<20), "idle")
	require.Equal(t, 400, cycle(20*time.Millisecond, 16<<20, 16<<20), "busy and small")
	require.Equal(t, 400, cycle(20*time.Millisecond, 17<<20, 64<<20), "about the same")
	require.Equal(t, 400, cycle(3*time.Second, 16<<20, 64<<20), "as busy, with the rarer collections of the larger heap")
	require.Equal(t, defaultPercent, cycle(2*time.Minute, 16<<20, 64<<20), "idle again")
	require.Equal(t, 400, cycle(2*time.Second, 16<<20, 16<<20), "a steady load")
	require.Equal(t, defaultPercent, cycle(20*time.Millisecond, 500<<20, 64<<20), "busy and large")
	require.Equal(t, maxPercent, cycle(20*time.Millisecond, 1<<20, 64<<20), "busy and next to nothing")
	require.Equal(t, defaultPercent, cycle(time.Millisecond, 16<<20, 1<<10), "two collections in turn, "+
		"as they are forced at the end of a load")
}

func TestGapsInTheHeapAreNotCollectedAgainAndAgain(t *testing.T) {
	const gaps = 3 * slackBytes
	h := idleHeap{fragmented: gaps}
	require.False(t, h.shouldRelease(1<<20, gaps+1<<20))
	require.False(t, h.shouldRelease(1<<30, 2*gaps), "under load")
	require.True(t, h.shouldRelease(1<<30, 2*gaps), "after it")
}
