package record_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/record"
)

func TestUnixNanoSaturates(t *testing.T) {
	for year, want := range map[int]int64{1500: math.MinInt64, 1970: 0, 2000: 946_684_800e9, 9999: math.MaxInt64} {
		require.Equal(t, want, record.UnixNano(time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)), "in %d", year)
	}
}

func TestMillisRoundUpAndSaturate(t *testing.T) {
	longest := time.Duration(math.MaxInt64).Truncate(time.Millisecond)
	for given, want := range map[time.Duration]time.Duration{
		0:               0,
		time.Nanosecond: time.Millisecond,
		time.Second:     time.Second,
		longest:         longest,
		math.MaxInt64:   longest,
	} {
		require.Equal(t, want, record.Duration(record.Millis(given)))
	}
	require.Equal(t, longest, record.Duration(math.MaxUint64))
}
