package table

import (
	"cmp"
	"fmt"
	"maps"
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
	all := []*conflict{stale, replacedDraft(o, row, w.stamp.Actor), replacedSchedule(o, row), deletedSchedule(o, row)}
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
	case o.Verb == DoGray:
		return takenByCanary(o, row)

	// A scheduled copy is as stale as its original. Under review, sending a content is a way to name it.
	case o.Verb == DoSchedule, isRelease && o.UsedBy != "":
		return preparedWithHash(row, o.Content.Hash)
	}
	return nil
}

func preparedWithHash(row *Row, hash string) []string {
	return slices.DeleteFunc(row.PreparedNames(), func(which string) bool { return row.PreparedHash(which) != hash })
}

// takenByCanary is takenContents for an op that writes a canary release. Widening one to all clients undoes as much as
// promoting it.
func takenByCanary(o *Op, row *Row) []string {
	i := slices.IndexFunc(row.Gray, func(g api.Gray) bool { return g.Name == o.Gray })
	if o.Content != nil && (i < 0 || o.Content.Hash != row.Gray[i].Hash) {
		return preparedWithHash(row, o.Content.Hash)
	}
	if i < 0 {
		return nil
	}

	old := &row.Gray[i]
	mayOvertake := o.Priority != nil && *o.Priority > old.Priority && len(row.Gray) > 1
	if mayOvertake || (o.Rule != nil && mayWiden(&old.Rule, o.Rule)) {
		return []string{WhichCanary(o.Gray)}
	}
	return nil
}

// mayWiden reports whether a rule changes in another way than by a lower percentage.
func mayWiden(from, to *api.Rule) bool {
	hasSameConditions := slices.Equal(from.IPs, to.IPs) && maps.EqualFunc(from.Labels, to.Labels, slices.Equal)
	return !hasSameConditions || cmp.Or(to.Percent, 100) > cmp.Or(from.Percent, 100)
}

// replacedDraft returns the conflict of an op that replaces the draft or the drafted deletion of another user, or
// deletes that draft. It is nil for other ops.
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
		isReplaced = isLost && (draft != nil || o.Verb == DoDraftDeletion || o.Verb == DoDelete)
		what = "a draft"
	}
	if !isReplaced {
		return nil
	}

	verb := "replace"
	if o.Verb == DoDelete {
		verb = "delete"
	}
	return &conflict{
		effect: fmt.Sprintf("it %ss %s by %s", verb, what, author),
		reason: fmt.Sprintf("item %s has %s by %s, which this would %s, and which no history keeps", row.Path(), what, author, verb),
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

	scheduled := describeScheduled(old)
	return &conflict{
		effect: "it replaces " + scheduled,
		reason: fmt.Sprintf("item %s has %s, which this would replace, and which no history keeps", row.Path(), scheduled),
		wayOut: "wait until it is published or cancel it",
	}
}

// deletedSchedule returns the conflict of an op that ends a scheduled release without keeping its content, or nil.
func deletedSchedule(o *Op, row *Row) *conflict {
	old := row.Scheduled
	if old == nil || (row.Release != nil && row.Release.Content == old.Content) {
		return nil
	}

	scheduled := describeScheduled(old)
	c := &conflict{effect: "it deletes " + scheduled}
	switch {
	case o.Verb == DoDelete:
		c.reason = fmt.Sprintf("item %s has %s, which this would delete, and which no history keeps", row.Path(), scheduled)
		c.wayOut = "unschedule it first"
	case o.Verb == DoUnschedule && row.Draft != nil && row.Draft.Content != old.Content:
		c.reason = fmt.Sprintf("item %s already has a draft, so this would delete %s, which no history keeps", row.Path(), scheduled)
		c.wayOut = "publish or discard the draft first"
	default:
		return nil
	}
	return c
}

func describeScheduled(s *api.Scheduled) string {
	return fmt.Sprintf("a release that %s has scheduled for %s", api.UserOf(s.Actor), s.At.UTC().Format(time.RFC3339))
}
