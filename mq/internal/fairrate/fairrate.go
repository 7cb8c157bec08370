// Package fairrate is a rate limit that users share. While it holds requests back, a user who takes less than a
// sixteenth of it is served from a further eighth, as package share does for amounts.
package fairrate

import (
	"sync"
	"time"

	"nekoq/internal/share"
	"nekoq/services/limits"
)

// Rate is a limit in units per second. The zero value is ready for concurrent use.
type Rate struct {
	mu        sync.Mutex
	common    limits.Rate
	spare     limits.Rate // for small users
	busyUntil time.Time   // common holds requests back until then

	// What each user has taken in the second that began at since, and in the one before.
	since             time.Time
	current, previous map[string]int64
}

// Take is limits.Rate.Take for a user.
func (r *Rate) Take(user string, n, perSecond int64) (wait time.Duration, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	r.advance(now)

	wait, ok = r.reserve(now, user, n, perSecond)
	if ok {
		r.current[user] += n
	}
	return wait, ok
}

func (r *Rate) reserve(now time.Time, user string, n, perSecond int64) (wait time.Duration, ok bool) {
	taken := max(r.current[user], r.previous[user])
	isSmall := share.Allows(perSecond, perSecond, taken, n)
	sparePerSecond := share.Ceiling(perSecond) - perSecond

	// A small user does not queue behind the others.
	if isSmall && now.Before(r.busyUntil) {
		if wait, ok := r.spare.Take(n, sparePerSecond); ok {
			return wait, true
		}
	}

	wait, ok = r.common.Take(n, perSecond)
	r.busyUntil = now.Add(wait)
	if !ok && isSmall {
		return r.spare.Take(n, sparePerSecond)
	}
	return wait, ok
}

// advance begins a new second if the current one has ended.
func (r *Rate) advance(now time.Time) {
	age := now.Sub(r.since)
	switch {
	case age < time.Second:
		return
	case age < 2*time.Second:
		r.previous = r.current
		r.since = r.since.Add(time.Second)
	default:
		r.previous = nil
		r.since = now
	}
	r.current = map[string]int64{}
}

// Usage returns what the users have taken in the busier one of the last two seconds.
func (r *Rate) Usage(limit share.Limit) share.Usage {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.advance(time.Now())
	current := share.Measure(limit, r.current)
	previous := share.Measure(limit, r.previous)
	if current.Used > previous.Used {
		return current
	}
	return previous
}
