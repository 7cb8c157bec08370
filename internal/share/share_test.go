package share

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRule(t *testing.T) {
	for _, c := range []struct {
		name                      string
		limit, used, held, amount int64
		allowed                   bool
	}{
		{"below the limit", 160, 159, 159, 1, true},
		{"a large holder at the limit", 160, 160, 160, 1, false},
		{"just under a sixteenth", 160, 160, 9, 1, true},
		{"a sixteenth", 160, 160, 10, 1, false},
		{"the last place beyond the limit", 160, 179, 0, 1, true},
		{"an eighth beyond the limit", 160, 180, 0, 1, false},
		{"an amount that exceeds the eighth", 160, 160, 0, 21, false},
		{"nothing is added", 160, 500, 500, 0, true},
		{"something is removed", 160, 500, 500, -1, true},
		{"a tiny limit", 2, 2, 0, 1, true},
		{"a tiny limit and its holder", 2, 2, 1, 1, false},
		{"a limit of zero", 0, 0, 0, 1, false},
		{"the largest limit", math.MaxInt64, math.MaxInt64, 0, 1, false},
	} {
		require.Equal(t, c.allowed, Allows(c.limit, c.used, c.held, c.amount), c.name)
	}
}

func TestTopArea(t *testing.T) {
	require.Equal(t, "apac", TopArea("apac.tokyo", []string{"apac.tokyo", "apac", "default"}))
	require.Equal(t, "apac", TopArea("apac", []string{"apac", "default"}))
	require.Equal(t, "default", TopArea("default", []string{"default"}))
	require.Equal(t, "gone", TopArea("gone", nil))
}

func TestUsageNamesTheLargestHolders(t *testing.T) {
	usage := Measure(Limit{Max: 2_000_000, Holders: Area}, map[string]int64{"a": 1, "shop": 1_990_000, "pay": 120, "c": 120, "none": 0})
	require.EqualValues(t, 1_990_241, usage.Used)
	require.Equal(t, "area shop has 1,990,000 of 2,000,000", usage.String())
	require.Equal(t, "area shop has 1,990,000, area c has 120, area pay has 120", usage.ListLargest())

	sizes := Limit{Max: 20 << 20, Holders: Prefix, InBytes: true}
	require.Equal(t, `prefix "shop/" has 19 MiB of 20 MiB`, Measure(sizes, map[string]int64{"shop/": 19 << 20}).String())
	require.Equal(t, "the limit is 20 MiB", Measure(sizes, nil).String())
}

func TestCounterLeavesRoomForOthers(t *testing.T) {
	var counter Counter
	fill := func(holder string) int64 {
		for counter.Acquire(160, holder, 1) {
			require.LessOrEqual(t, counter.Used(), Ceiling(160))
		}
		return counter.Held(holder)
	}
	require.EqualValues(t, 160, fill("shop"))
	require.EqualValues(t, 10, fill("pay"))
	require.EqualValues(t, 10, fill("mail"))
	require.Zero(t, fill("late"))

	counter.Release("shop", 160)
	require.Equal(t, []Holder{{"mail", 10}, {"pay", 10}}, counter.Usage(Limit{Max: 160}).Largest)
}

func TestCensusCountsRarelyAndFollowsGrowth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var census Census
		limit := Limit{Max: 160, Holders: Area}
		stored := map[string]int64{}
		var used, counts int64
		count := func() map[string]int64 {
			counts++
			return map[string]int64{"shop": stored["shop"], "pay": stored["pay"]}
		}
		fill := func(holder string) Usage {
			for {
				usage, ok := census.Admit(limit, used, holder, 1, count)
				if !ok {
					return usage
				}
				stored[holder]++
				used++
			}
		}

		require.Equal(t, "area shop has 160 of 160", fill("shop").String())
		fill("pay")
		require.EqualValues(t, 10, stored["pay"])
		require.EqualValues(t, 1, counts)

		// The next count notices deletions.
		stored["pay"], used = 0, 160
		<-time.After(censusLifetime)
		fill("pay")
		require.EqualValues(t, 10, stored["pay"])
		require.EqualValues(t, 2, counts)
	})
}
