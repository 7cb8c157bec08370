package traces

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/fakeclock"
)

func TestHugeRequestsThrottleForOneSecond(t *testing.T) {
	c := fakeclock.New(time.Unix(0, 0))
	limit := newThrottle(c, DefaultConfig())
	for range 4 {
		limit.charge("shop", 300_000)
	}

	c.Advance(999 * time.Millisecond)
	require.ErrorContains(t, limit.checkRate("shop"), "retry in 1 s")
	c.Advance(2 * time.Millisecond)
	require.NoError(t, limit.checkRate("shop"))
}

func TestAFloodLeavesTheRateOfSmallUsers(t *testing.T) {
	c := fakeclock.New(time.Unix(0, 0))
	limit := newThrottle(c, DefaultConfig())
	accepted := map[string]int{}
	send := func(user string, records int) {
		if limit.checkRate(user) == nil {
			limit.charge(user, records)
			accepted[user] += records
		}
	}

	const seconds = 10
	for range seconds * 100 {
		for range 10 {
			send("shop", 1000)
		}
		send("pay", 50)
		c.Advance(10 * time.Millisecond)
	}
	require.Equal(t, seconds*5000, accepted["pay"])
	require.InDelta(t, (seconds+1)*100_000, accepted["shop"], 2000)

	send("shop", 5000)
	require.ErrorContains(t, limit.checkRate("shop"), "user shop has")
	require.Equal(t, "shop", limit.usage().Largest[0].Name)
}

func TestSmallUsersTogetherStopAnEighthBeyondTheRate(t *testing.T) {
	limit := newThrottle(fakeclock.New(time.Unix(0, 0)), DefaultConfig())
	limit.charge("shop", 100_001)
	for _, user := range []string{"a", "b", "c"} {
		require.NoError(t, limit.checkRate(user))
		limit.charge(user, 5000)
	}
	require.Error(t, limit.checkRate("d"))
}
