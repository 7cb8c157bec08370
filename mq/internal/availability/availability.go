// Package availability tells a leader loop since when clients can reach the cluster.
//
// Some objects are deleted when no client has used them for a time. After a stop, a lost quorum or a hold they only
// seem unused, so the commands that fire their timers carry the end of the last such outage.
package availability

import (
	"time"

	"nekoq/services/state"
)

const (
	// maxStall is how late a step may be. A later one means that the process was suspended, that its disk
	// stalled, or that the clock has stepped forward.
	maxStall = 5 * time.Second
	// holdMargin keeps a short timer from flooding the log of a held cluster.
	holdMargin = time.Second
)

// Tracker belongs to one term of one leader loop, because every stop and every lost quorum ends the term.
// Its times are in Unix milliseconds.
type Tracker struct {
	since    uint64
	lastStep uint64
}

// NewTracker returns the tracker for a term that begins at now.
func NewTracker(now uint64) *Tracker { return &Tracker{since: now, lastStep: now} }

// Since returns the end of the last outage, which is in the future while the cluster is held. The loop calls it
// in each step, and waits at most for interval between two.
func (t *Tracker) Since(r state.Reader, now uint64, interval time.Duration) uint64 {
	hasStalled := now > t.lastStep+uint64((interval+maxStall).Milliseconds())
	hasClockGoneBack := now < t.since
	if hasStalled || hasClockGoneBack {
		t.since = now
	}
	t.lastStep = now

	site := state.SiteOf(r)
	if site.Mode != state.SiteActive {
		return now + uint64(holdMargin.Milliseconds())
	}
	resumed := time.Unix(0, state.AgesFrom(r, site.Since))
	return max(t.since, uint64(resumed.UnixMilli()))
}
