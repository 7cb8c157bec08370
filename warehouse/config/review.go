package config

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// reviewSet holds the items that need review in one view: those of the groups that require it, and those that
// these groups use. Each counts in all areas, and even before it exists.
type reviewSet struct {
	service *Service
	view    *state.View

	reviewed []string          // the groups that require review
	groups   map[string]string // those, the groups that they include, and the global group → one of reviewed
	uses     *uses             // what their items refer to; nil until it is needed
}

func newReviewSet(s *Service, v *state.View) *reviewSet {
	return newReviewSetOf(s, v, indexOf(v).Reviewed())
}

// newReviewSetOf returns the part of the set that is due to some of the groups that require review.
func newReviewSetOf(s *Service, v *state.View, reviewed []string) *reviewSet {
	groups := map[string]string{}
	for _, name := range reviewed {
		groups[name] = name
	}
	for _, name := range reviewed {
		g, _ := indexOf(v).Group(name)
		for _, used := range slices.Concat(g.Quotes, []string{api.GlobalGroup}) {
			groups[used] = cmp.Or(groups[used], name)
		}
	}
	return &reviewSet{service: s, view: v, reviewed: reviewed, groups: groups}
}

// groupOf returns a group that requires review and has or uses an item, or "" if the item needs no review.
func (r *reviewSet) groupOf(a api.Address) string {
	if group := r.groups[a.Group]; group != "" || len(r.groups) == 0 {
		return group
	}
	if reason := r.useOf(a); reason != nil {
		return reason.group
	}
	return ""
}

// useOf returns the reference through which an item outside of r.groups needs review, or nil. The references of
// drafts count, or an author could change what a draft refers to after its review.
func (r *reviewSet) useOf(a api.Address) *use {
	if len(r.groups) == 0 || r.groups[a.Group] != "" {
		return nil
	}
	if !r.view.IsDraft() && !r.service.dependants.referrersIn(r.view).Has(nameOf(a).target()) {
		return nil // without a search through all items under review
	}
	if r.uses == nil {
		r.uses = r.service.uses.get(r, false /* onlyServed */)
	}
	return r.uses.of(a)
}

// firstUse returns the first result of useOf for the items of ops that is not nil.
func (r *reviewSet) firstUse(ops []table.Op) *use {
	for i := range ops {
		if reason := r.useOf(ops[i].Address); reason != nil {
			return reason
		}
	}
	return nil
}

// listed returns an item as lists show it, with the group that requires its review.
func (r *reviewSet) listed(row *table.Row) api.Item {
	item := listed(r.view, row)
	item.Review = r.groupOf(row.Address)
	return item
}

// mark tells the applier which ops need review. It can read only the setting of an item's own group.
func (r *reviewSet) mark(ops []table.Op) {
	for i := range ops {
		ops[i].UsedBy = r.groupOf(ops[i].Address)
	}
}

// holdsSchedule reports whether an item's scheduled release must not be published, because it has had no review.
func (r *reviewSet) holdsSchedule(row *table.Row) bool {
	return !row.HasReviewedSchedule() && r.groupOf(row.Address) != ""
}

// checkDryRun returns the error with which the applier would reject ops for lack of a review, or for a conflict.
func (r *reviewSet) checkDryRun(ctx context.Context, ops []table.Op) error {
	r.mark(ops)
	preview := table.NewPreview(r.view)
	preview.Actor = auth.FromContext(ctx).Actor()
	for _, op := range ops {
		if err := preview.Apply(op); api.NeedsReview(err) || table.NeedsForce(err) {
			return err
		}
	}
	return nil
}

// groupServedIn returns a group that requires review and whose clients get a value from the area itself, or "".
func (r *reviewSet) groupServedIn(area string) (group string) {
	if len(r.groups) == 0 {
		return ""
	}
	indexOf(r.view).AscendIn(area, "", "", func(_ string, row *table.Row) bool {
		if row.Release != nil || row.Scheduled != nil || len(row.Gray) > 0 {
			group = r.groupOf(row.Address)
		}
		return group == ""
	})
	return group
}

