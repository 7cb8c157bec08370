package config

import (
	"fmt"

	"nekoq/services/auth"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// An item has one draft, which all users share. The applier rejects a draft that would replace another user's. The changes
// that may do so, such as a discard, a manifest or one with force, tell their caller whose work they end.

// PendingDraft is the draft of an item, as a manifest sees it.
type PendingDraft struct {
	api.Address
	Author    string // the user who last changed the content
	Revision  uint64 // of the item
	IsRelease bool   // it has the content of the release
}

// FindDraft returns an item's draft, unless that is a placeholder. It checks no permission.
func FindDraft(v *state.View, a api.Address) (_ PendingDraft, found bool) {
	row, exists := indexOf(v).Item(a)
	if !exists || row.Draft == nil || row.Draft.IsPlaceholder() {
		return PendingDraft{}, false
	}

	_, author := row.Waiting()
	isRelease := row.Release != nil && row.Release.Content == row.Draft.Content
	return PendingDraft{Address: a, Author: api.UserOf(author), Revision: row.Revision, IsRelease: isRelease}, true
}

// draftWarning says what an op will do to the draft or the drafted deletion of another user, or returns "".
func (r staleReporter) draftWarning(v *state.View, op *table.Op) string {
	row, exists := indexOf(v).Item(op.Address)
	if !exists {
		return ""
	}
	stamp, actor := row.Waiting()
	author := api.UserOf(actor)
	if stamp == nil || row.Draft.IsPlaceholder() || author == api.UserOf(auth.FromContext(r.ctx).Actor()) {
		return ""
	}

	if row.Deletion != nil {
		if !endsDraftedDeletion(op, row) {
			return ""
		}
		return fmt.Sprintf("this discards the deletion of %s that %s has drafted", row.Path(), author)
	}

	// The absence of a warning must not confirm a guess to a caller who may not read the draft.
	differs := func(c *api.Content) bool { return c != nil && (*c != row.Draft.Content || !r.mayRead(row.Address)) }
	newDraft := op.NewDraft()
	isRelease := op.Verb == table.DoPublish || op.Verb == table.DoImport

	switch {
	case differs(newDraft):
		return fmt.Sprintf("this replaces the draft of %s by %s", row.Path(), author)
	case op.Verb == table.DoDiscard, op.Verb == table.DoDelete, op.Verb == table.DoDraftDeletion:
		return fmt.Sprintf("this discards the draft of %s by %s", row.Path(), author)
	case isRelease && newDraft == nil && differs(op.Content):
		return fmt.Sprintf("the draft of %s by %s has other content, and still waits to be published", row.Path(), author)
	}
	return ""
}

// endsDraftedDeletion reports whether an op removes a drafted deletion without carrying it out, as a draft or a new
// release does.
func endsDraftedDeletion(op *table.Op, row *table.Row) bool {
	switch op.Verb {
	case table.DoDraft, table.DoDiscard, table.DoUnschedule, table.DoRollback, table.DoGrayPromote:
		return true
	case table.DoPublish, table.DoImport:
		isNewRelease := op.Content != nil && (row.Release == nil || row.Release.Content != *op.Content)
		return isNewRelease || op.NewDraft() != nil
	}
	return false
}
