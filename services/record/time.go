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

// maxMillis is the longest time.Duration in whole milliseconds, about 292 years.
const maxMillis = uint64(math.MaxInt64 / time.Millisecond)

// Millis rounds a non-negative duration up to milliseconds, as far as Duration can convert them back.
func Millis(d time.Duration) uint64 {
	return min((uint64(d)+uint64(time.Millisecond-1))/uint64(time.Millisecond), maxMillis)
}

// Duration returns milliseconds as a duration, or the longest one in whole milliseconds if they are more.
func Duration(millis uint64) time.Duration {
	return time.Duration(min(millis, maxMillis)) * time.Millisecond
}
