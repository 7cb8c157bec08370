package table

import (
	"cmp"
	"math"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/numgen/idgen"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Generator is a row of Generators.
type Generator struct {
	Name, Kind, Description          string
	Element                          uint32 // the generator's unique number; never reused
	Options                          Options
	CreatedRevision, UpdatedRevision uint64 // store revisions
	Created                          int64  // Unix nanoseconds
	Creator                          string // the user whose share it counts for; "" if not recorded
}

// Fields defines the binary encoding.
func (g *Generator) Fields(c *record.Codec) {
	c.String(&g.Name)
	c.String(&g.Kind)
	c.String(&g.Description)
	record.Uint(c, &g.Element)
	g.Options.Fields(c)
	c.Uint(&g.CreatedRevision)
	c.Uint(&g.UpdatedRevision)
	c.Int(&g.Created)
	if c.More(g.Creator != "") {
		c.String(&g.Creator)
	}
}

// underlyingKind returns the kind that supplies the generator's numbers.
func (g *Generator) underlyingKind() idgen.Kind { return idgen.Behind(g.Kind, g.Options.Of) }

// HasCounter reports whether the generator's numbers are those of a sequence or a segment.
func (g *Generator) HasCounter() bool {
	return g.underlyingKind() == idgen.Segment || g.underlyingKind() == idgen.Sequence
}

// template parses the template of a format generator. Nodes can disagree about a time zone, so the only applier
// that may call it is the restore, which runs on one node.
func (g *Generator) template() (*idgen.Template, error) {
	return idgen.ParseTemplate(g.Options.Template, g.Options.TimeZone, idgen.Reset(g.Options.Reset))
}

// Options holds a generator's options, with defaults filled in. They are documented in numgen/api.
type Options struct {
	Epoch            string
	TimeBits         int
	WorkerBits       int
	SequenceBits     int
	Start            int64
	MinStep, MaxStep int64
	Template         string
	TimeZone         string
	Reset            string
	Of               string
	AfterRestore     string
}

// Fields defines the binary encoding.
func (o *Options) Fields(c *record.Codec) {
	c.String(&o.Epoch)
	record.Int(c, &o.TimeBits)
	record.Int(c, &o.WorkerBits)
	record.Int(c, &o.SequenceBits)
	c.Int(&o.Start)
	c.Int(&o.MinStep)
	c.Int(&o.MaxStep)
	c.String(&o.Template)
	c.String(&o.TimeZone)
	c.String(&o.Reset)
	c.String(&o.Of)
	record.Tagged(c, 50, clusterversion.SetCounters, &o.AfterRestore, (*record.Codec).String)
}

// Create creates a generator. The service has already validated the options and filled in defaults.
type Create struct {
	Name, Kind, Description string
	Options                 Options

	// MaxGenerators applies only with a Creator. Concurrent requests could otherwise exceed it together.
	Creator       string
	MaxGenerators int64
}

// Fields defines the binary encoding.
func (p *Create) Fields(c *record.Codec) {
	c.String(&p.Name)
	c.String(&p.Kind)
	c.String(&p.Description)
	p.Options.Fields(c)
	if c.Since(clusterversion.LimitShares, p.Creator != "") {
		c.String(&p.Creator)
		c.Int(&p.MaxGenerators)
	}
}

// Update changes the settings of a generator that cannot cause duplicate IDs. Nil fields are left unchanged.
type Update struct {
	Name             string
	Description      *string
	MinStep, MaxStep *int64
	AfterRestore     string // "" leaves it unchanged
}

// Fields defines the binary encoding.
func (p *Update) Fields(c *record.Codec) {
	c.String(&p.Name)
	record.Optional(c, &p.Description, (*record.Codec).String)
	record.Optional(c, &p.MinStep, (*record.Codec).Int)
	record.Optional(c, &p.MaxStep, (*record.Codec).Int)
	record.Tagged(c, 51, clusterversion.SetCounters, &p.AfterRestore, (*record.Codec).String)
}

// Delete removes a generator.
type Delete struct{ Name string }

// Fields defines the binary encoding.
func (p *Delete) Fields(c *record.Codec) { c.String(&p.Name) }

var elementsKey = []byte("elements")

// elementCounts is the row of Meta that assigns element numbers and counts generators.
type elementCounts struct {
	last  uint64 // last element assigned
	count uint64 // number of existing generators
}

// Fields defines the binary encoding.
func (e *elementCounts) Fields(c *record.Codec) {
	c.Uint(&e.last)
	c.Uint(&e.count)
}

func readElementCounts(r state.Reader) (elementCounts, error) {
	counts, _, err := statetable.Read[elementCounts](r, Meta, elementsKey)
	return counts, err
}

// Count returns the number of generators.
func Count(r state.Reader) (uint64, error) {
	e, err := readElementCounts(r)
	return e.count, err
}

// Get reads a generator.
func Get(r state.Reader, name string) (g Generator, ok bool, err error) {
	return statetable.Read[Generator](r, Generators, []byte(name))
}

// GetExisting is like Get, but a missing generator is an error.
func GetExisting(r state.Reader, name string) (Generator, error) {
	g, ok, err := Get(r, name)
	if err == nil && !ok {
		err = errs.New(errs.NotFound, "generator %q not found", name).
			With(errs.Detail{Field: "name", Value: name, Help: "create it with POST /v1/numgen/generators"})
	}
	return g, err
}

// List calls fn for the generators whose names start with prefix and are greater than after, in name
// order, until fn returns false.
func List(r state.Reader, prefix, after string, fn func(Generator) bool) error {
	start := []byte(prefix)
	if after != "" && after >= prefix {
		start = append([]byte(after), 0)
	}

	end := []byte(prefix + "\xff") // names are UTF-8, which lacks this byte
	return statetable.Scan(r, Generators, start, end, func(_ []byte, g Generator) bool { return fn(g) })
}

func applyCreate(tx *state.Tx, p Create) ([]byte, error) {
	// Creating an identical generator again is a no-op.
	old, ok, err := Get(tx, p.Name)
	if err != nil {
		return nil, err
	}
	if ok {
		if d := firstDifference(&old, &p); d != nil {
			return nil, errs.New(errs.AlreadyExists, "generator %s already exists with %s %s, not %s", p.Name, d.Field, d.Limit, d.Value).With(*d)
		}
		return record.Encode(&old), nil
	}

	if p.Creator != "" {
		if err := CheckGeneratorLimit(tx, p.Creator, p.MaxGenerators); err != nil {
			return nil, err
		}
	}
	e, err := readElementCounts(tx)
	if err != nil {
		return nil, err
	}
	if e.last >= math.MaxUint32 {
		return nil, errs.New(errs.Exhausted, "all %d element numbers are used up", uint64(math.MaxUint32))
	}

	g := Generator{
		Name: p.Name, Kind: p.Kind, Description: p.Description, Element: uint32(e.last + 1), Options: p.Options,
		CreatedRevision: tx.Next(), UpdatedRevision: tx.Next(), Created: tx.Time(), Creator: p.Creator,
	}
	tx.Put(Meta, elementsKey, record.Encode(&elementCounts{last: e.last + 1, count: e.count + 1}))
	countCreated(tx, g.Creator, 1)
	if g.HasCounter() {
		start := uint64(max(g.Options.Start, 1))
		counter{start: start, next: start}.put(tx, g.Element)
	}
	if g.Options.Reset != "" && tx.AtLeastVersion(clusterversion.SetCounters) {
		const everyPeriod = 1 // no restore has lost numbers of a new generator
		tx.Put(Meta, skippedKey(g.Element), record.Encode(&skippedNumbers{exactFrom: everyPeriod}))
	}
	return writeGenerator(tx, &g), nil
}

// writeGenerator stores g, emits its event and returns the encoded row.
func writeGenerator(tx *state.Tx, g *Generator) []byte {
	row := record.Encode(g)
	tx.Put(Generators, []byte(g.Name), row)
	emit(tx, *g, false /* deleted */)
	return row
}

// firstDifference describes the first field in which p differs from the existing generator, or returns
// nil if they match.
func firstDifference(old *Generator, p *Create) *errs.Detail {
	a := old.Options
	b := p.Options

	for _, f := range []struct{ name, have, want string }{
		{"kind", old.Kind, p.Kind},
		{"options.of", a.Of, b.Of},
		{"options.epoch", a.Epoch, b.Epoch},
		{"options.time_bits", itoa(a.TimeBits), itoa(b.TimeBits)},
		{"options.worker_bits", itoa(a.WorkerBits), itoa(b.WorkerBits)},
		{"options.sequence_bits", itoa(a.SequenceBits), itoa(b.SequenceBits)},
		{"options.start", itoa(a.Start), itoa(b.Start)},
		{"options.min_step", itoa(a.MinStep), itoa(b.MinStep)},
		{"options.max_step", itoa(a.MaxStep), itoa(b.MaxStep)},
		{"options.template", a.Template, b.Template},
		{"options.time_zone", a.TimeZone, b.TimeZone},
		{"options.reset", a.Reset, b.Reset},
		{"description", old.Description, p.Description},
	} {
		if f.have != f.want {
			return &errs.Detail{
				Field: f.name,
				Value: cmp.Or(f.want, `""`),
				Limit: cmp.Or(f.have, `""`),
				Help:  "create it with the same options, use another name, or delete it first",
			}
		}
	}

	// A program that creates its generator at each start need not know what the operator has chosen since.
	if have := cmp.Or(a.AfterRestore, AfterRestoreJump); b.AfterRestore != "" && b.AfterRestore != have {
		return &errs.Detail{
			Field: "options.after_restore",
			Value: b.AfterRestore,
			Limit: have,
			Help:  "change it with `nekoq id update " + p.Name + " --after-restore " + b.AfterRestore + "`",
		}
	}
	return nil
}

func applyUpdate(tx *state.Tx, p Update) ([]byte, error) {
	old, err := GetExisting(tx, p.Name)
	if err != nil {
		return nil, err
	}

	g := old
	if p.Description != nil {
		g.Description = *p.Description
	}
	if p.MinStep != nil || p.MaxStep != nil {
		if err := g.setSteps(&p); err != nil {
			return nil, err
		}
	}
	if p.AfterRestore != "" {
		if !g.HasCounter() {
			return nil, errNoCounter(&g, "after_restore")
		}
		g.Options.AfterRestore = p.AfterRestore
	}
	if g == old {
		return record.Encode(&g), nil
	}

	g.UpdatedRevision = tx.Next()
	return writeGenerator(tx, &g), nil
}

// setSteps applies the step bounds that p sets. Only segment generators have them.
func (g *Generator) setSteps(p *Update) error {
	if g.underlyingKind() != idgen.Segment {
		return errs.New(errs.InvalidArgument,
			"min_step and max_step apply only to segment generators, but generator %s is of kind %s", g.Name, g.Kind).
			With(errs.Detail{Field: "min_step", Limit: "a generator of kind segment"})
	}
	if p.MinStep != nil {
		g.Options.MinStep = *p.MinStep
	}
	if p.MaxStep != nil {
		g.Options.MaxStep = *p.MaxStep
	}
	if g.Options.MinStep > g.Options.MaxStep {
		return errs.Invalid("min_step", g.Options.MinStep, "at most max_step = "+itoa(g.Options.MaxStep))
	}
	return nil
}

func applyDelete(tx *state.Tx, p Delete) ([]byte, error) {
	g, err := GetExisting(tx, p.Name)
	if err != nil {
		return nil, err
	}
	e, err := readElementCounts(tx)
	if err != nil {
		return nil, err
	}

	tx.Delete(Generators, []byte(p.Name))
	tx.Delete(Counters, elementKey(g.Element))
	statetable.DeleteRange(tx, Periods, elementKey(g.Element), elementKey(g.Element+1))
	statetable.DeleteRange(tx, FreeBlocks, elementKey(g.Element), elementKey(g.Element+1))
	statetable.DeleteRange(tx, SegmentHolders, elementKey(g.Element), elementKey(g.Element+1))
	if g.HasCounter() && tx.AtLeastVersion(clusterversion.SetCounters) {
		tx.Delete(Meta, skippedKey(g.Element))
		tx.Delete(Meta, waitKey(g.Element))
	}
	tx.Put(Meta, elementsKey, record.Encode(&elementCounts{last: e.last, count: e.count - 1}))
	countCreated(tx, g.Creator, -1)
	emit(tx, g, true /* deleted */)
	return record.Encode(&g), nil
}
