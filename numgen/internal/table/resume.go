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

// skippedNumbers is a row of Meta. It tells the numbers that restores have skipped from those that were issued.
// No applier but the restore reads it.
type skippedNumbers struct {
	period uint64 // as in counter
	count  uint64
	// past is what the last restore knew, and so what another restore of the same backup will know.
	past resume.Counter
}

// Fields defines the binary encoding.
func (s *skippedNumbers) Fields(c *record.Codec) {
	c.Uint(&s.period)
	c.Uint(&s.count)
	c.Time(&s.past.Created)
	c.Time(&s.past.Known)
	c.Uint(&s.past.Reached)
	c.Uint(&s.past.Used)
	c.Uint(&s.past.Limit)
}

const skippedPrefix, skippedEnd = "skipped/", "skipped0"

func skippedKey(element uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte(skippedPrefix), element)
}

// resumeCounters puts the counters of all sequences and segments on their lines.
func resumeCounters(tx *state.Tx, r *state.Restoration) error {
	generators, err := listAll(tx)
	if err != nil {
		return err
	}
	for i := range generators {
		if err := resumeCounter(tx, r, &generators[i]); err != nil {
			return err
		}
	}

	elementOf := func(key []byte) uint32 { return binary.BigEndian.Uint32(key[len(skippedPrefix):]) }
	for _, element := range statetable.Keys(tx, Meta, []byte(skippedPrefix), []byte(skippedEnd), elementOf) {
		if _, exists := tx.Get(Counters, elementKey(element)); !exists {
			tx.Delete(Meta, skippedKey(element))
		}
	}
	return nil
}

func resumeCounter(tx *state.Tx, r *state.Restoration, g *Generator) error {
	c, err := getCounter(tx, g.Element)
	if errs.Has(err, errs.NotFound) {
		return nil // the generator is based on time
	} else if err != nil {
		return err
	}
	known, skipped, err := originOf(tx, r, g, c)
	if err != nil {
		return err
	}

	past := resume.Counter{
		Created: time.Unix(0, g.Created),
		Known:   known,
		Used:    c.next - c.start - skipped.of(c),
		Limit:   MaxNumber - c.start + 1,
	}
	if g.Options.Reset != "" {
		if err := enterPresentPeriod(tx, g, &c, &past, r.Now); err != nil {
			r.Warnf("ID generator %q may repeat numbers of its current period: %s", g.Name, errs.From(err).Message)
		}
	}
	past.Reached = c.next - c.start

	reached, ok := lineOf(g).Resume(past, r.Now)
	if !ok {
		r.Warnf("ID generator %q has too few numbers left to jump as far as it should, so it may repeat numbers", g.Name)
	}
	skipped = skippedNumbers{period: c.period, count: skipped.of(c) + reached - past.Reached, past: past}
	tx.Put(Meta, skippedKey(g.Element), record.Encode(&skipped))
	warnIfWider(r, g, c.next, c.start+reached)
	c.next = c.start + reached
	c.put(tx, g.Element)
	return nil
}

// warnIfWider names a generator whose number outgrows the width in its template by a jump.
func warnIfWider(r *state.Restoration, g *Generator, from, to uint64) {
	template, err := idgen.ParseTemplate(g.Options.Template, g.Options.TimeZone, idgen.Reset(g.Options.Reset))
	if err != nil || strings.Contains(g.Options.Template, "{n}") {
		return // it has no template, or no width
	}

	format := func(n uint64) []byte { return template.Append(nil, idgen.Number{Lo: n}, r.Now) }
	if width := len(format(0)); len(format(from)) == width && len(format(to)) > width {
		r.Warnf("ID generator %q has jumped beyond the width in its template %s, and continues at about %s; check that such IDs fit where they are stored",
			g.Name, g.Options.Template, format(to))
	}
}

// of returns how many of the numbers that c has passed in its period were skipped.
func (s *skippedNumbers) of(c counter) uint64 {
	if s.period != c.period {
		return 0
	}
	return min(s.count, c.next-c.start)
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
	// Nodes can disagree about a time zone, but a restore runs on only one.
	template, err := idgen.ParseTemplate(g.Options.Template, g.Options.TimeZone, idgen.Reset(g.Options.Reset))
	if err != nil {
		return err
	}

	if present := template.Period(now); present > c.period {
		c.leavePeriod(tx, g.Element)
		c.period = present
		c.next = c.start
		if next, wasUsed := tx.Get(Periods, freeKey(g.Element, present)); wasUsed {
			c.next = binary.BigEndian.Uint64(next)
		}
		past.Known = now // the use in the earlier period stands in for the use in this one
	}

	if start := template.PeriodStart(c.period); start.After(past.Created) {
		past.Created = start
	}
	return nil
}

// originOf finds the newest state from which a generator has its counter c. It returns the time of that state, and
// what restores had skipped by then.
func originOf(tx *state.Tx, r *state.Restoration, g *Generator, c counter) (known time.Time, _ skippedNumbers, _ error) {
	var origin state.Reader = tx
	element := g.Element
	known = r.Taken

	for _, later := range r.LaterStates() {
		namesake, _, err := Get(later, g.Name)
		if err != nil {
			return known, skippedNumbers{}, err
		}
		if theirs, err := getCounter(later, namesake.Element); err != nil || theirs.period != c.period || theirs.next != c.next {
			continue
		}

		origin, element = later, namesake.Element
		if at := time.Unix(0, later.Time()); at.After(known) {
			known = at
		}
	}

	skipped, _, err := statetable.Read[skippedNumbers](origin, Meta, skippedKey(element))
	return known, skipped, err
}
