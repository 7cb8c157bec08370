package manifest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/memory"
	"nekoq/services/outgoing"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	maxPlans     = 20 // how often an apply starts over because others have changed its objects
	maxDiffBytes = 4 << 20
	maxNotes     = 100
)

// plan is one attempt to apply a manifest.
type plan struct {
	*draft
	req *api.ApplyManifestRequest
	out api.AppliedManifest

	entries   map[string]*entry      // the manifest's items, by ID
	records   map[string]*table.Item // those that change, by ID
	steps     []state.Step           // to commit
	parts     []string               // IDs of the objects that belong to pruned ones
	streams   []table.Item           // empty records, which replace those in streamList once the streams are deleted
	spent     int64                  // by steps
	diffBytes int
}

// entry is an item of the manifest, or one that is pruned.
type entry struct {
	kind  *kind
	name  string
	index int // in its list; -1 if it is pruned
	item  any
	old   *object
	spent int64                   // by its commands
	drift []fielddiff.FieldChange // see replica.Draft

	wrote, changed bool  // its commands have written in the draft; they are committed
	missingSecret  error // why it was created with outgoing.Unset
	awaited        error // see replica.Awaits
}

func (e *entry) id() string { return e.kind.list + "/" + e.name }

var leadingField = regexp.MustCompile(`^([\w.\[\]-]{1,256}): `)

// failure names the item in an error. Its last detail has the position, such as queues[2].ttl.
func (e *entry) failure(err error) error {
	failure := *errs.From(err)
	failure.Message = fmt.Sprintf("%s %.300q: %s", e.kind.list, e.name, failure.Message)
	if e.index < 0 {
		failure.Message = "cannot prune " + failure.Message
		return &failure
	}

	position := fmt.Sprintf("%s[%d]", e.kind.list, e.index)
	if len(failure.Details) > 0 && failure.Details[0].Field != "" {
		position += "." + failure.Details[0].Field
	} else if field := leadingField.FindStringSubmatch(errs.From(err).Message); field != nil {
		position += "." + field[1]
	}
	return failure.With(errs.Detail{Field: position})
}

func (s *Service) apply(ctx context.Context, req *api.ApplyManifestRequest) (*api.AppliedManifest, error) {
	if err := checkRequest(req); err != nil {
		return nil, err
	}

	for attempt := 1; ; attempt++ {
		p := &plan{req: req, out: api.AppliedManifest{Changes: []api.ItemChange{}}, entries: map[string]*entry{}, records: map[string]*table.Item{}}
		if err := s.inDraft(ctx, p.make); err != nil || req.DryRun {
			return &p.out, err
		}

		// The draft accepted every step, so a rejected one means that the state has changed.
		err := p.commit(ctx)
		outdated := err != nil && !errs.Has(err, errs.TooLarge) &&
			slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Field == "steps" })
		if !outdated || attempt == maxPlans {
			return &p.out, err
		}
	}
}

func checkRequest(req *api.ApplyManifestRequest) error {
	items := 0
	for _, list := range req.Lists() {
		items += list.Len()
	}

	switch {
	case items > api.MaxItems:
		return errs.New(errs.TooLarge, "the manifest has %d items, and the limit is %d; split it into several sets", items, api.MaxItems)
	case req.Prune && req.Set == "":
		return errs.Invalid("set", "", "the name of the set to prune")
	case len(req.Uploads) > 0 && !req.DryRun:
		return errs.Invalid("uploads", req.Uploads[0], "none outside a dry run; upload the packages first")
	}
	return nil
}

// make tries the whole request on a draft, and collects the steps that change something.
func (p *plan) make(d *draft) error {
	p.draft = d
	if version := peek(d, (*state.View).ClusterVersion); version < clusterversion.Batches {
		return state.ErrVersionTooOld("manifests", clusterversion.Batches, version)
	}
	last := table.Record{Set: p.req.Set, Base: peek(d, (*state.View).Revision)}

	lists := maps.Collect(p.req.Lists())
	for _, k := range kinds {
		entries, err := p.entriesOf(k, lists[k.list])
		if err == nil && len(entries) > 0 {
			err = p.putAll(k, entries)
		}
		if err != nil {
			return err
		}
	}
	if p.req.Prune {
		if err := p.prune(); err != nil {
			return err
		}
	}

	for _, id := range slices.Sorted(maps.Keys(p.records)) {
		last.Items = append(last.Items, *p.records[id])
	}
	if len(p.steps)+len(last.Items) > 0 {
		p.steps = append(p.steps, state.Step{Kind: table.KindRecord, Payload: record.Encode(&last)})
	}
	if size := len(state.Steps(p.steps)); size > replica.MaxBatchBytes || p.spent > state.MaxAtomicBytes {
		return errs.New(errs.TooLarge, "the changes take %d bytes in the log and %d in the state, and the limits are %d and %d; apply fewer at a time",
			size, p.spent, replica.MaxBatchBytes, state.MaxAtomicBytes)
	}
	return memory.FromContext(d.ctx).Cover(memory.SizeOf(&p.out))
}

func (p *plan) commit(ctx context.Context) (err error) {
	if len(p.steps) > 0 {
		res, err := replica.Submit(ctx, p.deps.Replica, state.KindBatch, state.Steps(p.steps))
		if err != nil {
			return err
		}
		p.out.Revision = res.Revision
	}

	// These also run for unchanged items, so that a repeated request completes them.
	for _, effect := range p.Deferred {
		err = cmp.Or(err, effect(ctx))
	}
	if err == nil && len(p.streams) > 0 {
		deleted := &table.Record{Set: p.req.Set, Base: math.MaxUint64, Items: p.streams}
		_, err = replica.Submit(replica.Continued(ctx), p.deps.Replica, table.KindRecord, record.Encode(deleted))
	}
	return replica.Partial(err, "the manifest was applied (apply it again to set up or delete the streams of its event logs)")
}

