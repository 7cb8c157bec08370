package apps

import (
	"slices"
	"time"
)

// An app is in a crash loop after loopCrashes crashes within loopWindow, however healthy it is between them.
const (
	loopCrashes = 3
	loopWindow  = 10 * time.Minute
)

// crashes holds the times of an app's crashes in the loopWindow before the last one, oldest first.
type crashes []time.Time

func (c crashes) with(now time.Time) crashes {
	recent := slices.DeleteFunc(slices.Clone(c), func(t time.Time) bool { return now.Sub(t) > loopWindow || t.After(now) })
	return append(recent, now)
}

// loopEnd returns when the crash loop is over unless the app crashes again, or zero if there is none.
//
// An app that crashes every two minutes has not recovered after one. But one that has crashed in quick succession,
// because its database was not up yet, need not count as crashing for long. So it must outlast twice the longest pause.
func (c crashes) loopEnd() time.Time {
	if len(c) < loopCrashes {
		return time.Time{}
	}

	var longestPause time.Duration
	for i := 1; i < len(c); i++ {
		longestPause = max(longestPause, c[i].Sub(c[i-1]))
	}
	return c[len(c)-1].Add(min(2*longestPause, loopWindow))
}
