package backoff

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNextGrowsToMaxAndResetStartsAgain(t *testing.T) {
	for name, c := range map[string]struct {
		backoff Backoff
		want    []time.Duration
	}{
		"doubles":       {Backoff{Min: 2, Max: 9}, []time.Duration{2, 4, 8, 9, 9}},
		"triples":       {Backoff{Min: 1, Max: 10, Factor: 3}, []time.Duration{1, 3, 9, 10, 10}},
		"Min above Max": {Backoff{Min: 5, Max: 3}, []time.Duration{3, 3}},
		"no overflow":   {Backoff{Min: 1 << 62, Max: math.MaxInt64}, []time.Duration{1 << 62, math.MaxInt64, math.MaxInt64}},
	} {
		for range 2 {
			require.Zero(t, c.backoff.Last(), name)
			for _, want := range c.want {
				require.Equal(t, want, c.backoff.Next(), name)
				require.Equal(t, want, c.backoff.Last(), name)
			}
			c.backoff.Reset()
		}
	}
}

func TestNextContinuesFromTheLastDelayWhenMaxChanges(t *testing.T) {
	b := Backoff{Min: 2}
	var got []time.Duration
	for _, b.Max = range []time.Duration{3, 3, 3, 100, 100, 5} {
		got = append(got, b.Next())
	}
	require.Equal(t, []time.Duration{2, 3, 3, 6, 12, 5}, got)
}

func TestDelayAgreesWithNext(t *testing.T) {
	for _, limit := range []time.Duration{1, 4 * time.Second, 4*time.Second + 1, time.Hour, math.MaxInt64} {
		b := Backoff{Min: time.Second, Max: limit}
		for n := range 100 {
			require.Equal(t, b.Next(), Delay(time.Second, limit, n), "%d doublings up to %s", n, limit)
		}
	}
	require.Equal(t, time.Second, Delay(time.Second, time.Hour, -1))
	require.Equal(t, time.Hour, Delay(time.Second, time.Hour, math.MaxInt))
}

func TestJitterCoversTheUpperHalf(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		seen[Jitter(4)] = true
	}
	require.Equal(t, map[time.Duration]bool{2: true, 3: true, 4: true}, seen)

	require.Zero(t, Jitter(0))
	require.Zero(t, Jitter(-time.Second))
	require.Positive(t, Jitter(math.MaxInt64))
}
