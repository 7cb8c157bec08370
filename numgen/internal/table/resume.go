package table

import (
	"encoding/binary"
	"strings"
	"time"

	"nekoq/internal/resume"
	"nekoq/internal/statetable"
	"nekoq/numgen/idgen"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

const (
	// sequenceScale gives a line that rises by over 1,000 numbers a second at first, and reaches 355 million
	// after ten years.
	sequenceScale = 20_000
	// blocksScale, times the size of a block, gives a line that rises by six blocks a second at first.
	blocksScale = 100
)

// resumeCounters puts the counters of all sequences and segments on their lines, or makes them wait.
func resumeCounters(tx *state.Tx, r *state.Restoration) error {
	generators, err := listAll(tx)
	if err != nil {
		return err
	}

	var waiting []string
	for i := range generators {
		g := &generators[i]
		if !g.HasCounter() {
			continue
		}
		resumed, err := resumeCounter(tx, r, g)
		if err != nil {
			return err
		}
		r.ReportCounter(resumed)
		if resumed.Waits {
			waiting = append(waiting, g.Name)
		}
		if resumed.Waits && g.underlyingKind() == idgen.Segment {
			r.Warnf("before you set the ID generator %q, %s", g.Name, StopLocalClients)
		}
	}
	if len(waiting) > 0 {
		r.Warnf("these ID generators issue nothing until you look up the highest number in use, "+
			"and continue above it with `nekoq id set NAME --next N`: %s", statetable.Abridge(waiting))
	}

	elementOf := func(key []byte) uint32 { return binary.BigEndian.Uint32(key[len(skippedPrefix):]) }
	for _, element := range statetable.Keys(tx, Meta, []byte(skippedPrefix), []byte(skippedEnd), elementOf) {
		if _, exists := tx.Get(Counters, elementKey(element)); !exists {
			tx.Delete(Meta, skippedKey(element))
		}
	}
	return nil
}

func resumeCounter(tx *state.Tx, r *state.Restoration, g *Generator) (out state.ResumedCounter, _ error) {
	c, err := getCounter(tx, g.Element)
	if err != nil {
		return out, err
	}
	known, skipped, err := originOf(tx, r, g, c)
	if err != nil {
		return out, err
	}

	past := resume.Counter{
		Created: time.Unix(0, g.Created),
		Known:   known,
		Used:    skipped.used(c),
		Limit:   MaxNumber - c.start + 1,
	}
	if g.Options.Reset != "" {
		if err := enterPresentPeriod(tx, g, &c, &past, r.Now); err != nil {
			r.Warnf("ID generator %q may repeat numbers of its current period: %s", g.Name, errs.From(err).Message)
		}
	}

	out = state.ResumedCounter{Generator: g.Name, Last: c.last(), Known: known.UTC(), Waits: g.Options.AfterRestore == AfterRestoreWait}
	if out.Waits {
		skipped.past = resume.Counter{}
		wait := Wait{Name: g.Name, Period: c.period, Last: out.Last, Known: out.Known, IsSegment: g.underlyingKind() == idgen.Segment}
		tx.Put(Meta, waitKey(g.Element), record.Encode(&wait))
	} else {
		past.Reached = c.passed()
		out.Next = jumpTarget(r, g, c, past)
		skipped.move(&c, out.Next)
		skipped.past = past
		tx.Delete(Meta, waitKey(g.Element))
	}

	skipped.exactFrom = 0
	tx.Put(Meta, skippedKey(g.Element), record.Encode(&skipped))
	c.put(tx, g.Element)
	return out, nil
}

// jumpTarget returns the next number of c on its line, and warns of what may go wrong there.
func jumpTarget(r *state.Restoration, g *Generator, c counter, past resume.Counter) uint64 {
	reached, ok := lineOf(g).Resume(past, r.Now)
	if !ok {
		r.Warnf("ID generator %q has too few numbers left to jump as far as it should, so it may repeat numbers", g.Name)
	}
	warnIfOutgrown(r, g, c.next, c.start+reached)
	return c.start + reached
}

// warnIfOutgrown names a generator whose jump takes it beyond what its users may be able to store.
func warnIfOutgrown(r *state.Restoration, g *Generator, from, to uint64) {
	advice := "check that such IDs fit where they are stored"
	if g.underlyingKind() == idgen.Sequence {
		advice += ", or go back with `nekoq id set " + g.Name + " --next N`"
	}

	for _, limit := range []struct {
		bits   int
		holder string
	}{{31, "a signed 32-bit column"}, {53, "a number in JavaScript"}} {
		if first := uint64(1) << limit.bits; from < first && to >= first {
			r.Warnf("ID generator %q has jumped beyond 2^%d, the limit of %s, and continues at %d; %s", g.Name, limit.bits, limit.holder, to, advice)
		}
	}

	template, err := g.template()
	if err != nil || strings.Contains(g.Options.Template, "{n}") {
		return // it has no template, or no width
	}
	format := func(n uint64) []byte { return template.Append(nil, idgen.Number{Lo: n}, r.Now) }
	if width := len(format(0)); len(format(from)) == width && len(format(to)) > width {
		r.Warnf("ID generator %q has jumped beyond the width in its template %s, and continues at about %s; %s",
			g.Name, g.Options.Template, format(to), advice)
	}
}

func lineOf(g *Generator) resume.Line {
	if g.underlyingKind() == idgen.Segment { // each node and client leases a block at a time
		return resume.Root(max(blocksScale*uint64(g.Options.MinStep), sequenceScale))
	}
	return resume.Root(sequenceScale)
}

// enterPresentPeriod moves a counter that resets into the period of now, in which the lost state may have issued
// numbers although the backup is older. Each period has a line of its own.
func enterPresentPeriod(tx *state.Tx, g *Generator, c *counter, past *resume.Counter, now time.Time) error {
	template, err := g.template()
	if err != nil {
		return err
	}

	if present := template.Period(now); present > c.period {
		c.leavePeriod(tx, g.Element)
		*c = c.inPeriod(tx, g.Element, present)
		past.Known = now // the use in the earlier period stands in for the use in this one
	}

	if start := template.PeriodStart(c.period); start.After(past.Created) {
		past.Created = start
	}
	return nil
}

// originOf finds the newest state from which a generator has its counter c. It returns the time of that state, and
// what the counter had skipped by then.
func originOf(tx *state.Tx, r *state.Restoration, g *Generator, c counter) (known time.Time, _ skippedNumbers, _ error) {
	var origin state.Reader = tx
	element := g.Element
	known = knownUntil(tx, element, c.period, r.Taken)

	for _, later := range r.LaterStates() {
		namesake, _, err := Get(later, g.Name)
		if err != nil {
			return known, skippedNumbers{}, err
		}
		if theirs, err := getCounter(later, namesake.Element); err != nil || theirs.period != c.period || theirs.next != c.next {
			continue
		}

		origin, element = later, namesake.Element
		if at := knownUntil(later, element, c.period, time.Unix(0, later.Time())); at.After(known) {
			known = at
		}
	}

	skipped, err := readSkipped(origin, element)
	return known, skipped, err
}

// knownUntil returns the time up to which a state knows the numbers of a counter. That is the state's own time, unless
// the counter still waits from an earlier restore, and so has learned nothing since that backup.
func knownUntil(r state.Reader, element uint32, period uint64, stateTime time.Time) time.Time {
	if w, waits, _ := waitIn(r, element, period); waits { // the restore replaces a corrupt row
		return w.Known
	}
	return stateTime
}
