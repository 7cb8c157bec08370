package numgen

import (
	"cmp"
	"context"
	"encoding/binary"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/numgen/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

func utoa(v uint64) string { return strconv.FormatUint(v, 10) }

// Create creates a generator. created is false if an identical generator already exists.
func (s *Service) Create(ctx context.Context, req api.CreateRequest) (g *api.Generator, created bool, err error) {
	if err := api.CheckNewName("name", req.Name); err != nil {
		return nil, false, err
	}
	if err := checkDescription(req.Description); err != nil {
		return nil, false, err
	}

	req.Kind = cmp.Or(req.Kind, s.cfg.Load().DefaultKind)
	opts, err := s.normalizeOptions(ctx, req.Kind, req.Options)
	if err != nil {
		return nil, false, err
	}

	if err := s.checkStartWithReset(ctx, req.Name, req.Options); err != nil {
		return nil, false, err
	}

	create := &table.Create{Name: req.Name, Kind: req.Kind, Description: req.Description, Options: toStoredOptions(opts)}
	if err := s.limitCreate(ctx, create); err != nil {
		return nil, false, err
	}

	stored, res, err := replica.SubmitFor[table.Generator](ctx, s.replica, table.KindCreate, create)
	if err != nil {
		return nil, false, err
	}

	var warnings []string
	if res.Changed {
		warnings = creationWarnings(&stored)
	}
	return new(s.describe(stored, warnings...)), res.Changed, nil
}

// describe returns a generator as a response shows it.
func (s *Service) describe(g table.Generator, warnings ...string) api.Generator {
	return withWarning(toAPIGenerator(g), s.clock.Now(), warnings...)
}

// describeIn is describe for a generator of a view, which also knows whether it waits after a restore.
func (s *Service) describeIn(v *state.View, g table.Generator) api.Generator {
	if w, waits, _ := table.WaitOf(v, &g, s.clock.Now()); waits { // requests for IDs report a corrupt row
		return s.describe(g, "it "+w.Reason(), w.Remedy())
	}
	return s.describe(g)
}

func toAPIGenerator(g table.Generator) api.Generator {
	return api.Generator{
		Name: g.Name, Kind: g.Kind, Element: g.Element, Description: g.Description, Options: toAPIOptions(g.Options),
		CreatedRevision: g.CreatedRevision, UpdatedRevision: g.UpdatedRevision,
		Created: time.Unix(0, g.Created).UTC().Format(idgen.RFC3339ms),
	}
}

// toStoredOptions converts normalized options, in which Start is also the first number of each period.
func toStoredOptions(o api.Options) table.Options {
	return table.Options{
		Epoch: o.Epoch, TimeBits: o.TimeBits, WorkerBits: o.WorkerBits, SequenceBits: o.SequenceBits,
		Start: o.Start, MinStep: o.MinStep, MaxStep: o.MaxStep, AfterRestore: o.AfterRestore,
		Template: o.Template, TimeZone: o.TimeZone, Reset: o.Reset, Of: o.Of,
	}
}

// toAPIOptions returns options from which the same generator can be created elsewhere.
func toAPIOptions(o table.Options) api.Options {
	out := api.Options{
		Epoch: o.Epoch, TimeBits: o.TimeBits, WorkerBits: o.WorkerBits, SequenceBits: o.SequenceBits,
		Start: o.Start, MinStep: o.MinStep, MaxStep: o.MaxStep, AfterRestore: o.AfterRestore,
		Template: o.Template, TimeZone: o.TimeZone, Reset: o.Reset, Of: o.Of,
	}
	if o.Reset != "" && o.Start > 1 {
		out.PeriodStart = o.Start
	}
	return out
}

// limitCreate rejects a new name at max_generators, so that a refused loop costs no log entries. The command
// also gets its creator and the limit, because an applier cannot read a node's settings.
func (s *Service) limitCreate(ctx context.Context, create *table.Create) error {
	v, _, err := s.replica.View(ctx, replica.Stale)
	if err != nil {
		return err
	}
	defer v.Release()

	limit := int64(s.cfg.Load().MaxGenerators)
	create.Creator = cmp.Or(auth.FromContext(ctx).Name, auth.Anonymous)
	create.MaxGenerators = limit

	if _, exists, err := table.Get(v, create.Name); exists || err != nil {
		return err
	}
	return table.CheckGeneratorLimit(v, create.Creator, limit)
}

const maxDescription = 256

func checkDescription(d string) error {
	if len(d) > maxDescription || !utf8.ValidString(d) {
		return errs.Invalid("description", d, "up to 256 bytes of UTF-8")
	}
	return nil
}

// normalizeOptions validates the options of a kind and fills in defaults, so that equivalent generators
// have equal options. It rejects options of other kinds.
func (s *Service) normalizeOptions(ctx context.Context, kindName string, o api.Options) (api.Options, error) {
	kind, ok := idgen.ParseKind(kindName)
	if !ok {
		return o, errs.Invalid("kind", kindName, "one of "+strings.Join(idgen.Kinds(), ", "))
	}

	underlying := kind
	if kind == idgen.Format {
		o.Of = cmp.Or(o.Of, idgen.Sequence.String())
		if underlying, ok = idgen.ParseKind(o.Of); !ok || underlying == idgen.Format {
			return o, errs.Invalid("options.of", o.Of, "id128, snowflake, uuidv7, ulid, segment or sequence")
		}
	}

	if err := checkOptionsApply(kind, underlying, o); err != nil {
		return o, err
	}

	// Store defaults explicitly, so that changing them later does not affect existing generators.
	if underlying == idgen.Snowflake {
		l, err := o.Layout(underlying, 0)
		if err == nil {
			err = s.checkLayout(ctx, l)
		}
		if err != nil {
			return o, err
		}
		o.Epoch = time.UnixMilli(l.Epoch).UTC().Format(time.RFC3339Nano)
		o.TimeBits, o.WorkerBits, o.SequenceBits = int(l.TimeBits), int(l.WorkerBits), int(l.SlotBits)
	}

	if underlying == idgen.Segment || underlying == idgen.Sequence {
		start, err := startOf(o)
		if err != nil {
			return o, err
		}
		o.Start = start
	}

	if o.AfterRestore != "" {
		if err := checkAfterRestore("options.after_restore", o.AfterRestore); err != nil {
			return o, err
		}
	}

	if underlying == idgen.Segment {
		if o.MinStep == 0 {
			o.MinStep = s.cfg.Load().SegmentMinStep
			if o.MaxStep > 0 {
				o.MinStep = min(o.MinStep, o.MaxStep)
			}
		}
		o.MaxStep = cmp.Or(o.MaxStep, max(s.cfg.Load().SegmentMaxStep, o.MinStep))
		if err := checkSteps(&o.MinStep, &o.MaxStep); err != nil {
			return o, err
		}
	}

	if kind == idgen.Format {
		if o.Reset != "" && underlying != idgen.Sequence {
			return o, errs.Invalid("options.reset", o.Reset, "no value: only numbers of kind sequence can be reset")
		}
		if _, err := idgen.ParseTemplate(o.Template, o.TimeZone, idgen.Reset(o.Reset)); err != nil {
			return o, err
		}
	}
	return o, nil
}

// checkLayout validates a snowflake layout. In a manifest, its time bits may have run out: otherwise a generator
// that has ended would make every apply of its file fail, and that of an export.
func (s *Service) checkLayout(ctx context.Context, l idgen.Layout) error {
	now := s.clock.Now().UnixMilli()
	if replica.DraftOf(ctx) != nil {
		now = min(now, l.Epoch+1)
	}
	return l.Check(now)
}

// checkSteps validates min_step (lo) and max_step (hi). Either may be nil.
func checkSteps(lo, hi *int64) error {
	if hi != nil && (*hi < 1 || *hi > maxStep) {
		return errs.Invalid("max_step", *hi, "1 to "+utoa(maxStep))
	}
	if lo != nil && (*lo < 1 || *lo > maxStep) {
		return errs.Invalid("min_step", *lo, "1 to "+utoa(maxStep))
	}
	if lo != nil && hi != nil && *lo > *hi {
		return errs.Invalid("min_step", *lo, "at most max_step = "+utoa(uint64(*hi)))
	}
	return nil
}

// checkOptionsApply rejects options that apply to neither the kind nor its underlying kind.
func checkOptionsApply(kind, underlying idgen.Kind, o api.Options) error {
	hasCounter := underlying == idgen.Segment || underlying == idgen.Sequence

	for _, f := range []struct {
		name    string
		set     bool
		value   any
		applies bool
		kinds   string
	}{
		{"options.epoch", o.Epoch != "", o.Epoch, underlying == idgen.Snowflake, "snowflake"},
		{"options.time_bits", o.TimeBits != 0, o.TimeBits, underlying == idgen.Snowflake, "snowflake"},
		{"options.worker_bits", o.WorkerBits != 0, o.WorkerBits, underlying == idgen.Snowflake, "snowflake"},
		{"options.sequence_bits", o.SequenceBits != 0, o.SequenceBits, underlying == idgen.Snowflake, "snowflake"},
		{"options.start", o.Start != 0, o.Start, hasCounter, "segment and sequence"},
		{"options.after_restore", o.AfterRestore != "", o.AfterRestore, hasCounter, "segment and sequence"},
		{"options.min_step", o.MinStep != 0, o.MinStep, underlying == idgen.Segment, "segment"},
		{"options.max_step", o.MaxStep != 0, o.MaxStep, underlying == idgen.Segment, "segment"},
		{"options.template", o.Template != "", o.Template, kind == idgen.Format, "format"},
		{"options.time_zone", o.TimeZone != "", o.TimeZone, kind == idgen.Format, "format"},
		{"options.reset", o.Reset != "", o.Reset, kind == idgen.Format, "format"},
		{"options.period_start", o.PeriodStart != 0, o.PeriodStart, kind == idgen.Format && hasCounter, "format over a sequence"},
		{"options.of", o.Of != "", o.Of, kind == idgen.Format, "format"},
	} {
		if f.set && !f.applies {
			return errs.Invalid(f.name, f.value, "no value: this option is for "+f.kinds+", but the kind is "+kind.String())
		}
	}
	return nil
}

// Get returns a generator.
func (s *Service) Get(ctx context.Context, req api.NameRequest) (*api.Generator, error) {
	if err := api.CheckName("name", req.Name); err != nil {
		return nil, err
	}
	v, _, err := s.replica.View(ctx, replica.ConsistencyOf(req.Stale))
	if err != nil {
		return nil, err
	}
	defer v.Release()

	stored, err := table.GetExisting(v, req.Name)
	if err != nil {
		return nil, err
	}

	g := s.describeIn(v, stored)
	if stored.HasCounter() {
		g.Next, err = table.NextNumberAt(v, &stored, s.clock.Now())
	}
	return &g, err
}

// List returns a page of generators, ordered by name.
func (s *Service) List(ctx context.Context, req api.ListRequest) (*api.GeneratorList, error) {
	out, visible := &api.GeneratorList{Generators: []api.Generator{}}, auth.SightOf(ctx, "numgen", "generator")
	v, _, err := s.replica.View(ctx, replica.ConsistencyOf(req.Stale))
	if err != nil {
		return nil, err
	}
	defer v.Release()

	err = table.List(v, req.Prefix, string(req.Cursor()), func(g table.Generator) bool {
		if !visible.Shows(g.Name) {
			return true
		}
		if operation.IsPageFull(&req.Page, out.Generators) {
			out.GoOnAt([]byte(out.Generators[len(out.Generators)-1].Name))
			return false
		}
		out.Generators = append(out.Generators, s.describeIn(v, g))
		return true
	})
	return out, err
}

// Update changes a generator's description, step bounds and after_restore, which cannot cause duplicate IDs.
func (s *Service) Update(ctx context.Context, req api.UpdateRequest) (*api.Generator, error) {
	if err := api.CheckName("name", req.Name); err != nil {
		return nil, err
	}
	if req.Description != nil {
		if err := checkDescription(*req.Description); err != nil {
			return nil, err
		}
	}
	if err := checkSteps(req.MinStep, req.MaxStep); err != nil {
		return nil, err
	}
	if req.AfterRestore != "" {
		if err := checkAfterRestore("after_restore", req.AfterRestore); err != nil {
			return nil, err
		}
	}

	stored, _, err := replica.SubmitFor[table.Generator](ctx, s.replica, table.KindUpdate, (*table.Update)(&req))
	if err != nil {
		return nil, err
	}
	return new(s.describe(stored)), nil
}

// Delete removes a generator. Its element number is never reused, so a new generator with the same name
// repeats no id128. A recreated sequence starts over.
func (s *Service) Delete(ctx context.Context, name string) error {
	if err := api.CheckName("name", name); err != nil {
		return err
	}
	g, _, err := replica.SubmitFor[table.Generator](ctx, s.replica, table.KindDelete, &table.Delete{Name: name})
	if err != nil {
		return err
	}
	return replica.AfterCommit(ctx, func(context.Context) error {
		s.applyEvent(table.Event{Generator: g, Deleted: true}) // do not wait for the event on this node
		return nil
	})
}

// Workers lists the worker numbers that were ever used.
func (s *Service) Workers(ctx context.Context, req api.WorkersRequest) (*api.WorkerList, error) {
	from := 0
	if c := req.Cursor(); len(c) == 2 {
		from = int(binary.BigEndian.Uint16(c))
	}
	out := &api.WorkerList{Workers: []api.WorkerInfo{}}
	v, _, err := s.replica.View(ctx, replica.ConsistencyOf(req.Stale))
	if err != nil {
		return nil, err
	}
	defer v.Release()

	timeText := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(idgen.RFC3339ms) }
	err = table.ScanWorkers(v, from, table.MaxWorkers, func(n int, w table.Worker) bool {
		if operation.IsPageFull(&req.Page, out.Workers) {
			out.GoOnAt(binary.BigEndian.AppendUint16(nil, uint16(n)))
			return false
		}
		info := api.WorkerInfo{Number: n, Holder: w.Holder, Held: w.Held(v), Token: w.Token, HighWater: timeText(w.High)}
		if w.Token != 0 {
			info.Expires = timeText(w.Expires)
		}
		out.Workers = append(out.Workers, info)
		return true
	})
	return out, err
}

