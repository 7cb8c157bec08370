package table

import (
	"cmp"
	"fmt"

	"nekoq/internal/statetable"
	"nekoq/numgen/idgen"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Set makes Next the next number of a counter, and ends its Wait. Period and PeriodStart are as in Allocation.
type Set struct {
	Name                string
	Element             uint32 // of the generator for which Period was computed
	Next                uint64
	AllowLower          bool
	Period, PeriodStart uint64
}

// Fields defines the binary encoding.
func (p *Set) Fields(c *record.Codec) {
	c.String(&p.Name)
	record.Uint(c, &p.Element)
	c.Uint(&p.Next)
	c.Bool(&p.AllowLower)
	c.Uint(&p.Period)
	c.Uint(&p.PeriodStart)
}

// SetResult has the number that was next before a Set.
type SetResult struct{ Previous uint64 }

// Fields defines the binary encoding.
func (r *SetResult) Fields(c *record.Codec) { c.Uint(&r.Previous) }

func applySet(tx *state.Tx, p Set) ([]byte, error) {
	g, err := GetExisting(tx, p.Name)
	if err != nil {
		return nil, err
	}
	if !g.HasCounter() {
		return nil, errNoCounter(&g, "name")
	}
	stored, err := getCounter(tx, p.Element)
	if err != nil {
		return nil, err
	}
	skipped, err := readSkipped(tx, p.Element)
	if err != nil {
		return nil, err
	}

	c := stored
	if p.Period > c.period {
		if err := checkPeriodStart(tx, p.PeriodStart); err != nil {
			return nil, err
		}
		c = c.inPeriod(tx, p.Element, p.Period)
	}
	previous := c.next
	if err := checkDirection(&g, &p, previous); err != nil {
		return nil, err
	}

	// All checks have passed; write the changes.
	if c.period != stored.period {
		stored.leavePeriod(tx, p.Element)
	}
	skipped.move(&c, p.Next)
	skipped.exactFrom = cmp.Or(skipped.exactFrom, c.period)
	if g.underlyingKind() == idgen.Segment {
		skipped.floor = p.Next
	}
	tx.Put(Meta, skippedKey(p.Element), record.Encode(&skipped))
	c.put(tx, p.Element)
	tx.Delete(Meta, waitKey(p.Element))

	// Returned blocks would be leased again before the new number. The floor keeps out those that are returned later.
	statetable.DeleteRange(tx, FreeBlocks, elementKey(p.Element), elementKey(p.Element+1))
	statetable.DeleteRange(tx, SegmentHolders, elementKey(p.Element), elementKey(p.Element+1))

	tx.Emit(watch.TopicNumgen, []byte(g.Name), Event{Generator: g, Floor: skipped.floor})
	tx.Note(state.Note{Kind: "id", Name: []byte(g.Name), Action: state.Changed, Detail: fmt.Sprintf("next number %d, was %d", p.Next, previous)})
	return record.Encode(&SetResult{Previous: previous}), nil
}

// checkDirection rejects a number below previous, unless the request allows that for a sequence.
func checkDirection(g *Generator, p *Set, previous uint64) error {
	switch {
	case p.Next >= previous:
		return nil
	case g.underlyingKind() == idgen.Segment:
		return errs.Invalid("next", p.Next, itoa(previous)+" or more: a segment cannot go back, because nodes and clients may have issued all lower numbers")
	case p.AllowLower:
		return nil
	}
	return errs.New(errs.FailedPrecond, "the next number of generator %s is %d, so going back to %d can issue numbers a second time",
		g.Name, previous, p.Next).
		With(errs.Detail{Field: "allow_lower", Limit: itoa(previous), Help: "confirm it with allow_lower, or with --yes in the CLI"})
}

func errNoCounter(g *Generator, field string) error {
	return errs.New(errs.InvalidArgument, "generator %s has no counter, because its numbers are of kind %s", g.Name, g.underlyingKind()).
		With(errs.Detail{Field: field, Limit: "a sequence or a segment, also in a format"})
}
