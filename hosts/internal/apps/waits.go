package apps

import (
	"cmp"
	"slices"
	"time"
)

func (m *member) awaitedBefore(other *member) bool {
	return cmp.Or(m.awaitedSince.Compare(other.awaitedSince), cmp.Compare(m.Name, other.Name)) < 0
}

// await begins or continues the waits of a decision, and ends all others. It reports whether there are any.
func (p *progress) await(d decision, now time.Time) bool {
	changes := map[*member]bool{}
	for _, c := range p.classes {
		if awaited := slices.Contains(d.waitingFor, c); awaited != c.traits.awaited {
			for _, m := range c.byName.Values() {
				changes[m] = awaited
			}
		}
	}
	for _, m := range d.upNext {
		changes[m] = true
	}

	for m, awaited := range changes {
		if m.awaited != awaited {
			p.remove(m)
			m.awaited = awaited
			m.awaitedSince = now
			m.overdue = false
			p.add(m)
		}
	}
	return exists(d.waitingFor) || len(d.upNext) > 0
}

// markOverdue marks the members whose waits began before cutoff. Those that are online also get the time to stop a process.
func (p *progress) markOverdue(cutoff time.Time, stopGrace func() (time.Duration, error)) (err error) {
	for _, c := range filter(p.all(), func(m *member) bool { return !m.overdue }) {
		for m, ok := c.byWait.Min(); ok && m.awaitedSince.Before(cutoff); m, ok = c.byWait.Min() {
			var grace time.Duration
			if !m.offline {
				if grace, err = stopGrace(); err != nil {
					return err
				}
			}
			if cutoff.Sub(m.awaitedSince) <= grace {
				break
			}
			p.remove(m)
			m.overdue = true
			p.add(m)
		}
	}
	return nil
}
