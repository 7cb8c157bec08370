package creations

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCreationsInFlightCount(t *testing.T) {
	var f InFlight
	admit := func(holder string, n int) bool {
		return f.Admit(64, 60, slices.Repeat([]string{holder}, n), func() map[string]int64 { return map[string]int64{"shop": 60} })
	}

	require.False(t, admit("shop", 5))
	require.True(t, admit("shop", 4), "a rejected request holds nothing")
	require.False(t, admit("shop", 1))

	require.False(t, admit("pay", 5), "it would not stay small")
	require.True(t, admit("pay", 4))
	require.True(t, admit("ads", 4))
	require.False(t, admit("mail", 1), "an eighth beyond the limit")
	require.True(t, admit("shop", 0))

	f.Release(slices.Repeat([]string{"shop", "pay", "ads"}, 4))
	require.True(t, admit("shop", 4))
}
