package scheduling

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEachJobIsListedAheadOnce(t *testing.T) {
	a := newAgenda()
	for job, at := range []uint64{10, 10, 10, 20, 30} {
		a.set(uint32(job), at)
	}
	require.Equal(t, []uint32{0, 1}, a.listAhead(20, 2))
	require.Equal(t, []uint32{2, 3}, a.listAhead(20, 2))
	require.Empty(t, a.listAhead(25, 2))
	require.Equal(t, []uint32{4}, a.listAhead(30, 2))
}

func TestCacheIsBoundedByWeight(t *testing.T) {
	c := cache[int, int]{maxWeight: 100, weight: func(v int) int { return v }}
	for key := range 50 {
		_, err := c.get(key, func() (int, error) { return 30, nil })
		require.NoError(t, err)
	}
	require.Len(t, c.entries, 3)
}
