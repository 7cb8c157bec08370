package queuetable

import (
	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/lease/leasetable"
	"nekoq/services/state"
)

// A hold's deadline uses two clocks. The lease clock never ends a hold early, but it advances in steps
// and so is about a second late. The wall clock is precise, but it may jump, and it keeps running while
// there is no leader to accept acknowledgements. A hold therefore ends at its wall-clock deadline if its
// lease-clock deadline is near too, and otherwise by the lease clock. An expired hold stays expired
// regardless of when the index was built, because every node rebuilds it when the wall clock goes back.

// All values are in milliseconds.
const (
	// wallWindow is how long before its lease-clock deadline the wall clock may end a hold.
	wallWindow = leasetable.Slack + leasetable.MaxStep
	// ResponseGrace is added to each hold, because the consumer's time only starts when the response arrives.
	ResponseGrace = 20
	// recheckAfter is how long a node waits before it checks an apparently expired hold again, in case
	// its own clock is ahead.
	recheckAfter = 20
	// LeasedTimeLeft stands in for the time left of a leased hold, whose end is not known. Timers that wait
	// for the end of a hold check again after this time.
	LeasedTimeLeft = 60_000
)

// instant is a reading of both clocks, in milliseconds.
type instant struct{ lease, wall uint64 }

func instantOf(r state.Reader) instant {
	_, lease := leasetable.Clock(r)
	return instant{lease: lease, wall: stored.WallOf(r)}
}

// atLeast returns i with the wall clock advanced to at least wall. Readers need this because a view's
// clock stops at the time of the last command.
func (i instant) atLeast(wall uint64) instant { return instant{i.lease, max(i.wall, wall)} }

// remaining returns the time from now to a deadline, 0 if that has passed.
func remaining(deadline, now uint64) uint64 { return deadline - min(deadline, now) }

// endAfter sets the deadline of a hold or a retry delay to duration milliseconds after now.
func (h *Hold) endAfter(tx *state.Tx, now instant, duration uint64) {
	h.LeaseDeadline = now.lease + leasetable.Slack + duration
	if tx.AtLeastVersion(clusterversion.PreciseDeadlines) {
		h.WallDeadline = now.wall + duration + ResponseGrace
	}
}

// timeLeft returns the milliseconds until the hold expires, or 0 if it has expired.
func (h *Hold) timeLeft(now instant) uint64 {
	if h.Lease != 0 {
		return LeasedTimeLeft
	}
	return timer{leaseDeadline: h.LeaseDeadline, wallDeadline: h.WallDeadline}.timeLeft(now)
}

// guaranteedTimeLeft is timeLeft without the safety margins: the time on which a consumer can rely.
func (h *Hold) guaranteedTimeLeft(now instant) uint64 {
	if h.WallDeadline == 0 {
		return remaining(h.LeaseDeadline, now.lease+leasetable.Slack)
	}
	return remaining(h.timeLeft(now), ResponseGrace)
}

func (t timer) timeLeft(now instant) uint64 {
	byLease := remaining(t.leaseDeadline, now.lease)
	if t.wallDeadline == 0 {
		return byLease
	}
	return min(byLease, max(remaining(t.wallDeadline, now.wall), remaining(byLease, wallWindow)))
}

// nextExpiredByWall returns the first timer at or after from, in the same group, that has expired by the wall clock.
func (w *workIndex) nextExpiredByWall(from timer, now instant) (ended timer, ok bool) {
	w.wallTimers.Ascend(from, func(t timer) bool {
		if t.group != from.group || t.wallDeadline > now.wall {
			return false
		}
		ended = t
		ok = t.timeLeft(now) == 0
		return !ok
	})
	return ended, ok
}

// untilFirstEnd returns the time until the first hold of a group ends.
func (w *workIndex) untilFirstEnd(group uint64, now instant) (left uint64, held bool) {
	first, held := w.firstTimer(group)
	if !held {
		return 0, false
	}

	left = first.timeLeft(now)
	w.wallTimers.Ascend(timer{location: location{group: group}}, func(t timer) bool {
		if t.group != group || left == 0 || t.wallDeadline >= now.wall+left {
			return false
		}
		left = min(left, t.timeLeft(now))
		return true
	})
	return left, true
}
