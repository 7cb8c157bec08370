package registry

// A registration that repeats a lost one keeps its place in the order of registrations, so that it loses against
// any later one.

const (
	// counterMask selects the bits of a clock that order registrations within a millisecond.
	counterMask = 1<<clockBits - 1
	// standInBit marks the clock of a stand-in: an earlier registration that was restored over the tombstone of a later
	// one. It needs a higher clock than the tombstone, but must yield if the later client returns. A counter that
	// reaches this bit by itself only blurs the order of restores within its millisecond.
	standInBit = 1 << (clockBits - 1)
)

// rank returns the place of a clock in the order of registrations. A stand-in precedes the millisecond of its clock.
func rank(clock uint64) uint64 {
	if clock&standInBit == 0 {
		return clock
	}
	return max(clock&^counterMask, 1) - 1
}

// restoredClock returns the clock for a registration that repeats the one with the clock lost, and replaces an entry
// with the clock stored. That is 0 if there is no entry.
func restoredClock(lost, stored uint64) uint64 {
	switch {
	case stored <= lost:
		return lost + 1
	case rank(stored) > rank(lost):
		return (stored + 1) | standInBit
	}
	return (stored | counterMask) + 1 // the next millisecond, which displaces a stand-in for good
}

// clockFor returns the clock of a registration that replaces the entry stored, which may be nil.
func (r *Registry) clockFor(x *Registration, stored *entry) uint64 {
	next := r.nextClock()
	switch {
	case x.Restores == 0 || x.ForceNewVersion:
		return next
	case stored == nil:
		return min(next, restoredClock(x.Restores, 0))
	}
	return min(next, restoredClock(x.Restores, stored.clock))
}