// checkScopes rejects the change of a scope if it may move clients to other values of a group that requires review.
// scope is nil for a deletion. One scope can take clients from any other, so the areas of all count.
func (r *reviewSet) checkScopes(name string, scope *api.Scope) error {
	scopes := indexOf(r.view).Scopes()
	at := slices.IndexFunc(scopes, func(s api.Scope) bool { return s.Name == name })
	isUnchanged := at >= 0 && scope != nil && isSameScope(&scopes[at], scope)
	if isUnchanged || (at < 0 && scope == nil) {
		return nil
	}

	if scope != nil {
		scopes = append(slices.Clone(scopes), *scope)
	}
	checked := map[string]bool{areasapi.Root: true} // every client inherits from the root
	for i := range scopes {
		for _, area := range areas.TreeOf(r.view).Levels(scopes[i].Area) {
			if checked[area] {
				break
			}
			checked[area] = true
			if group := r.groupServedIn(area); group != "" {
				return table.ErrUnreviewable(group, fmt.Sprintf("changing the scope %s, while area %s has values of its own,", name, area))
			}
		}
	}
	return nil
}

func isSameScope(a, b *api.Scope) bool {
	sameLabels := maps.EqualFunc(a.Rule.Labels, b.Rule.Labels, slices.Equal)
	sameRule := sameLabels && slices.Equal(a.Rule.IPs, b.Rule.IPs) && a.Rule.Percent == b.Rule.Percent
	return sameRule && a.Area == b.Area && a.Priority == b.Priority
}

// checkChange rejects what the applier cannot see of a change: what it does to areas, to the references that its
// rollbacks bring back, and to items that have come under review since its ops were marked. The change's guard
// repeats this check after a concurrent change of those references.
func (r *reviewSet) checkChange(ctx context.Context, ops []table.Op, c *comparison) error {
	if len(r.groups) == 0 {
		return nil
	}

	if slices.ContainsFunc(ops, func(op table.Op) bool { return op.UsedBy == "" && r.groupOf(op.Address) != "" }) {
		if err := r.checkDryRun(ctx, slices.Clone(ops)); err != nil {
			return err
		}
	}
	for _, area := range slices.Sorted(maps.Keys(c.swappedAncestors())) {
		if group := r.groupServedIn(area); group != "" {
			return table.ErrUnreviewable(group, "changing which areas inherit from "+area)
		}
	}
	if err := r.checkNamedAreas(c); err != nil {
		return err
	}
	for i := range ops {
		op := &ops[i]
		if group := r.groupOf(op.Address); group != "" && op.Verb == table.DoRollback {
			if err := r.checkRollback(op, group, c.after); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkNamedAreas rejects the creation or deletion of an area that a reference under review names.
func (r *reviewSet) checkNamedAreas(c *comparison) error {
	if len(c.addedOrRemoved) == 0 {
		return nil
	}

	for _, row := range c.checker.referrersIn(r.view).Of(c.areaTargets()) {
		group := r.groupOf(row.Address)
		if group == "" {
			continue
		}
		for _, refs := range c.referencesOf(c.before, row) {
			if i := slices.IndexFunc(refs.areas, func(area string) bool { return c.addedOrRemoved[area] }); i >= 0 {
				return table.ErrUnreviewable(group, "creating or deleting the area "+refs.areas[i]+", which a reference names,")
			}
		}
	}
	return nil
}

// withReferrer adds to a rejection the item whose reference has caused it, if the caller may read that item.
func withReferrer(ctx context.Context, authorizer auth.Authorizer, err error, referrer api.Address) error {
	if !auth.May(ctx, authorizer, api.GetItem.Needs(&api.ItemRequest{Address: referrer})) {
		return err
	}

	explained := *errs.From(err)
	explained.Message += " (the reference is in a release or a draft of " + referrer.Path() + ")"
	return &explained
}

// withReviewSet calls fn with the set of the latest state.
func withReviewSet(ctx context.Context, s *Service, fn func(*reviewSet) error) error {
	return replica.WithView(ctx, s.replica, replica.Linearizable, func(v *state.View) error { return fn(newReviewSet(s, v)) })
}

// warnings says what keeps the changes of a group that requires review from going out.
func (r *reviewSet) warnings(group string) (warnings []string) {
	if auth.AllowsAll(r.service.auth) {
		warnings = append(warnings, "authentication is disabled, so there is no second user, and no change of group "+group+
			" can be published; run nekoq auth enable")
	}

	for due := range table.AllDue(r.view) {
		row, ok := indexOf(r.view).ItemAt(due.Key)
		if ok && row.Scheduled != nil && r.holdsSchedule(row) && r.groupOf(row.Address) == group {
			warnings = append(warnings, "the scheduled release of "+row.Path()+" has had no review, and will not be published; "+heldScheduleRemedy)
		}
		if len(warnings) == maxScheduleNotices {
			break
		}
	}
	return warnings
}

const heldScheduleRemedy = "cancel it, which makes it the draft, and have a user other than its author schedule that"