func (p *plan) entriesOf(k *kind, list reflect.Value) (entries []*entry, err error) {
	for i := range list.Len() {
		item := list.Index(i).Addr().Interface()
		e := &entry{kind: k, name: k.name(item), index: i, item: item}
		if first := p.entries[e.id()]; first != nil {
			twice := errs.New(errs.InvalidArgument, "defined twice")
			return nil, e.failure(twice.With(errs.Detail{Field: "name", Value: fmt.Sprintf("%s[%d]", k.list, first.index)}))
		}
		for name, field := range api.StatusFields(k.list, item) {
			if !field.IsZero() {
				return nil, e.failure(errs.New(errs.InvalidArgument, "%s: not part of a definition; remove it", name).With(errs.Detail{Field: name}))
			}
		}
		p.entries[e.id()], entries = e, append(entries, e)
	}
	return entries, nil
}

// putAll applies the items of one list, and compares their objects before and after.
func (p *plan) putAll(k *kind, entries []*entry) error {
	before, err := p.read(k)
	if err != nil {
		return err
	}
	for _, e := range entries {
		e.old = cmp.Or(before.objects[e.name], &object{})
		if err := e.old.complete(); err != nil {
			return e.failure(err)
		}
	}

	var authors []*entry // of p.Steps
	p.Steps = nil
	err = p.inAnyOrder(entries, func(e *entry) error {
		writes, spent := p.Writes, p.Spent()
		err := p.put(e, e.old)
		if errs.Has(err, errs.RevisionMismatch) && e.old.item == nil && before.incomplete != "" {
			return errUnreadable
		}
		e.wrote, e.spent = e.wrote || p.Writes > writes, e.spent+p.Spent()-spent
		authors = append(authors, slices.Repeat([]*entry{e}, len(p.Steps)-len(authors))...)
		return err
	})
	if err != nil {
		return err
	}

	after, err := p.read(k)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := p.compare(e, after.objects[e.name]); err != nil {
			return e.failure(err)
		}
		if e.changed {
			p.spent += e.spent
		}
	}
	for i, e := range authors {
		if e.changed {
			p.steps = append(p.steps, p.Steps[i])
		}
	}
	return nil
}

var errHiddenWithPrune = errs.New(errs.InvalidArgument, "it is new, and has %s for a secret; fill in the value, or apply without pruning", outgoing.Hidden)

// put applies an item. A new one may hide its secrets, as an export does, except when pruning: the item may
// then be a renamed one, whose secrets would be lost.
func (p *plan) put(e *entry, old *object) error {
	text := fielddiff.Text(e.item)
	err := p.putJSON(e, text, old)
	if old.item != nil || !needsSecret(err) {
		return err
	}
	if p.req.Prune {
		return errHiddenWithPrune
	}
	e.missingSecret = err
	return p.putJSON(e, strings.ReplaceAll(text, outgoing.Hidden, outgoing.Unset), old)
}

// putJSON passes a copy of the item, because handlers may change their requests.
func (p *plan) putJSON(e *entry, text string, old *object) error {
	item := reflect.New(reflect.TypeOf(e.item).Elem()).Interface()
	if err := json.Unmarshal([]byte(text), item); err != nil {
		return err
	}
	err := e.kind.put(p, item, old)
	e.awaited = p.Awaited
	p.Awaited = nil
	e.drift = p.Drift
	p.Drift = nil
	return err
}

// inAnyOrder calls do for the entries of one list. If they can refer to each other, it repeats those that
// fail for as long as others succeed.
func (p *plan) inAnyOrder(entries []*entry, do func(*entry) error) error {
	for len(entries) > 0 {
		var failed []*entry
		var cause error
		for _, e := range entries {
			if err := cmp.Or(p.ctx.Err(), memory.CheckHeap()); err != nil {
				return errs.From(err)
			}
			err := do(e)
			if err == nil {
				continue
			}
			if !e.kind.linked {
				return e.failure(err)
			}
			if cause == nil || (errs.Has(cause, errs.NotFound) && !errs.Has(err, errs.NotFound)) { // the former may follow from the latter
				cause = e.failure(err)
			}
			failed = append(failed, e)
		}

		if len(failed) == len(entries) {
			return cause
		}
		slices.Reverse(failed) // a chain that is listed backwards then takes one more round
		entries = failed
	}
	return nil
}

func (p *plan) report(e *entry, action string, fields []fielddiff.FieldChange, warning string) {
	if p.diffBytes += len(fielddiff.Text(fielddiff.Shorten(fields))); p.diffBytes > maxDiffBytes {
		fields = nil
	}
	p.out.Changes = append(p.out.Changes, api.ItemChange{List: e.kind.list, Name: e.name, Action: action, Fields: fields, Warning: warning})
}

func (p *plan) notef(format string, args ...any) {
	switch note := fmt.Sprintf(format, args...); {
	case slices.Contains(p.out.Notes, note):
	case len(p.out.Notes) < maxNotes:
		p.out.Notes = append(p.out.Notes, note)
	default:
		p.out.Notes[maxNotes-1] = "further notes are left out"
	}
}
