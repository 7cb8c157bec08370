package registry

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRestoredClocksKeepTheOrderOfRegistrations(t *testing.T) {
	const first, second, third = 100 << clockBits, 200<<clockBits + 7, 300 << clockBits
	require.EqualValues(t, first+1, restoredClock(first, 0))
	require.EqualValues(t, first+1, restoredClock(first, first))

	standIn := restoredClock(first, second)
	require.Greater(t, standIn, uint64(second), "it replaces the tombstone on every node")
	require.Less(t, rank(standIn), rank(second))
	require.Less(t, rank(restoredClock(standIn, standIn)), rank(second), "it expires and returns again")

	returned := restoredClock(second, standIn)
	require.Greater(t, returned, standIn)
	require.Greater(t, rank(returned), rank(standIn))
	require.Less(t, rank(returned), rank(third))
}
