package manifest

import (
	"maps"
	"slices"

	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
)

var errUnreadable = errs.New(errs.Forbidden, "applying it also needs the permission to read it")

// compare decides whether an item has changed its object, reports that, and updates its record. now is the
// object after the put, or nil if the caller may not read it.
func (p *plan) compare(e *entry, now *object) error {
	if now == nil {
		return errUnreadable
	}
	stored, err := p.recordOf(e.id())
	if err != nil {
		return err
	}
	if err := now.complete(); err != nil {
		return err
	}

	e.now = now
	e.stored = stored
	e.secretsFromFile = p.receipts().covers(stored, e.old)
	c := newComparison(e, now, stored, p.receipts())
	if err := c.checkUsable(p.req.Prune); err != nil {
		return err
	}
	c.addTo(p.report)
	p.nameKeptParts(e, c.changed)

	// This follows the report, because a new owner alone is not shown as a change.
	if now.owner != nil && e.wrote && !e.onlyReadable {
		caller, err := p.deps.Owners.Caller(p.ctx)
		if err != nil {
			return err
		}
		c.takeOver(caller, p.report)
	}

	e.changed = c.changed || (e.kind.remembersPut && e.wrote)
	if c.updateRecord() {
		p.batch.putRecord(stored)
	}
	return nil
}

// recordOf returns the stored record of an item, or an empty one.
func (d *draft) recordOf(id string) (*table.Item, error) {
	view := d.View()
	defer view.Release()
	return readRecord(view, id)
}

// nameKeptParts reports what an object has beyond its item. An ordinary apply does so only with a change.
func (p *plan) nameKeptParts(e *entry, changed bool) {
	if !changed && !p.namesKept() {
		return
	}

	if e.now.deviation != "" {
		p.report.keep(e.kind, e.name, e.now.deviation)
	}
	if e.kind.keeps == nil {
		return
	}
	for _, reason := range e.kind.keeps(p, e) {
		p.report.keep(e.kind, e.name, reason)
	}
}

// comparison decides what the put of one item amounts to. It neither reads nor writes the draft.
type comparison struct {
	entry    *entry
	now      *object     // after the put
	stored   *table.Item // the item's record
	receipts receipts

	secrets string                  // see secretsOf
	fields  []fielddiff.FieldChange // those that differ, and the secrets that may
	changed bool                    // the item's commands must be committed

	hasReceipt   bool // for the same secrets
	skipsSecrets bool // they were not compared, because the caller may only read the item
}

func newComparison(e *entry, now *object, stored *table.Item, r receipts) *comparison {
	fields := fielddiff.Compare(e.old.item, now.item)
	hideFormerValues(fields)
	fields = append(fields, compareInputs(e, now)...)

	// Secrets do not read back, so without a receipt they count as replaced. Someone who may only read has no
	// receipt, and often not the secrets either, but learns whether they still come from a manifest.
	secrets, hidden := secretsOf(e.item, now.item)
	skipsSecrets := secrets != "" && e.onlyReadable && e.secretsFromFile
	hasReceipt := secrets != "" && r.verify(stored, e.old, secrets)
	if secrets != "" && !skipsSecrets && !hasReceipt {
		for _, field := range hidden {
			if !hasPath(fields, field.Path) {
				fields = append(fields, field)
			}
		}
	}

	return &comparison{
		entry:    e,
		now:      now,
		stored:   stored,
		receipts: r,
		secrets:  secrets,
		fields:   fields,
		changed:  (e.wrote || e.onlyReadable) && len(fields) > 0,

		hasReceipt:   hasReceipt,
		skipsSecrets: skipsSecrets,
	}
}

// compareInputs leaves out the differences that come from a check by someone who may only read.
func compareInputs(e *entry, now *object) []fielddiff.FieldChange {
	if !e.onlyReadable {
		return fielddiff.Compare(e.old.inputs, now.inputs)
	}
	if e.refersToUnreadable() {
		return nil
	}

	// In the draft, the caller has become the owner, and so has blocked the work. A real apply would resume it.
	inputs := maps.Clone(now.inputs)
	if was, isWork := e.old.inputs[blockedInput]; isWork {
		inputs[blockedInput] = was == true && !e.old.lacksOwner()
	}
	return fielddiff.Compare(e.old.inputs, inputs)
}

