package config

import (
	"fmt"
	"slices"

	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// A reference that resolves in some area can be meant: a template in the root area may refer to a host that only the
// regions have. One that resolves in no area is a typo, or has lost its item, and clients would get it as text.

// checkReferencesOfName is checkReferencesOf for the items of a name in all areas.
func (c *comparison) checkReferencesOfName(name itemName) error {
	for _, row := range c.rowsAfter(name) {
		if err := c.checkReferencesOf(row); err != nil {
			return err
		}
	}
	return nil
}

// checkReferencesOf rejects a change after which an item serves a reference that resolves in no area.
func (c *comparison) checkReferencesOf(row *table.Row) error {
	for content, key := range row.ServedContents {
		for _, target := range c.checker.referencesIn(c.after, row.Address, content, key).targets {
			if c.resolves(c.after, row.Area, target) || !c.groupExists(target.Group) || c.wasBroken(nameOf(row.Address), target) {
				continue
			}

			referrer := &selection{address: row.Address, content: *content}
			if !c.forced && !c.onlyLists {
				return c.brokenReferenceError(referrer, target)
			}
			c.warn(c.describeBrokenReference(referrer, target))
		}
	}
	return nil
}

// resolves reports whether some client of an item in an area gets a value for a reference. Those clients are in the
// area and in its descendants.
func (c *comparison) resolves(s *snapshot, area string, target api.Address) bool {
	name := nameOf(target)
	hasValue := func(level string) bool {
		row, exists := s.Item(name.in(level))
		return exists && (row.Release != nil || len(row.Gray) > 0 || row.AwaitsValue())
	}

	if target.Area != "" {
		return slices.ContainsFunc(s.levels(target.Area), hasValue)
	}
	if slices.ContainsFunc(s.levels(area), hasValue) {
		return true
	}
	return slices.ContainsFunc(c.areasWith(name), func(other string) bool {
		return hasValue(other) && slices.Contains(s.levels(other), area)
	})
}

// wasBroken reports whether an item of a name has served the same broken reference before the change. That of another
// area counts, because an override usually begins as a copy.
func (c *comparison) wasBroken(name itemName, target api.Address) bool {
	key := brokenReference{name, target}
	if broken, known := c.brokenBefore[key]; known {
		return broken
	}

	hasTarget := func(refs references) bool { return slices.Contains(refs.targets, target) }
	c.brokenBefore[key] = slices.ContainsFunc(c.areasWith(name), func(area string) bool {
		row, existed := c.before.Item(name.in(area))
		return existed && slices.ContainsFunc(c.referencesOf(c.before, row), hasTarget) && !c.resolves(c.before, area, target)
	})
	return c.brokenBefore[key]
}

// brokenReference is a key of comparison.brokenBefore.
type brokenReference struct {
	referrer itemName
	target   api.Address
}

// groupExists tells a misspelt reference from text that only looks like one, such as a shell's ${file/.txt}. Deleted
// items count, or the last item of a group could be deleted under its references.
func (c *comparison) groupExists(group string) bool {
	if exists, known := c.groups[group]; known {
		return exists
	}

	_, exists := indexOf(c.view).Group(group)
	indexOf(c.view).AscendIn("", group, "", func(string, *table.Row) bool {
		exists = true
		return false
	})
	c.groups[group] = exists
	return exists
}

func (c *comparison) brokenReferenceError(referrer *selection, target api.Address) error {
	wayOut := "change the dependant first, or in the same transaction or manifest"
	if c.isNew(referrer) {
		wayOut = "correct the name, publish that item first, or write $${...} for the literal text"
	}
	wayOut = c.withForceAdvice(wayOut, !c.isNew(referrer))

	detail := errs.Detail{Field: dependantField, Help: wayOut}
	if c.caller.mayRead(referrer.address) {
		detail.Value = referrer.address.Path()
	}
	return errs.New(errs.InvalidArgument, "%s; %s", c.describeBrokenReference(referrer, target), wayOut).With(detail)
}

func (c *comparison) describeBrokenReference(referrer *selection, target api.Address) string {
	what, where := "a reference", unreadableDependant
	switch {
	case c.isNew(referrer):
		where = referrer.address.Path()
	case c.caller.mayRead(referrer.address):
		where = "the dependant " + referrer.address.Path()
	}
	if c.caller.maySee(referrer) {
		what = api.Reference{Group: target.Group, Key: target.Key, Area: target.Area}.Text()
	}
	return fmt.Sprintf("this change leaves %s unresolved in every area, so clients get it as text in %s", what, where)
}

// isImport reports whether a change is an import. That must finish even if its source had broken references, so it only
// lists them.
func (c *change) isImport() bool {
	return slices.ContainsFunc(c.ops, func(o table.Op) bool { return o.Origin == api.ByImport })
}
