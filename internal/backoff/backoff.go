// Package backoff computes exponentially growing delays between retries. It does
// not wait; package sleep does.
//
// Every package but the appliers may import it, including the Go SDK. A delay that
// an applier computes is part of the log's format, and must not change with this package.
package backoff

import (
	"math/rand/v2"
	"time"
)

// Backoff yields delays that grow from Min to Max. No delay exceeds Max, even if
// Min does. The fields may change between calls. A Backoff is not safe for concurrent use.
type Backoff struct {
	Min, Max time.Duration
	Factor   int // The ratio of a delay to the one before it. The default and minimum is 2.

	last time.Duration
}

// Next returns the delay before the next attempt.
func (b *Backoff) Next() time.Duration {
	factor := time.Duration(max(b.Factor, 2))
	if b.last > b.Max/factor { // Dividing avoids an overflow.
		b.last = b.Max
	} else {
		b.last = min(max(b.last*factor, b.Min), b.Max)
	}
	return b.last
}

// Last returns the latest result of Next, or zero if there is none since the last Reset.
func (b *Backoff) Last() time.Duration { return b.last }

// Reset makes the delays start again from Min.
func (b *Backoff) Reset() { b.last = 0 }

// Delay returns first doubled n times, but at most limit. A negative n counts as
// zero. It serves callers that already count their failures.
func Delay(first, limit time.Duration, n int) time.Duration {
	n = max(n, 0)
	if first > limit>>n { // Shifting right avoids an overflow.
		return limit
	}
	return first << n
}

// Jitter returns a random duration from d/2 to d, so that callers that failed
// together do not retry together. A negative d counts as zero.
func Jitter(d time.Duration) time.Duration {
	half := max(d, 0) / 2
	return half + rand.N(half+1)
}