func hasPath(fields []fielddiff.FieldChange, path string) bool {
	return slices.ContainsFunc(fields, func(f fielddiff.FieldChange) bool { return f.Path == path })
}

// checkUsable fails for an item that lacks a secret or a package, if storing it without them would do harm.
func (c *comparison) checkUsable(pruning bool) error {
	e := c.entry
	if e.missingSecret != nil && outgoing.RequireSecrets(c.now.item) != nil {
		return e.missingSecret // the placeholder was also part of another text
	}

	// Work that cannot run must not replace work that can. When pruning, a new item may be a renamed one.
	mayReplace := e.old.exists() || pruning
	if c.changed && mayReplace && !e.old.idle && !e.refersToUnreadable() {
		return e.awaited
	}
	return nil
}

// addTo reports the item, and what is left to do for it.
func (c *comparison) addTo(r *report) {
	e := c.entry
	switch {
	case !c.changed && len(e.drift) == 0:
		r.Unchanged++
	case !e.old.exists():
		r.add(e, api.Created, e.drift, "")
	default:
		r.add(e, api.Changed, slices.Concat(c.fields, e.drift), "")
	}

	if e.missingSecret != nil {
		r.notef("%s has no value for its secrets yet; apply it with the values in place of %s", e.id(), outgoing.Hidden)
	}
	if c.now.warning != "" {
		r.notef("%s %s", e.id(), c.now.warning)
	}
	if c.skipsSecrets {
		r.notef("the secrets of %s were not compared, because you may only read it", e.id())
	}
	if e.refersToUnreadable() {
		r.notef("%s was compared without the configuration that it refers to: %s", e.id(), errs.From(e.awaited).Message)
	} else if e.awaited != nil {
		r.notef("%s cannot run yet: %s, and apply it again", e.id(), errs.From(e.awaited).Message)
	}
}

// takeOver keeps the commands of unchanged work if they make the caller, with its current token, the owner.
func (c *comparison) takeOver(caller owner.Owner, r *report) {
	if caller.IsZero() {
		return
	}

	old := c.entry.old
	ofOtherUser := old.owner != nil && *old.owner != caller.User
	if ofOtherUser {
		r.notef("applying %s makes %s its owner", c.entry.id(), caller.User)
	}

	// An object shows only its owner's name. The record has the token too, but is true only until the object changes.
	identity := caller.User + " " + caller.Credential
	hasSameToken := c.stored.Owner == identity && !old.changedSince(c.stored)
	if ofOtherUser || !hasSameToken {
		c.changed = true
	}
	c.stored.Owner = identity
}

// updateRecord renews the item's receipt. It reports whether the record must be stored.
func (c *comparison) updateRecord() (dirty bool) {
	// A password's receipt from an earlier release lacks the digest of the salt.
	lacksSalt := len(c.now.salt) > 0 && !c.entry.secretsFromFile
	if !c.changed && c.hasReceipt && lacksSalt {
		c.stored.Receipt = c.nextReceipt()
		return true
	}

	hasSecretsOrOwner := c.secrets != "" || c.stored.Owner != ""
	if !c.changed || !hasSecretsOrOwner {
		return false
	}

	c.stored.Receipt = c.nextReceipt()
	c.stored.Revision = 0 // stands for that of the commit
	return true
}

// nextReceipt returns the receipt that is true once the item's commands are committed.
func (c *comparison) nextReceipt() string {
	switch {
	case c.secrets != "":
		return c.receipts.issue(c.stored.ID, c.now, c.secrets, countHidden(c.entry.item) == 0)
	case len(c.fields) > 0, c.entry.old.changedSince(c.stored):
		return ""
	default: // only the owner changes
		return c.stored.Receipt
	}
}