// Decode splits an ID into its fields, using either a named generator or a kind with options.
func (s *Service) Decode(ctx context.Context, req api.DecodeRequest) (*idgen.Decoded, error) {
	h, err := s.decodingHandle(ctx, &req)
	if err != nil {
		return nil, err
	}

	var d idgen.Decoded
	if h.template != nil {
		d, err = h.template.Decode(req.ID, h.layout)
	} else {
		d, err = h.layout.Decode(req.ID)
	}
	if err != nil {
		return nil, err
	}

	if req.Name == "" && isSonyflake(h.layout) {
		d.Warning = "these parts are wrong if Sonyflake has issued the ID: " + sonyflakeDiffers
	}
	return &d, nil
}

// decodingHandle returns the handle of the generator that req names. For a generator that req only describes,
// it returns a handle that cannot issue IDs.
func (s *Service) decodingHandle(ctx context.Context, req *api.DecodeRequest) (*handle, error) {
	switch {
	case req.Name != "" && req.Kind != "":
		return nil, errs.Invalid("kind", req.Kind, "no kind when a generator is named")
	case req.Name != "":
		return s.findHandle(ctx, req.Name)
	}

	// Without a generator, the kind and its options determine the layout.
	o, err := s.normalizeOptions(ctx, req.Kind, req.Options)
	if err != nil {
		return nil, err
	}
	return parseGenerator(api.Generator{Kind: req.Kind, Options: o})
}
