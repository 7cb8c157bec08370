package manifest

import (
	"cmp"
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
	for _, o := range after.objects {
		if o.owner != nil {
			p.owned[*o.owner]++
		}
	}

	for _, name := range before.names() {
		e := &entry{kind: k, name: name, index: notListed, old: before.objects[name], now: after.objects[name]}
		action, fields := changeBetween(e.old, e.now)
		if action == "" {
			continue
		}
		if listed := p.entries[e.id()]; listed != nil {
			return listed.failure(errStillNeeded("an item"))
		}

		switch {
		case e.old.implicit: // no item has made it
		case slices.Contains(p.parts, e.id()):
			p.report.add(e, action, fields, "")
		default:
			p.report.add(e, action, fields, "it is not in the set, but refers to an item that is deleted")
		}
	}
	return nil
}

// changeBetween returns what has happened to an object, or "" if nothing has. now is nil for one that is gone.
func changeBetween(old, now *object) (action string, fields []fielddiff.FieldChange) {
	if now == nil {
		return api.Deleted, nil
	}
	fields = fielddiff.Compare(old.item, now.item)
	if len(fields) == 0 {
		return "", nil
	}
	return api.Changed, fields
}

// checkLoose finds the objects that need a deleted one. That is an error for an item of the manifest, and
// otherwise a warning.
func (p *plan) checkLoose() error {
	deleted := p.report.deletions()
	for _, k := range kinds {
		if !k.loose {
			continue
		}
		current, err := p.read(k)
		if err != nil {
			return err
		}

		for _, name := range current.names() {
			id := k.list + "/" + name
			o := current.objects[name]
			if rule, ok := o.item.(*alerts.Rule); ok && deleted[watchedBy(rule)] != nil {
				p.report.notef("warning: %s is deleted, although %s watches it; change or delete that rule, or it will never fire", watchedBy(rule), id)
			}

			listed := p.entries[id]
			if listed == nil {
				warnOfUse(id, o, deleted)
				continue
			}
			if err := p.checkStillValid(listed, o, deleted); err != nil {
				return listed.failure(err)
			}
		}
	}
	return nil
}

// warnOfUse adds a warning to the deletions of what an object needs. Each names only the first such object.
func warnOfUse(id string, o *object, deleted map[string]*api.ItemChange) {
	const usesIt = " uses it"
	for _, needed := range referencesOf(o.item) {
		if c := deleted[needed]; c != nil && !strings.HasSuffix(c.Warning, usesIt) {
			c.Warning = appendWarning(c.Warning, id+usesIt)
		}
	}
}

// checkStillValid fails if an item of the manifest, whose object is o, needs a deleted one.
func (p *plan) checkStillValid(e *entry, o *object, deleted map[string]*api.ItemChange) error {
	for _, needed := range referencesOf(o.item) {
		if deleted[needed] != nil {
			return errStillNeeded("an item (" + needed + ")")
		}
	}

	// Its service knows the other references, and checks them in a put. That put is not committed.
	if err := o.complete(); err != nil {
		return errInvalidAfterPruning(err)
	}
	if err := p.put(e, o); err != nil {
		return errInvalidAfterPruning(err)
	}
	return nil
}

func errInvalidAfterPruning(cause error) error {
	return errs.New(errs.CodeOf(cause), "it would be invalid after pruning: %s", errs.From(cause).Message)
}

// watchedBy returns the ID of the item that a rule watches, or "". A rule does not need it, since it may come later.
func watchedBy(rule *alerts.Rule) string {
	switch rule.On {
	case alerts.Backlog, alerts.DeadLetters, alerts.OldestMessage:
		return "queues/" + rule.Target
	case alerts.PipelineFailed, alerts.PipelineStalled:
		return "pipelines/" + rule.Target
	case alerts.CrashLoop, alerts.Rollback:
		return "apps/" + rule.Target
	}
	return ""
}

// referencesOf returns the IDs of the topics, queues and bindings that an item needs.
func referencesOf(item any) (ids []string) {
	switch item := item.(type) {
	case *api.PipelineItem:
		ids = partsOf(item)
		for _, topic := range item.Topics() {
			ids = append(ids, "topics/"+topic)
		}
		if item.Sink.Queue != "" {
			ids = append(ids, "queues/"+item.Sink.Queue)
		}
		return append(ids, "queues/"+pipelines.SourceQueue(item.Name, &item.Source))
	case *jobs.NamedSpec:
		return []string{"topics/" + cmp.Or(item.Target.Message, &jobs.MessageTarget{}).Topic}
	case *alerts.Rule:
		return []string{"topics/" + item.Topic}
	}
	return nil
}
