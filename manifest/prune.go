package manifest

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"nekoq/internal/statetable"
	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	mq "nekoq/mq/api"
	pipelines "nekoq/pipelines/api"
	jobs "nekoq/scheduling/api"
	alerts "nekoq/services/alerts/api"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/state"
)

// prune deletes what the set applied earlier, and no set lists any more.
func (p *plan) prune() error {
	dropped := map[string][]*table.Item{} // by list
	err := peek(p.draft, func(view *state.View) error {
		return statetable.Scan(view, table.Items, nil, nil, func(_ []byte, item table.Item) bool {
			if _, listed := item.Sets[p.req.Set]; listed && p.entries[item.ID] == nil {
				list, _, _ := strings.Cut(item.ID, "/")
				dropped[list] = append(dropped[list], &item)
			}
			return true
		})
	})
	if err != nil || len(dropped) == 0 {
		return err
	}

	before := map[*kind]listing{}
	for _, k := range kinds {
		if before[k], err = p.read(k); err != nil {
			return err
		}
	}

	if err := p.removeStreams(dropped[streamList]); err != nil {
		return err
	}

	spent := p.Spent()
	p.Steps = nil
	for _, k := range slices.Backward(kinds) {
		if err := p.removeAll(k, dropped[k.list], before[k]); err != nil {
			return err
		}
	}
	p.steps, p.spent = append(p.steps, p.Steps...), p.spent+p.Spent()-spent

	for _, k := range kinds {
		if err := p.reportCascade(k, before[k]); err != nil {
			return err
		}
	}
	return cmp.Or(p.checkLoose(), p.checkConfirmed())
}

func errStillNeeded(what string) error {
	return errs.New(errs.FailedPrecond, "it refers to %s that would be pruned; keep that item, or remove the reference", what)
}

// checkLoose finds the objects that need a deleted one. The commands of its puts are not committed.
func (p *plan) checkLoose() error {
	deleted := map[string]*api.ItemChange{}
	for i, c := range p.out.Changes {
		if c.Action == api.Deleted {
			deleted[c.ID()] = &p.out.Changes[i]
		}
	}

	for _, k := range slices.DeleteFunc(slices.Clone(kinds), func(k *kind) bool { return !k.loose }) {
		current, err := p.read(k)
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(current.objects)) {
			listed := p.entries[k.list+"/"+name]
			o := current.objects[name]
			for _, id := range referencesOf(o.item) {
				if c := deleted[id]; c != nil && listed != nil {
					return listed.failure(errStillNeeded("an item (" + id + ")"))
				} else if c != nil && !strings.HasSuffix(c.Warning, " uses it") {
					c.Warning = strings.TrimPrefix(c.Warning+"; "+k.list+"/"+name+" uses it", "; ")
				}
			}

			if listed == nil {
				continue
			}
			if err := cmp.Or(o.complete(), p.put(listed, o)); err != nil {
				return listed.failure(errs.New(errs.CodeOf(err), "it would be invalid after pruning: %s", errs.From(err).Message))
			}
		}
	}
	return nil
}

// referencesOf returns the IDs of the topics, queues and bindings that an item needs.
func referencesOf(item any) (ids []string) {
	switch item := item.(type) {
	case *api.PipelineItem:
		ids = partsOf(item)
		for _, topic := range item.Topics() {
			ids = append(ids, "topics/"+topic)
		}
		return append(ids, "queues/"+pipelines.SourceQueue(item.Name, &item.Source))
	case *jobs.NamedSpec:
		return []string{"topics/" + cmp.Or(item.Target.Message, &jobs.MessageTarget{}).Topic}
	case *alerts.Rule:
		return []string{"topics/" + item.Topic}
	}
	return nil
}

