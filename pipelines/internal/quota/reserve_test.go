package quota

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReservationsAreBoundedAndStarveNoOwner(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // Reserve fails where it would wait

	pool := NewPool(32)
	var claims []*Claim
	for owner, want := range []int{4, 2, 1, 1, 1} {
		before := len(claims)
		for range 64 {
			if c, err := pool.Reserve(ctx, string(rune('a'+owner)), 4); err == nil {
				claims = append(claims, c)
			}
		}
		require.Len(t, claims[before:], want)
		require.Equal(t, want > 1, claims[before].Busy())
	}

	for _, c := range claims {
		c.Shrink(1)
	}
	require.Equal(t, len(claims), pool.used)
}
