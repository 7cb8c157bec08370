package manifest

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"nekoq/manifest/api"
	pipelines "nekoq/pipelines/api"
	jobs "nekoq/scheduling/api"
	alerts "nekoq/services/alerts/api"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
)

func errStillNeeded(what string) error {
	return errs.New(errs.FailedPrecond, "it refers to %s that would be pruned; keep that item, or remove the reference", what)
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
