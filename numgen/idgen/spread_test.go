package idgen

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/fakeclock"
)

func TestSingleIDsSpreadOverShards(t *testing.T) {
	const ids, shards = 1 << 16, 1024
	narrow := DefaultSnowflake()
	narrow.SlotBits = 3

	for _, l := range append(layouts(), narrow) {
		clk := fakeclock.New(time.Time{})
		w := newTestWorker(t, clk, &leaser{})
		s := w.Stream(l)

		counts := make([]int, min(shards, l.slotsPerMS()))
		var last []byte
		for range ids {
			clk.Step(time.Millisecond)
			id, err := w.Append(t.Context(), s, nil, 1)
			if err != nil || bytes.Compare(id, last) <= 0 {
				t.Fatalf("%s: %x after %x: %v", l.Kind, id, last, err)
			}
			counts[Unpack(id).Lo%uint64(len(counts))]++
			last = id
		}

		mean := ids / len(counts)
		for shard, n := range counts { // chance alone breaks these bounds less than once in 10^10 runs
			require.True(t, n > mean/8 && n < mean*5/2, "%s: shard %d has %d IDs, and the mean is %d", l.Kind, shard, n, mean)
		}
	}
}

func TestBurstsGetWholeMilliseconds(t *testing.T) {
	l := DefaultSnowflake()
	perMS := int(l.slotsPerMS())
	clk := fakeclock.New(time.Time{})
	w := newTestWorker(t, clk, &leaser{})
	s := w.Stream(l)

	countByTime := func(requests, size int) map[int64]int {
		clk.Step(time.Second)
		counts := map[int64]int{}
		for range requests {
			packed, err := w.Append(t.Context(), s, nil, size)
			require.NoError(t, err)
			for id, rest, ok := l.Kind.Next(packed); ok; id, rest, ok = l.Kind.Next(rest) {
				counts[l.TimeOf(Unpack(id)).Sub(clk.Now().Truncate(time.Millisecond)).Milliseconds()]++
			}
		}
		return counts
	}

	require.Equal(t, map[int64]int{0: perMS, 1: perMS}, countByTime(1, 2*perMS))
	require.Equal(t, map[int64]int{0: perMS - 1}, countByTime(1, perMS-1))

	singles := countByTime(3*perMS, 1) // only its first millisecond is short
	require.Equal(t, perMS, singles[1])
	require.Equal(t, perMS, singles[2])
}
