package manifest

import (
	"cmp"
	"slices"
	"strings"

	"nekoq/internal/statetable"
	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	mqservice "nekoq/mq"
	mq "nekoq/mq/api"
	"nekoq/services/errs"
)

// prune deletes what the set applied earlier, and no set lists any more.
func (p *plan) prune() error {
	dropped, err := p.droppedRecords()
	if err != nil || len(dropped) == 0 {
		return err
	}

	// A deletion can affect objects of any kind. removeAll takes those that it means to delete out of this.
	bystanders := map[*kind]listing{}
	for _, k := range kinds {
		bystanders[k], err = p.read(k)
		if err != nil {
			return err
		}
	}

	if err := p.removeStreams(dropped[streamList]); err != nil {
		return err
	}

	// The removals are committed with their RequireEmpty conditions. The puts of checkLoose are not.
	p.discardSteps()
	spentBefore := p.Spent()
	for _, k := range slices.Backward(kinds) {
		if err := p.removeAll(k, dropped[k.list], bystanders[k]); err != nil {
			return err
		}
	}
	p.batch.steps = append(p.batch.steps, p.takeSteps()...)
	p.batch.spent += p.Spent() - spentBefore

	for _, k := range kinds {
		if err := p.reportCascade(k, bystanders[k]); err != nil {
			return err
		}
	}
	return p.checkLoose()
}

// droppedRecords returns, by list, the records of the set's items that the manifest no longer has.
func (p *plan) droppedRecords() (map[string][]*table.Item, error) {
	view := p.View()
	defer view.Release()

	dropped := map[string][]*table.Item{}
	err := statetable.Scan(view, table.Items, nil, nil, func(_ []byte, item table.Item) bool {
		if _, inSet := item.Sets[p.req.Set]; inSet && p.entries[item.ID] == nil {
			list, _, _ := strings.Cut(item.ID, "/")
			dropped[list] = append(dropped[list], &item)
		}
		return true
	})
	return dropped, err
}

// pruneAction is what becomes of an item that its set has dropped.
type pruneAction int

const (
	keepInSet    pruneAction = iota // its object may exist unseen, so a later apply must decide
	leaveSet                        // its object stays, or is gone already
	deleteObject                    // with its record
)

// pruneRules decides what becomes of the items that a request drops.
type pruneRules struct {
	set, source string
	implied     []string // IDs of the parts of the manifest's items; an export lists them, but a file need not
}

func newPruneRules(req *api.ApplyManifestRequest) pruneRules {
	rules := pruneRules{set: req.Set, source: req.Source}
	for i := range req.Pipelines {
		rules.implied = append(rules.implied, partsOf(&req.Pipelines[i])...)
	}
	return rules
}

// action decides on a record of the set. o is its object, or nil if the listing of its kind has none.
func (r pruneRules) action(stored *table.Item, o *object, listingIsComplete bool) pruneAction {
	inOtherSets := len(stored.Sets) > 1
	switch {
	case o == nil && !listingIsComplete:
		return keepInSet
	case o == nil:
		return leaveSet
	case o.builtIn, inOtherSets, slices.Contains(r.implied, stored.ID):
		return leaveSet
	default:
		return deleteObject
	}
}

// warning returns why an item may be missing from the manifest by mistake, or "".
func (r pruneRules) warning(stored *table.Item, o *object) string {
	appliedFrom := stored.Sets[r.set]
	switch {
	case r.source != "" && appliedFrom != r.source:
		return "it was applied from " + cmp.Or(appliedFrom, "another file") + ", under the same name of the set"
	case o.foreign != "":
		return "an export leaves it out"
	default:
		return ""
	}
}

// removeAll prunes the dropped items of one kind. It takes the objects that it deletes out of bystanders.
func (p *plan) removeAll(k *kind, dropped []*table.Item, bystanders listing) error {
	if len(dropped) == 0 {
		return nil
	}
	current, err := p.read(k) // an earlier deletion may have taken some with it
	if err != nil {
		return err
	}

	rules := newPruneRules(p.req)
	var entries []*entry
	warnings := map[*entry]string{}
	for _, stored := range dropped {
		name := strings.TrimPrefix(stored.ID, k.list+"/")
		o := current.objects[name]

		switch rules.action(stored, o, current.incomplete == "") {
		case keepInSet:
			p.report.notef("%s: an item of the set was not pruned: it is gone, you may not read it, or its service is disabled", k.list)
		case leaveSet:
			delete(stored.Sets, p.req.Set)
			p.batch.putRecord(stored)
		case deleteObject:
			e := &entry{kind: k, name: name, index: notListed, item: o.item, old: o}
			e.secretsFromFile = p.receipts().covers(stored, o)
			entries = append(entries, e)
			warnings[e] = rules.warning(stored, o)
			p.batch.deleteRecord(stored.ID)
			delete(bystanders.objects, name)
		}
	}

	return inAnyOrder(p.ctx, entries, func(e *entry) error { return p.remove(e, warnings[e]) })
}

// remove deletes the object of an entry, and reports that with warning.
func (p *plan) remove(e *entry, warning string) error {
	err := e.kind.remove(p, e.item, e.old)
	e.losses = p.takeLosses()
	if err != nil {
		return err
	}
	p.report.add(e, api.Deleted, nil, warning)
	return nil
}

// keepEmpty makes the batch fail if a topic or a queue that is empty now gets a message before the commit. One name
// is given. One that has messages already gets a warning instead.
func (p *plan) keepEmpty(topic, queue string) error {
	if p.req.Force {
		return nil
	}
	err := mqservice.RequireEmpty(p.ctx, p.deps.Replica, topic, queue, "")
	if errs.Has(err, errs.FailedPrecond) {
		return nil
	}
	return err
}

// removeStreams completes the deletions of an interrupted apply.
func (p *plan) removeStreams(left []*table.Item) error {
	for _, stored := range left {
		e := &entry{kind: topicKind, name: strings.TrimPrefix(stored.ID, streamList+"/"), index: notListed, old: &object{}}
		p.batch.deleteRecordAfterEffects(stored.ID)

		// At revision 0 this always fails, but first schedules the deletion of a stream that has no log.
		effectsBefore := len(p.Deferred)
		err := run(p, &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: e.name, IfRevision: new(uint64)})
		streamExists := len(p.Deferred) > effectsBefore
		e.losses = p.takeLosses()

		var action string
		switch {
		case errs.Has(err, errs.NotFound):
			action = api.Deleted
		case errs.Has(err, errs.RevisionMismatch):
			action = api.Changed // another topic has the name now
		default:
			return e.failure(err)
		}
		if streamExists {
			p.report.add(e, action, nil, "an interrupted apply has left the stream of an event log of this name; its messages will be deleted")
		}
	}
	return nil
}
