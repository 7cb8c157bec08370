// Package clustertime provides the clock of a cluster's node. It shows the machine's time while that agrees
// with the majority of the voters, and otherwise the majority's. Clocks are compared by their offsets from a
// steady time, so a measurement does not age, and a step of the machine's clock shows in the very next reading.
package clustertime

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/clock"
)

const (
	// Far is the offset, beyond the error of its measurement, above which a clock is wrong.
	Far   = 3 * time.Second
	near  = Far / 2                // within this, a wrong clock is right again; the gap to Far prevents flapping
	drift = 250 * time.Millisecond // how far a corrected clock may be from the one that it follows
)

// Offset is how far a clock is ahead of the steady time, give or take Error.
type Offset struct{ By, Error time.Duration }

// Within reports whether the two clocks may be at most d apart.
func (o Offset) Within(d time.Duration, of Offset) bool {
	return (o.By - of.By).Abs() <= d+max(o.Error, of.Error)
}

// Steady is a clock.Clock that never steps, for measuring intervals.
type Steady struct {
	clock.Clock // the machine's, which also runs the timers
	start       time.Time
	elapsed     func(now time.Time) time.Duration // the monotonic time since start
}

// Now implements clock.Clock.
func (s *Steady) Now() time.Time { return s.start.Add(s.elapsed(s.Clock.Now())) }

// Measure returns the offset of a clock that showed t during the round trip that has just ended.
func (s *Steady) Measure(t time.Time, roundTrip time.Duration) Offset {
	return Offset{t.Round(0).Sub(s.Now()) + roundTrip/2, roundTrip / 2}
}

// Clock is a clock.Clock that follows the cluster's time.
type Clock struct {
	*Steady
	Known chan struct{} // closed once Agree has determined the cluster's time

	setting      atomic.Pointer[setting]
	pendingSince time.Time // when Agree began to wait for the confirmation of a change
}

type setting struct {
	origin    time.Time // the time is origin + elapsed
	corrected bool
}

// New returns a Clock that starts at the machine's time. A fake machine has no monotonic readings, and needs an Elapsed method.
func New(machine clock.Clock) *Clock {
	c := &Clock{Steady: &Steady{Clock: machine, start: machine.Now()}, Known: make(chan struct{})}
	c.elapsed = func(now time.Time) time.Duration { return now.Sub(c.start) }
	if fake, ok := machine.(interface{ Elapsed() time.Duration }); ok {
		before := fake.Elapsed()
		c.elapsed = func(time.Time) time.Duration { return fake.Elapsed() - before }
	}
	c.setting.Store(&setting{origin: c.start})
	return c
}

// Machine returns the machine's clock of a Clock, or any other clock itself.
func Machine(c clock.Clock) clock.Clock {
	if c, ok := c.(*Clock); ok {
		return c.Clock
	}
	return c
}

// IsCorrected reports whether c is a Clock whose machine disagrees with the cluster.
func IsCorrected(c clock.Clock) bool {
	cluster, ok := c.(*Clock)
	return ok && cluster.setting.Load().corrected
}

// Now returns the cluster's time. It ignores a step of the machine's clock until Agree accepts it.
func (c *Clock) Now() time.Time {
	now := c.Clock.Now()
	s := c.setting.Load()

	expected := s.origin.Add(c.elapsed(now))
	hasStepped := now.Round(0).Sub(expected).Abs() > near
	if s.corrected || hasStepped {
		return expected
	}
	return now
}

// Agree sets the clock, and reports whether the machine's is wrong. voters are the clocks of the voters' machines,
// inUse the cluster's time on the nodes that know it, and replicated the time of the latest command. Measurements
// differ in age, so a step, or a first choice without a majority, must hold for confirm. Calls must not overlap.
func (c *Clock) Agree(voters, inUse []Offset, quorum int, replicated time.Time, confirm time.Duration) (wrong bool) {
	floor := c.Measure(replicated, 0).By - Far
	target, isSure := majority(voters, quorum)
	switch {
	case isSure:
	case len(inUse) > 0:
		target = continuing(inUse, floor)
		isSure = true
	case len(voters) >= quorum:
		target = continuing(voters, floor)
	default:
		return false // too few clocks to choose from
	}

	wasKnown := wake.IsClosed(c.Known)
	isStep := wasKnown && quorum > 1 && !target.Within(Far, c.offset())
	needsConfirmation := isStep || !isSure
	if needsConfirmation && c.pendingFor() < confirm {
		return false
	}
	c.pendingSince = time.Time{}

	wrong = c.follow(target)
	if !wasKnown {
		close(c.Known)
	}
	return wrong
}

// offset returns how far the clock is set ahead of the steady time.
func (c *Clock) offset() Offset {
	return Offset{By: c.setting.Load().origin.Round(0).Sub(c.start)}
}

// pendingFor returns how long a change has waited for its confirmation. The first call starts that wait.
func (c *Clock) pendingFor() time.Duration {
	now := c.Steady.Now()
	if c.pendingSince.IsZero() {
		c.pendingSince = now
	}
	return now.Sub(c.pendingSince)
}

// follow sets the clock to the machine's if that agrees with target, and otherwise to target.
func (c *Clock) follow(target Offset) (corrected bool) {
	s := *c.setting.Load()
	tolerance := Far
	if s.corrected {
		tolerance = near
	}

	now := c.Clock.Now()
	s.corrected = !c.Measure(now, 0).Within(tolerance, target)
	if !s.corrected {
		s.origin = now.Add(-c.elapsed(now))
	} else if !c.offset().Within(drift, target) {
		s.origin = c.start.Round(0).Add(target.By) // Add would shift a monotonic reading too
	}

	c.setting.Store(&s)
	return s.corrected
}

func byOffset(a, b Offset) int { return cmp.Compare(a.By, b.By) }

// majority returns the median of the clocks, which every majority includes, and whether a quorum agrees with it.
func majority(clocks []Offset, quorum int) (median Offset, agreed bool) {
	if len(clocks) < quorum {
		return median, false
	}
	sorted := slices.SortedFunc(slices.Values(clocks), byOffset)
	median = sorted[len(sorted)/2]

	agreeing := 0
	for _, offset := range clocks {
		if offset.Within(Far, median) {
			agreeing++
		}
	}
	return median, agreeing >= quorum
}

// continuing returns the earliest of the clocks that is not before floor, or else the latest.
func continuing(clocks []Offset, floor time.Duration) Offset {
	slices.SortFunc(clocks, byOffset)
	i, _ := slices.BinarySearchFunc(clocks, Offset{By: floor}, byOffset)
	return clocks[min(i, len(clocks)-1)]
}
