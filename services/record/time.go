package record

import (
	"math"
	"time"
)

// The range of Unix nanoseconds in an int64, from the year 1677 to 2262.
var (
	earliestTime = time.Unix(0, math.MinInt64)
	latestTime   = time.Unix(0, math.MaxInt64)
)

// UnixNano returns t in Unix nanoseconds, or the nearest value if t is out of their range. Use it for a time that
// a user can choose: time.Time.UnixNano overflows, and turns a "never" such as the year 9999 into the past.
func UnixNano(t time.Time) int64 {
	switch {
	case t.Before(earliestTime):
		return math.MinInt64
	case t.After(latestTime):
		return math.MaxInt64
	}
	return t.UnixNano()
}
