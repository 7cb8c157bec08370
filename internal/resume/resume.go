// Package resume decides where a counter continues after a restore.
//
// Restores know nothing of each other, and any of them may start from any backup. All that they share is the
// clock and the time at which a counter was created. Each counter therefore has a line, which rises with its age,
// and a restore puts the counter exactly on that line. A later restore then resumes above all that the original
// and the earlier copies have issued, provided that none of them has overtaken the line.
//
// A rule of the form "the value in the backup, plus a margin" cannot do that, since it differs between backups.
package resume

import (
	"math"
	"time"
)

// Max is the highest value that a restore gives a counter. It leaves as many again that JSON represents exactly.
const Max = 1 << 52

const (
	// headStart is added to every age, so that a line is above zero, and not vertical, at its start.
	headStart = time.Minute
	// grace is how long a line may take to catch up with a burst before the counter is moved to a steeper one.
	grace = time.Minute
	// A busy counter gets a line that is steeper by a power of steepness, and at least headroom times its use.
	// The coarse steps let different backups agree on the line.
	steepness, headroom = 4, 4

	// epoch, in Unix milliseconds, stands in for the creation of all clusters.
	epoch = 1_790_000_000_000
	// serialScale gives a line that rises by a few numbers a second, and stays within 31 bits for 58 years.
	serialScale = 50_000
)

// A Line gives a number for each age of a counter. Released lines must never be lowered.
type Line struct {
	scale float64
	root  bool
}

// Linear returns a line that rises by perSecond, which must be positive.
func Linear(perSecond uint64) Line { return Line{scale: float64(perSecond)} }

// Root returns the line scale × √seconds, for a positive scale. It is steep while a counter is young, and stays
// small: it rises by about scale/16 a second at first, and reaches 18,000 × scale after ten years.
func Root(scale uint64) Line { return Line{scale: float64(scale), root: true} }

// Counter is what a backup knows about a counter. Its numbers count from the counter's start.
type Counter struct {
	// Created must be the same in all backups of the counter. Known is the time of this backup.
	Created, Known time.Time
	// Reached is the highest number that has been issued or skipped.
	Reached uint64
	// Used is how many numbers have been issued. It must not include what earlier restores have skipped,
	// or each restore would multiply the counter. If it is zero, only Reached can choose a steeper line.
	Used uint64
	// Limit is the highest number that the counter may be given. Zero means Max.
	Limit uint64
}

// Resume returns the number that c has reached after a restore at the time now. It is never below c.Reached.
//
// A counter skips at most half of its remaining numbers. If the line is beyond that, ok is false, because
// another restore may issue the same numbers.
func (l Line) Resume(c Counter, now time.Time) (reached uint64, ok bool) {
	caughtUp := c.Known.Add(grace)
	if now.Before(c.Known) { // no time is known to have passed, so only a steeper line gives a margin
		now, caughtUp = c.Known, c.Known
	}
	usedByNow := float64(c.Used) * c.age(now) / c.age(c.Known)

	for l.at(c.age(caughtUp)) <= float64(c.Reached) || l.at(c.age(now)) < headroom*usedByNow {
		l.scale *= steepness
	}

	limit := uint64(Max)
	if c.Limit > 0 {
		limit = min(c.Limit, Max)
	}
	halfway := c.Reached + (limit-min(c.Reached, limit))/2
	if l.at(c.age(now)) > float64(halfway) {
		return halfway, false
	}
	return approach(c.Reached, uint64(l.at(c.age(c.Known))), uint64(l.at(c.age(now)))), true
}

// approach returns lineNow for a counter that had reached at most lineThen. One that was ahead rises half as fast
// until the line meets it. Choosing another line for it would put an early restore above a later one.
func approach(reached, lineThen, lineNow uint64) uint64 {
	return max(lineNow, reached+(lineNow-lineThen)/2)
}

// Serial is Resume for a 32-bit counter that is as old as its cluster, or whose age is not recorded.
func Serial(reached uint64, known, now time.Time) (_ uint64, ok bool) {
	c := Counter{Created: time.UnixMilli(epoch), Known: known, Reached: reached, Limit: math.MaxUint32}
	return Root(serialScale).Resume(c, now)
}

// age returns the counter's age at t in seconds, including the head start.
func (c Counter) age(t time.Time) float64 {
	return max(t.Sub(c.Created), 0).Seconds() + headStart.Seconds()
}

func (l Line) at(age float64) float64 {
	if l.root {
		age = math.Sqrt(age)
	}
	return math.Floor(l.scale * age)
}
