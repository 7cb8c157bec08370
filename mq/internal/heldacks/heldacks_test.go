package heldacks

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestSetIsLimitedAndFlushesByGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var set Set
		var stored [2]atomic.Int64
		hold := func(group uint64) bool {
			ticket := NewTicket()
			return set.Go(group, ticket, func() {
				<-ticket.Ended()
				stored[group].Add(1)
			})
		}

		for i := range uint64(maxPending) {
			require.True(t, hold(i%2))
		}
		require.False(t, hold(0), "the set is full")

		set.Flush(0)
		require.EqualValues(t, maxPending/2, stored[0].Load())
		require.Zero(t, stored[1].Load())
		require.True(t, hold(1), "the flush has made room")

		set.FlushAll()
		require.EqualValues(t, maxPending/2+1, stored[1].Load())
	})
}
