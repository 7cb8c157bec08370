package manifest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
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
