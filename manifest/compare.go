package manifest

import (
	"cmp"
	"fmt"
	"slices"

	"nekoq/internal/statetable"
	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
)

var errUnreadable = errs.New(errs.Forbidden, "applying it also needs the permission to read it")

// compare decides whether an item has changed its object, and updates its record.
func (p *plan) compare(e *entry, now *object) error {
	if now == nil {
		return errUnreadable
	}
	stored, err := p.recordOf(e.id())
	if err := cmp.Or(err, now.complete()); err != nil {
		return err
	}

	if e.missingSecret != nil {
		if outgoing.RequireSecrets(now.item) != nil { // the placeholder was also part of another text
			return e.missingSecret
		}
		p.notef("%s has no value for its secrets yet; apply it with the values in place of %s", e.id(), outgoing.Hidden)
	}

	fields := append(fielddiff.Compare(e.old.item, now.item), fielddiff.Compare(e.old.inputs, now.inputs)...)
	secrets, hidden := secretsOf(e.item, now.item)
	if secrets != "" && !p.hasReceipt(e.id(), e.old, secrets) {
		for _, field := range hidden {
			if !slices.ContainsFunc(fields, func(f fielddiff.FieldChange) bool { return f.Path == field.Path }) {
				fields = append(fields, field)
			}
		}
	}

	switch e.changed = e.wrote && len(fields) > 0; {
	case !e.changed && len(e.drift) == 0:
		p.out.Unchanged++
	case e.old.item == nil:
		p.report(e, api.Created, e.drift, "")
	default:
		p.report(e, api.Changed, slices.Concat(fields, e.drift), "")
	}

	if now.warning != "" {
		p.notef("%s %s", e.id(), now.warning)
	}
	if e.awaited != nil {
		if e.changed && !e.old.idle && (e.old.item != nil || p.req.Prune) { // it would take the place of one that works
			return e.awaited
		}
		p.notef("%s cannot run yet: %s, and apply it again", e.id(), errs.From(e.awaited).Message)
	}

	if err := p.takeOver(e, now, stored); err != nil {
		return err
	}
	if e.changed && (secrets != "" || stored.Owner != "") {
		if secrets != "" {
			stored.Receipt = p.receipt(e.id(), now, secrets)
		} else if len(fields) > 0 || e.old.revision > stored.Revision {
			stored.Receipt = ""
		}
		stored.Revision, p.records[stored.ID] = 0, stored
	}
	if _, listed := stored.Sets[p.req.Set]; !listed && p.req.Set != "" {
		stored.Sets[p.req.Set], p.records[stored.ID] = p.req.Source, stored
	}
	return nil
}

// takeOver keeps the commands of unchanged work if they make the caller, with its current token, the owner.
// That is no drift, so it is only noted.
func (p *plan) takeOver(e *entry, now *object, stored *table.Item) error {
	if now.owner == nil || !e.wrote {
		return nil
	}
	caller, err := p.deps.Owners.Caller(p.ctx)
	if err != nil || caller.IsZero() {
		return err
	}

	identity := fmt.Sprint(caller.User, " ", caller.Credential)
	otherUser := e.old.owner != nil && *e.old.owner != caller.User
	if otherUser {
		p.notef("applying %s makes %s its owner", e.id(), caller.User)
	}
	e.changed = e.changed || otherUser || stored.Owner != identity || e.old.revision > stored.Revision
	stored.Owner = identity
	return nil
}

func (p *plan) recordOf(id string) (*table.Item, error) {
	view := p.View()
	defer view.Release()
	item, _, err := statetable.Read[table.Item](view, table.Items, []byte(id))
	item.ID = id
	if item.Sets == nil {
		item.Sets = map[string]string{}
	}
	return &item, err
}
