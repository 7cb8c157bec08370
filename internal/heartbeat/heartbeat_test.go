package heartbeat_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/heartbeat"
	"nekoq/services/clock"
	"nekoq/services/testkit/virtual"
)

const (
	timeout = 10 * time.Second
	maxGap  = 5 * time.Second
)

type tracker = heartbeat.Tracker[string]

func pass(d time.Duration) { <-time.After(d) }

// checksUntilExpiry checks once a second, and returns the number of the first check that finds a sender.
func checksUntilExpiry(tr *tracker) int {
	for n := 1; n < 100; n++ {
		pass(time.Second)
		if len(tr.Expired()) > 0 {
			return n
		}
	}
	return -1
}

func TestExpiry(t *testing.T) {
	for _, c := range []struct {
		name           string
		afterHeartbeat func(*tracker)
		checks         int
	}{
		{"silence", func(*tracker) {}, 11},
		{"another heartbeat", func(tr *tracker) { pass(3 * time.Second); tr.Record("a") }, 11},
		{"expected again", func(tr *tracker) { pass(3 * time.Second); tr.Expect("a") }, 11},
		{"late check", func(tr *tracker) { pass(maxGap); tr.Expired() }, 6},
		{"suspension", func(*tracker) { pass(time.Hour) }, 12},
		{"grace", func(tr *tracker) { tr.Grace(3 * timeout) }, 31},
		{"suspension during grace", func(tr *tracker) { tr.Grace(3 * timeout); pass(timeout) }, 21},
		{"forgotten", func(tr *tracker) { tr.Retain(func(string) bool { return false }) }, -1},
	} {
		t.Run(c.name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				tr := heartbeat.NewTracker[string](clock.System(), timeout, maxGap)
				tr.Record("a")
				c.afterHeartbeat(tr)
				require.Equal(t, c.checks, checksUntilExpiry(tr))
			})
		})
	}
}

func TestExpectIsNoHeartbeat(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		tr := heartbeat.NewTracker[string](clock.System(), timeout, maxGap)
		tr.Record("a")
		want := map[string]time.Time{"a": time.Now()}

		pass(time.Second)
		tr.Expect("a")
		tr.Expect("b")
		require.Equal(t, want, tr.Last())

		checksUntilExpiry(tr)
		tr.Record("a")
		require.Equal(t, []string{"b"}, tr.Expired())
	})
}
