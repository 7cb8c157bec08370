package manifest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	mqservice "nekoq/mq"
	mq "nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// namesKept reports whether the response must name all that stays although the manifest does not list it.
func (p *plan) namesKept() bool { return p.req.Prune || p.req.DryRun }

// updateSet adds the manifest's items to the set, and prunes or names those that it no longer has.
func (p *plan) updateSet(before *state.View) error {
	if p.req.Set == "" {
		return nil
	}
	dropped, err := p.findRecords("", func(stored *table.Item) bool {
		return isInSet(stored, p.req.Set) && p.entries[stored.ID] == nil
	})
	if err != nil {
		return err
	}
	p.joinSet(dropped, before)
	if !p.req.Prune {
		if err := p.noteDroppedDrafts(dropped[configKind.list]); err != nil {
			return err
		}
	}

	switch {
	case len(dropped) == 0 || !p.namesKept():
		return nil
	case p.req.Prune:
		return p.prune(dropped)
	default:
		return p.nameDropped(dropped)
	}
}

// nameDropped reports the dropped items of a dry run that does not prune.
func (p *plan) nameDropped(dropped map[string][]*table.Item) error {
	members, err := p.membersOf(dropped)
	rules := newPruneRules(p.req)
	for _, m := range members {
		action, reason := rules.action(&m)
		if action == deleteObject {
			reason = "the manifest no longer lists it, but only pruning deletes it"
		}
		p.nameKept(&m, reason)
	}
	return err
}

func (p *plan) nameKept(m *member, reason string) {
	if m.hidden {
		p.report.notef("%s: an item of the set was not pruned: it is gone, you may not read it, or its service is disabled", m.kind.list)
	} else if reason != "" {
		p.report.keep(m.kind, m.name, reason)
	}
}

// prune deletes the dropped items that no other set lists.
func (p *plan) prune(dropped map[string][]*table.Item) (err error) {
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

// pruneAction is what becomes of an item that its set has dropped.
type pruneAction int

const (
	keepInSet    pruneAction = iota // a later apply must decide
	markDropped                     // its object stays for another set, and each prune says so
	leaveSet                        // its object stays, or is gone already
	deleteObject                    // with its record
)

// pruneRules decides what becomes of the items that a request drops.
type pruneRules struct {
	set     string
	implied map[string]string // by ID, the pipeline that an item is a part of; an export lists these, but a file need not
}

func newPruneRules(req *api.ApplyManifestRequest) pruneRules {
	rules := pruneRules{set: req.Set, implied: map[string]string{}}
	for i := range req.Pipelines {
		for _, id := range partsOf(&req.Pipelines[i]) {
			rules.implied[id] = req.Pipelines[i].Name
		}
	}
	return rules
}

// action decides on an item of the set. reason says why an object that the caller can see stays.
func (r pruneRules) action(m *member) (_ pruneAction, reason string) {
	others := otherSets(m.Item, r.set)
	switch {
	case m.hidden:
		return keepInSet, ""
	case m.object == nil:
		return leaveSet, ""
	case m.object.builtIn:
		return leaveSet, "it is built in, and keeps its settings"
	case r.implied[m.ID] != "":
		return leaveSet, "it is a part of pipelines/" + r.implied[m.ID]
	case len(others) > 0:
		return markDropped, fmt.Sprintf(`%s it too; prune it there, or end that set with "nekoq sets forget"`, setsList(others))
	default:
		return deleteObject, ""
	}
}

// setsList returns the subject and the verb of a sentence about the sets that list an item.
func setsList(sets []string) string {
	quoted := make([]string, len(sets))
	for i, set := range sets {
		quoted[i] = strconv.Quote(set)
	}
	if len(sets) == 1 {
		return "the set " + quoted[0] + " lists"
	}
	return "the sets " + strings.Join(quoted, ", ") + " list"
}

// doubt returns why an item may be missing from the manifest by mistake, or "".
func (p *plan) doubt(m *member) string {
	isLeftOut := m.object.foreign != "" && !m.object.isProposal
	return cmp.Or(p.requester.otherFile(m.Item), when(isLeftOut, "an export leaves it out"))
}

// removeAll prunes the dropped items of one kind. It takes the objects that it deletes out of bystanders.
func (p *plan) removeAll(k *kind, dropped []*table.Item, bystanders listing) error {
	members, err := p.membersOfKind(k, dropped) // an earlier deletion may have taken some with it
	if err != nil {
		return err
	}

	rules := newPruneRules(p.req)
	var entries []*entry
	warnings := map[*entry]string{}
	for _, m := range members {
		action, reason := rules.action(&m)
		if action != deleteObject {
			if err := p.keep(&m, action, reason); err != nil {
				return err
			}
			continue
		}

		e := &entry{kind: k, name: m.name, index: notListed, item: m.object.item, old: m.object}
		e.secretsFromFile = p.receipts().covers(m.Item, m.object)
		entries = append(entries, e)
		warnings[e] = p.doubt(&m)
		p.batch.deleteRecord(m.ID)
		delete(bystanders.objects, m.name)
	}

	return inAnyOrder(p.ctx, entries, func(e *entry) error { return p.remove(e, warnings[e]) })
}

// keep updates the record of a dropped item that is not deleted, and reports it.
func (p *plan) keep(m *member, action pruneAction, reason string) error {
	showsNoPermission := m.object == nil && len(p.entries) == 0
	if showsNoPermission && !p.isTrustedWith(p.req.Set) {
		action = keepInSet
	}
	if action != keepInSet && !p.req.Check {
		err := p.checkMayRelease(m)
		if errs.Has(err, errs.Forbidden) {
			action = keepInSet
		} else if err != nil {
			return err
		}
	}
	p.nameKept(m, reason)

	switch action {
	case leaveSet:
		leave(m.Item, p.req.Set)
		p.batch.putRecord(m.Item)
	case markDropped:
		p.staysInSet++
		if p.requester.drop(m.Item) {
			p.batch.putRecord(m.Item)
		}
	default:
		p.staysInSet++
	}
	return nil
}

// remove deletes the object of an entry, and reports that with warning.
func (p *plan) remove(e *entry, warning string) error {
	err := p.try(e, func() error { return e.kind.remove(p, e.item, e.old) })
	if errors.Is(err, errAwaitsReview) { // it stays in its set until it is gone
		p.batch.keepRecord(e.id())
		p.staysInSet++
		e.now = e.old
		p.report.add(e, api.Changed, awaitingReview("deletion"), warning)
		return nil
	}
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
		err := p.try(e, func() error {
			return run(p, &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: e.name, IfRevision: new(uint64)})
		})
		streamExists := len(p.Deferred) > effectsBefore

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
