package naming

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIndexRisesWhenOnlyTheHighBitsOfTheHashDiffer(t *testing.T) {
	var g indexGenerator
	old := &cachedResponse{hash: 7, index: g.next(1000, 7, nil)}

	require.Equal(t, old.index, g.next(1000, 7, old))
	require.Equal(t, old.index+1<<hashBits, g.next(1000, 1<<40|7, old))
}

func TestIndexDoesNotFallAfterItsResponseIsDropped(t *testing.T) {
	var g indexGenerator
	dropped := g.next(1000, 7, nil)
	g.retire(dropped)

	require.Greater(t, g.next(5, 7, nil), dropped)
	require.Equal(t, dropped, g.forUnknown())
}
