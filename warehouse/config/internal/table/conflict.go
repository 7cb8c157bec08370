package table

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
)

// conflict is what an op would undo of another change. It fails the op unless Op.Force is set.
type conflict struct {
	effect string // for the audit entry of a forced op, so its wording must not change
	reason string
	wayOut string // other than force
}

// forceField is the field of the Detail that marks a conflict.
const forceField = "force"

// NeedsForce reports whether err rejects an op because it would undo another change. Trying again does not help.
func NeedsForce(err error) bool {
	return errs.Has(err, errs.Conflict) &&
		slices.ContainsFunc(errs.From(err).Details, func(d errs.Detail) bool { return d.Field == forceField })
}

func (c *conflict) rejection() error {
	wayOut := c.wayOut + ", or repeat this with force"
	return errs.New(errs.Conflict, "%s; %s", c.reason, wayOut).With(errs.Detail{Field: forceField, Help: wayOut})
}

// conflictsOf returns what an op would undo in a row that it has not changed yet.
func (w *writer) conflictsOf(o *Op, row *Row) ([]*conflict, error) {
	if w.withoutActor || w.tx.ClusterVersion() < clusterversion.ConfigConflicts {
		return nil, nil
	}

	stale, err := w.undoneRelease(o, row)
	if err != nil {
		return nil, err
	}
	all := []*conflict{stale, replacedDraft(o, row, w.stamp.Actor), replacedSchedule(o, row)}
	return slices.DeleteFunc(all, func(c *conflict) bool { return c == nil }), nil
}

// undoneRelease returns the conflict of an op that lets a stale content go out, or nil.
func (w *writer) undoneRelease(o *Op, row *Row) (*conflict, error) {
	for _, which := range takenContents(o, row) {
		_, isStale, err := StaleBase(w.tx, row, which)
		if err != nil {
			return nil, err
		}
		if !isStale {
			continue
		}

		latest := row.Release
		return &conflict{
			effect: fmt.Sprintf("it undoes the changes up to release %d", latest.Number),
			reason: fmt.Sprintf("%s of %s is stale: it was prepared before release %d (by %s), and would undo it",
				TitleOf(which), row.Path(), latest.Number, api.UserOf(latest.Actor)),
			wayOut: HowToWithdraw(which) + " and make the change again on that release",
		}, nil
	}
	return nil, nil
}

// takenContents returns the names of the prepared contents that an op gives to clients, now or at a scheduled time.
func takenContents(o *Op, row *Row) []string {
	isRelease := o.Verb == DoPublish || o.Verb == DoSchedule
	switch {
	case o.Verb == DoFire:
		return []string{WhichScheduled}
	case o.Verb == DoGrayPromote:
		return []string{WhichCanary(o.Gray)}
	case o.FromDraft, isRelease && o.Content == nil:
		return []string{WhichDraft}

	// A scheduled copy is as stale as its original. Under review, sending a content is a way to name it.
	case o.Verb == DoSchedule, isRelease && o.UsedBy != "":
		return slices.DeleteFunc(row.PreparedNames(), func(which string) bool { return row.PreparedHash(which) != o.Content.Hash })
	}
	return nil
}

// replacedDraft returns the conflict of an op that replaces the draft or the drafted deletion of another user, or nil.
func replacedDraft(o *Op, row *Row, actor string) *conflict {
	stamp, author := row.Waiting()
	author = api.UserOf(author)
	if stamp == nil || author == api.UserOf(actor) {
		return nil
	}

	draft := o.NewDraft()
	isReplaced := draft != nil
	what := "a drafted deletion"
	if old := row.Draft; old != nil {
		isPublished := row.Release != nil && row.Release.Content == old.Content
		isKept := draft != nil && *draft == old.Content
		isLost := !isPublished && !isKept && !old.IsPlaceholder()
		isReplaced = isLost && (draft != nil || o.Verb == DoDraftDeletion)
		what = "a draft"
	}
	if !isReplaced {
		return nil
	}

	return &conflict{
		effect: fmt.Sprintf("it replaces %s by %s", what, author),
		reason: fmt.Sprintf("item %s has %s by %s, which this would replace, and which no history keeps", row.Path(), what, author),
		wayOut: "wait until it is published or discarded",
	}
}

// replacedSchedule returns the conflict of an op that replaces a scheduled release with other content, or nil. The
// author does not matter: who schedules a sale for Friday and its end for Monday wants both.
func replacedSchedule(o *Op, row *Row) *conflict {
	old := row.Scheduled
	if old == nil {
		return nil
	}

	content := o.partContent(api.PartScheduled)
	if o.Verb == DoSchedule {
		content = o.Content
		if row.Draft != nil {
			content = cmp.Or(content, &row.Draft.Content)
		}
	}
	if content == nil || *content == old.Content {
		return nil
	}

	scheduled := fmt.Sprintf("a release that %s has scheduled for %s", api.UserOf(old.Actor), old.At.UTC().Format(time.RFC3339))
	return &conflict{
		effect: "it replaces " + scheduled,
		reason: fmt.Sprintf("item %s has %s, which this would replace, and which no history keeps", row.Path(), scheduled),
		wayOut: "wait until it is published or cancel it",
	}
}
