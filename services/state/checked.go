package state

import (
	"slices"

	"nekoq/services/errs"
)

const outdatedCheckField = "checked_revision"

// ErrCheckOutdated is an applier's rejection of a change that must be checked again; see replica.Checker.
var ErrCheckOutdated = errs.New(errs.Conflict, "what this change was checked against has changed concurrently; nothing was changed, so try again").
	With(errs.Detail{Field: outdatedCheckField})

// IsCheckOutdated recognizes ErrCheckOutdated, also if it has come from another node.
func IsCheckOutdated(err error) bool {
	if !errs.Has(err, errs.Conflict) {
		return false
	}
	return slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Field == outdatedCheckField })
}
