package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
)

// The errors and warnings of a comparison tell only what the caller may read.

// dependantField is the field of the Detail that names a broken dependant.
const dependantField = "dependant"

const unreadableDependant = "an item that depends on it, and that you may not read"

func breaksDependant(err error) bool {
	return slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Field == dependantField })
}

// rejection returns the error for a value that the change would break.
func (c *comparison) rejection(v *verdict, r reader, isAsWritten bool) error {
	if isAsWritten && c.mayName(v, r) {
		reason := c.reasonOf(v) + c.escapingAdvice(v)
		return errs.New(errs.InvalidArgument, "content: %s: %s", v.address.Path(), reason).With(errs.Detail{Field: "content", Help: reason})
	}

	wayOut := c.wayOut(v)
	detail := errs.Detail{Field: dependantField, Help: wayOut}
	if c.mayName(v, r) {
		detail.Value = v.address.Path()
	}
	return errs.New(errs.InvalidArgument, "this change would make %s; %s", c.describeBreak(v, r), wayOut).With(detail)
}

func (c *comparison) wayOut(v *verdict) string {
	advice := "change the dependant first, or in the same transaction or manifest"
	if v.viaNew {
		advice = "choose another value, or " + advice
	}
	return c.withForceAdvice(advice, !v.viaNew)
}

// withForceAdvice advises force only for a request that accepts it. isRemoval means that no new content is the cause.
func (c *comparison) withForceAdvice(advice string, isRemoval bool) string {
	switch {
	case c.acceptsForce:
		return advice + "; to accept the break, repeat this with force"
	case isRemoval && c.deletesItem():
		return advice + "; to accept the break, delete the item on its own, with force"
	}
	return advice
}

func (c *comparison) deletesItem() bool {
	for _, row := range c.changed {
		if row.Deleted {
			return true
		}
	}
	return false
}

// describeBreak completes the sentence "this change makes".
func (c *comparison) describeBreak(v *verdict, r reader) string {
	if !c.mayName(v, r) {
		return "invalid " + unreadableDependant + " (an administrator who validates the change sees which)"
	}
	return fmt.Sprintf("the dependant %s invalid %s: %s%s", v.address.Path(), c.whereOf(v, r), c.reasonOf(v), c.escapingAdvice(v))
}

func (c *comparison) mayName(v *verdict, r reader) bool {
	seenAs := api.Address{Area: r.area, Group: v.address.Group, Key: v.address.Key}
	return c.caller.mayRead(v.address) && c.caller.mayRead(seenAs)
}

func (c *comparison) whereOf(v *verdict, r reader) string {
	where := "in area " + r.area
	if v.canary != "" {
		where += ", in its canary release " + v.canary
	}

	switch via := v.viaCanary; {
	case via == nil:
		return where
	case c.changed[via.address] != nil || c.caller.mayRead(via.address):
		return where + ", for the clients of the canary release " + via.canary + " of " + via.address.Path()
	}
	return where + ", for the clients of a canary release"
}

func (c *comparison) reasonOf(v *verdict) string {
	switch {
	case v.unresolved:
		return v.reason
	case v.hasSecret:
		return v.summary(v.content.Type) + " (details are withheld because a secret is involved)"
	case len(v.missing) > 0:
		return v.reason + " (with " + strings.Join(v.missing, ", ") + " unresolved)"
	}
	return v.reason
}

// escapingAdvice recommends |json if a reference needs it. Otherwise it returns "".
func (c *comparison) escapingAdvice(v *verdict) string {
	if v.condition != malformed || v.unresolved {
		return ""
	}
	ref, found := v.unescaped()
	if !found {
		return ""
	}
	return "; " + adviseFilter(ref)
}

// warningKind tells the warnings about one dependant apart, so that a lesser one does not hide that it breaks.
type warningKind int

const (
	brokenWarning warningKind = iota
	missingWarning
	cutWarning
	skippedWarning
)

type warningKey struct {
	dependant api.Address
	kind      warningKind
}

// warnOf adds a warning, unless the item has one of that kind.
func (c *comparison) warnOf(a api.Address, kind warningKind, warning string) {
	key := warningKey{a, kind}
	if c.warned[key] {
		return
	}
	c.warned[key] = true
	c.warn(warning)
}

const moreWarnings = "further warnings are left out"

func (c *comparison) warn(warning string) {
	switch {
	case slices.Contains(c.warnings, warning):
	case len(c.warnings) < maxProblems:
		c.warnings = append(c.warnings, warning)
	case !slices.Contains(c.warnings, moreWarnings):
		c.warnings = append(c.warnings, moreWarnings)
	}
}

// warnOfMissing warns if the change takes away an item that a value refers to.
func (c *comparison) warnOfMissing(before, after *verdict, r reader) {
	lost := slices.DeleteFunc(slices.Clone(after.missing), func(ref string) bool { return slices.Contains(before.missing, ref) })
	if len(lost) == 0 {
		return
	}

	what, dependant := "a reference", unreadableDependant
	if c.mayName(after, r) {
		dependant = "the dependant " + after.address.Path() + " " + c.whereOf(after, r)
		if !after.hasSecret {
			what = strings.Join(lost, ", ")
		}
	}
	c.warnOf(after.address, missingWarning, "this change leaves "+what+" unresolved in "+dependant+", so clients get the reference as text")
}

// warnOfSkipped warns of a value that was not checked because of a secret.
func (c *comparison) warnOfSkipped(v *verdict, r reader) {
	dependant := unreadableDependant
	if c.mayName(v, r) {
		dependant = "the dependant " + v.address.Path() + " " + c.whereOf(v, r)
	}
	c.warnOf(v.address, skippedWarning, "this change was not checked against "+dependant+
		", because its value has a secret that you may not read; ask a user who may read the secret to validate that item")
}

// warnOfTimeLimit puts its warning first, where no others can crowd it out.
func (c *comparison) warnOfTimeLimit() {
	c.warnings = slices.Insert(c.warnings, 0,
		"some of the items that depend on this change were not checked, because that would take too long; validate those that matter")
}

// warnOfFilters warns of mistyped filters in the contents that the change starts to serve.
func (c *comparison) warnOfFilters() {
	res := c.resolverOf(c.after, c.after.levels, reader{})
	for _, a := range slices.SortedFunc(maps.Keys(c.changed), comparePaths) {
		for content, key := range c.changed[a].ServedContents {
			p := &selection{address: a, content: *content, key: key}
			if !c.isNew(p) || !c.caller.maySee(p) {
				continue
			}
			b, err := res.load(p)
			if err != nil {
				continue // no client gets it
			}
			for _, problem := range res.filterProblems(a.Area, b, content.Filters) {
				c.warn(a.Path() + ": " + problem)
			}
		}
	}
}
