package manifest

import (
	"cmp"
	"slices"
	"strings"

	"nekoq/internal/statetable"
	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	mq "nekoq/mq/api"
	"nekoq/services/errs"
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
