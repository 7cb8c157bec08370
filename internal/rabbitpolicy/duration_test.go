package rabbitpolicy

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestParseMilliseconds(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "60000": 60_000, "500ms": 500, "1.5s": 1500, "1h": 3_600_000, "7d": 604_800_000, "1d12h": 129_600_000,
	} {
		got, err := ParseMilliseconds(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)
	}

	for _, text := range []string{"", "1.5", "5.", "1e3", "100us", "1 h", "soon", "true", "99999999999999999999", "999999d"} {
		_, err := ParseMilliseconds(text)
		assert.ErrorContains(t, err, "want whole milliseconds", text)
	}
}

func TestFormatMillisecondsIsReadBack(t *testing.T) {
	assert.Equal(t, "1m0s", FormatMilliseconds(60_000))
	for _, want := range []int64{0, 1, 1500, 315_360_000_000, math.MaxInt64} {
		got, err := ParseMilliseconds(FormatMilliseconds(want))
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
}