// removeAll takes items out of the set, deletes their objects, and takes those out of before.
func (p *plan) removeAll(k *kind, dropped []*table.Item, before listing) error {
	if len(dropped) == 0 {
		return nil
	}
	current, err := p.read(k) // an earlier deletion may have taken some with it
	if err != nil {
		return err
	}

	var implied []string // an export lists them, but a file need not
	for i := range p.req.Pipelines {
		implied = append(implied, partsOf(&p.req.Pipelines[i])...)
	}

	var entries []*entry
	warnings := map[*entry]string{}
	for _, item := range dropped {
		name := strings.TrimPrefix(item.ID, k.list+"/")
		source := item.Sets[p.req.Set]
		o := current.objects[name]
		if o == nil && current.incomplete != "" {
			p.notef("%s: an item of the set was not pruned: it is gone, you may not read it, or its service is disabled", k.list)
			continue
		}

		delete(item.Sets, p.req.Set)
		p.records[item.ID] = item
		if o == nil || o.builtIn || len(item.Sets) > 0 || slices.Contains(implied, item.ID) {
			continue
		}

		e := &entry{kind: k, name: name, index: -1, item: o.item, old: o}
		if p.req.Source != "" && source != p.req.Source {
			warnings[e] = "it was applied from " + cmp.Or(source, "another file") + ", under the same name of the set"
		} else if o.foreign != "" {
			warnings[e] = "an export leaves it out"
		}
		entries, *item = append(entries, e), table.Item{ID: item.ID}
		delete(before.objects, name)
	}

	return p.inAnyOrder(entries, func(e *entry) error {
		warning := warnings[e]
		if k.caution != nil && (!p.req.Force || p.req.DryRun) {
			if err := k.caution(p, e.item); errs.Has(err, errs.FailedPrecond) {
				warning = strings.TrimPrefix(warning+"; "+errs.From(err).Message, "; ")
			} else if err != nil {
				return err
			}
		}
		if err := k.remove(p, e.item, e.old); err != nil {
			return err
		}
		p.report(e, api.Deleted, nil, warning)
		return nil
	})
}

// streamList records the streams of pruned event logs until they are deleted, which follows the commit.
const streamList = "streams"

// removeStreams completes the deletions of an interrupted apply.
func (p *plan) removeStreams(left []*table.Item) error {
	for _, item := range left {
		e := &entry{kind: topicKind, name: strings.TrimPrefix(item.ID, streamList+"/"), index: -1}
		p.streams = append(p.streams, table.Item{ID: item.ID})

		// At revision 0 this always fails, but first schedules the deletion of a stream that has no log.
		effects := len(p.Deferred)
		action := api.Deleted
		if err := run(p, &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: e.name, IfRevision: new(uint64)}); errs.Has(err, errs.RevisionMismatch) {
			action = api.Changed // another topic has the name now
		} else if !errs.Has(err, errs.NotFound) {
			return e.failure(err)
		}
		if len(p.Deferred) > effects {
			p.report(e, action, nil, "an interrupted apply has left the stream of an event log of this name; its messages will be deleted")
		}
	}
	return nil
}

// reportCascade reports what the deletions have done to other objects, such as the bindings of a queue.
func (p *plan) reportCascade(k *kind, before listing) error {
	after, err := p.read(k)
	if err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(before.objects)) {
		old := before.objects[name]
		e := &entry{kind: k, name: name}
		action := api.Deleted
		var fields []fielddiff.FieldChange
		if now := after.objects[name]; now != nil {
			action, fields = api.Changed, fielddiff.Compare(old.item, now.item)
			if len(fields) == 0 {
				continue
			}
		}

		if listed := p.entries[e.id()]; listed != nil {
			return listed.failure(errStillNeeded("an item"))
		}
		if !old.implicit {
			p.report(e, action, fields, when(!slices.Contains(p.parts, e.id()), "it is not in the set, but refers to an item that is deleted"))
		}
	}
	return nil
}

func (p *plan) checkConfirmed() error {
	slices.Sort(p.req.Confirmed)
	for _, c := range p.out.Changes {
		if _, confirmed := slices.BinarySearch(p.req.Confirmed, c.ID()); c.Warning != "" && !confirmed && !p.req.Force && !p.req.DryRun {
			return errs.New(errs.FailedPrecond, "pruning needs a confirmation for %s %q: %s; nothing was changed", c.List, c.Name, c.Warning).
				With(errs.Detail{Field: "force", Help: "review a dry run, and set force (nekoq apply --prune --yes)"})
		}
	}
	return nil
}
