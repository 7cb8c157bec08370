package fairrate

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/share"
)

const perSecond = 1600

// flood takes what it can for a user without waiting, and returns how much that was.
func flood(r *Rate, user string) (taken int64) {
	for {
		if _, ok := r.Take(user, 1, perSecond); !ok {
			return taken
		}
		taken++
	}
}

// inVirtualTime runs a test after the start of the process, from which package limits measures.
func inVirtualTime(t *testing.T, test func(t *testing.T)) {
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		test(t)
	})
}

func TestSmallUserPassesAFlood(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var r Rate
		flood(&r, "shop")

		for range 50 {
			time.Sleep(100 * time.Millisecond)
			require.EqualValues(t, perSecond/10, flood(&r, "shop"), "the flood gets the limit, and none of the spare rate")

			wait, ok := r.Take("pay", 5, perSecond)
			require.True(t, ok)
			require.Zero(t, wait)
		}
		require.Equal(t, "user shop has 1,600 of 1,600", r.Usage(share.Limit{Max: perSecond, Holders: share.User}).String())

		time.Sleep(2 * time.Second)
		require.Zero(t, r.Usage(share.Limit{Max: perSecond}).Used)
	})
}

func TestSpareRateEndsAtASixteenthForEachUser(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var r Rate
		flood(&r, "shop")
		require.EqualValues(t, perSecond/16, flood(&r, "pay"))
	})
}
