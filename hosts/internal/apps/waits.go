package apps

import (
	"slices"
	"time"
)

// The leader times its wait for each host, so that a host that never reports fails the rollout.
// A wait changes as follows:
//
//	The member is   Event                          Result
//	not awaited     a decision waits for it        the wait begins
//	awaited         a decision waits for it        the wait continues, with its start
//	awaited         a decision does not            the wait ends, and is no longer overdue
//	awaited         its deadline and grace pass    it is overdue
//	awaited         it advances to another state   the wait ends (see member.continueWait)
//
// These functions run for every decision, so they go by classes, and skip those in which nothing changes.
// The fields of a wait select a member's class and its place there: remove the member before changing them,
// and add it again afterwards.

// await begins or continues the waits of a decision, and ends all others. It reports whether there are any.
func (p *progress) await(d decision, now time.Time) bool {
	// Find all changes before making any, because the first one invalidates d.waitingFor.
	begin, end := p.changedWaits(d)
	for m := range begin {
		p.resetWait(m, true /* awaited */, now)
	}
	for m := range end {
		p.resetWait(m, false /* awaited */, now)
	}

	return exists(d.waitingFor) || len(d.upNext) > 0
}

// changedWaits returns the members whose waits a decision begins, and those whose waits it ends.
func (p *progress) changedWaits(d decision) (begin, end memberSet) {
	begin = memberSet{}
	end = memberSet{}
	for _, c := range p.classes {
		wasAwaited := c.traits.awaited
		isAwaited := slices.Contains(d.waitingFor, c)
		switch {
		case isAwaited && !wasAwaited:
			begin.addClass(c)
		case wasAwaited && !isAwaited:
			end.addClass(c)
		}
	}

	// A member that is up next is awaited even if the rest of its class is not.
	for _, m := range d.upNext {
		if m.awaited {
			delete(end, m)
		} else {
			begin[m] = true
		}
	}
	return begin, end
}

type memberSet map[*member]bool

func (s memberSet) addClass(c *class) {
	for _, m := range c.byName.Values() {
		s[m] = true
	}
}

// resetWait begins or ends the wait for a member.
func (p *progress) resetWait(m *member, awaited bool, now time.Time) {
	p.remove(m)
	m.awaited = awaited
	m.awaitedSince = now
	m.overdue = false
	p.add(m)
}

// graceFunc returns the time that a host may need to stop a process. It reads the app's releases, so it is
// called only when the result matters.
type graceFunc func() (time.Duration, error)

// markOverdue marks the members whose waits began before cutoff. Those that are online also get stopGrace.
func (p *progress) markOverdue(cutoff time.Time, stopGrace graceFunc) error {
	notOverdue := filter(p.all(), func(m *member) bool { return !m.overdue })
	for _, c := range notOverdue {
		if err := p.markOverdueIn(c, cutoff, stopGrace); err != nil {
			return err
		}
	}
	return nil
}

// markOverdueIn is markOverdue for one class. Each member that it marks leaves the class.
func (p *progress) markOverdueIn(c *class, cutoff time.Time, stopGrace graceFunc) error {
	for {
		longest, ok := c.byWait.Min()
		if !ok {
			return nil
		}

		expired, err := longest.waitHasExpired(cutoff, stopGrace)
		if err != nil {
			return err
		}
		if !expired {
			return nil // the others have the same grace, and have waited no longer
		}

		p.remove(longest)
		longest.overdue = true
		p.add(longest)
	}
}

// waitHasExpired reports whether an awaited member has used up its time.
func (m *member) waitHasExpired(cutoff time.Time, stopGrace graceFunc) (bool, error) {
	late := cutoff.Sub(m.awaitedSince)
	if late <= 0 {
		return false, nil
	}
	if m.offline {
		return true, nil
	}

	grace, err := stopGrace()
	if err != nil {
		return false, err
	}
	return late > grace, nil
}

// awaitedBefore is the order of class.byWait. The name keeps apart the waits that began together.
func (m *member) awaitedBefore(other *member) bool {
	if !m.awaitedSince.Equal(other.awaitedSince) {
		return m.awaitedSince.Before(other.awaitedSince)
	}
	return m.Name < other.Name
}
