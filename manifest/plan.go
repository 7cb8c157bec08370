package manifest

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"strings"

	"nekoq/manifest/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/memory"
	"nekoq/services/outgoing"
	"nekoq/services/state"
)

// plan is one attempt to apply a manifest. It tries the request on a draft, and has two results: the batch
// to commit, and the report for the caller.
type plan struct {
	*draft
	req       *api.ApplyManifestRequest
	requester *requester

	entries map[string]*entry // the manifest's items, by ID
	parts   []string          // IDs of the objects that belong to pruned ones
	owned   map[string]int    // how much stored work each user owns after pruning

	staysInSet int // items of the set that the manifest does not list, and that stay in it

	consumedByDefault map[string]bool // see usesDefaultGroup, which fills it

	batch  *batch
	report *report
}

func newPlan(req *api.ApplyManifestRequest) *plan {
	return &plan{
		req:     req,
		entries: map[string]*entry{},
		owned:   map[string]int{},
		batch:   newBatch(req.Set),
		report:  newReport(),
	}
}

// make tries the whole request on a draft, and fills the batch and the report.
func (p *plan) make(d *draft) error {
	p.draft = d
	p.requester = d.requesterOf(p.req)
	before := d.View()
	defer before.Release()

	lists := maps.Collect(p.req.Lists())
	for _, k := range kinds {
		if err := p.applyList(k, lists[k.list]); err != nil {
			return err
		}
	}
	if err := p.updateSet(before); err != nil {
		return err
	}

	if err := p.warnOfLosses(before); err != nil {
		return err
	}
	if err := p.report.checkConfirmed(p.req); err != nil {
		return err
	}
	if err := p.nameOtherSets(before); err != nil {
		return err
	}
	if err := p.recordApply(before); err != nil {
		return err
	}

	// The effects of unchanged items run too, so that a repeated request completes them.
	p.batch.effects = d.Deferred
	if err := p.batch.finish(before.Revision()); err != nil {
		return err
	}
	return memory.FromContext(d.ctx).Cover(memory.SizeOf(&p.report.AppliedManifest))
}

// applyList puts the items of one list, and adds the commands of those that change something to the batch.
func (p *plan) applyList(k *kind, list reflect.Value) error {
	entries, err := entriesOf(k, list)
	if err != nil || len(entries) == 0 {
		return err
	}

	before, err := p.read(k)
	if err != nil {
		return err
	}
	for _, e := range entries {
		p.entries[e.id()] = e
		e.old = cmp.Or(before.objects[e.name], &object{})
		if err := e.old.complete(); err != nil {
			return e.failure(err)
		}
	}

	steps, err := p.putAll(entries, before)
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
			p.batch.spent += e.spent
		}
	}

	for _, step := range steps {
		if step.entry.changed {
			p.batch.steps = append(p.batch.steps, step.Step)
		}
	}
	return nil
}

// entryStep is a command that the draft has accepted for an entry.
type entryStep struct {
	state.Step
	entry *entry
}

// putAll puts the items of one list. It returns their commands in the order in which the draft accepted them,
// which may not be that of the entries.
func (p *plan) putAll(entries []*entry, before listing) ([]entryStep, error) {
	p.discardSteps()
	var steps []entryStep
	err := inAnyOrder(p.ctx, inPutOrder(entries), func(e *entry) error {
		writesBefore := p.Writes
		spentBefore := p.Spent()
		err := p.put(e, e.old)

		mayBeHidden := !e.old.exists() && before.incomplete != ""
		if mayBeHidden && errs.Has(err, errs.RevisionMismatch) {
			return errUnreadable
		}

		// The commands of a failed attempt count too: they stay in the draft, and the next attempt builds on them.
		if p.Writes > writesBefore {
			e.wrote = true
		}
		e.spent += p.Spent() - spentBefore
		for _, step := range p.takeSteps() {
			steps = append(steps, entryStep{Step: step, entry: e})
		}
		return err
	})
	return steps, err
}

// inPutOrder returns the entries, beginning with those that go first.
func inPutOrder(entries []*entry) []*entry {
	var first, rest []*entry
	for _, e := range entries {
		if e.kind.goesFirst(e.item) {
			first = append(first, e)
		} else {
			rest = append(rest, e)
		}
	}
	return append(first, rest...)
}

var errHiddenWithPrune = errs.New(errs.InvalidArgument, "it is new, and has %s for a secret; fill in the value, or apply without pruning", outgoing.Hidden)

// put applies an item. A new one may hide its secrets, as an export does, except when pruning: the item may
// then be a renamed one, whose secrets would be lost.
func (p *plan) put(e *entry, old *object) error {
	text := fielddiff.Text(e.item)
	err := p.putJSON(e, text, old)
	if old.exists() || !needsSecret(err) {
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
	err := p.try(e, func() error { return e.kind.put(p, item, old) })

	// What the operations have left in the draft is about this entry alone.
	e.awaited = p.Awaited
	e.drift = p.Drift
	p.Awaited = nil
	p.Drift = nil
	return err
}

// try runs the put or the removal of an entry. In a check, the permission to read suffices for it.
func (p *plan) try(e *entry, change func() error) error {
	if p.req.Check {
		p.trial = &auth.Trial{}
	}
	err := change()

	e.onlyReadable = e.onlyReadable || p.trial.IsExceeded()
	e.losses = p.takeLosses()
	p.trial = nil
	return err
}
