package areas

import (
	"context"
	"slices"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/warehouse/areas/api"
)

// An access rule on an area also applies to its descendants, so moving an area changes which rules cover it.

// denyRules is an authorizer that can name the caller's deny rule on an area.
type denyRules interface {
	DenyRuleOn(p auth.Principal, area string) string
}

// authorizeMove checks the permissions to change an area's parent. It returns the parent to set, or nil
// to leave it unchanged. Repeating the current parent requires no permission on it, because UI forms send
// it along with a new description.
func (s *Service) authorizeMove(ctx context.Context, req *api.UpdateRequest) (*string, error) {
	if req.Parent == nil || auth.AllowsAll(s.auth) {
		return req.Parent, nil
	}
	t, err := s.Tree(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}

	required := api.NeedsOfParent(*req.Parent)
	if current, ok := t.Get(req.Name); ok && current.Parent == *req.Parent && !auth.May(ctx, s.auth, required) {
		return nil, nil
	}

	lost := lostAncestors(t, req.Name, *req.Parent)
	for _, area := range lost {
		required = append(required, api.NeedsOfParent(area)...)
	}
	if err := auth.Ask(ctx, s.auth, required); err != nil {
		return nil, err
	}
	return req.Parent, s.checkDenyRules(ctx, req.Name, lost)
}

// authorizeDelete checks deny rules as for a move to the root, because a deleted area can be created again there.
func (s *Service) authorizeDelete(ctx context.Context, name string) error {
	if auth.AllowsAll(s.auth) {
		return nil
	}
	t, err := s.Tree(ctx, false /* stale */)
	if err != nil {
		return err
	}
	return s.checkDenyRules(ctx, name, lostAncestors(t, name, api.Root))
}

// lostAncestors returns the ancestors that an area would lose by moving below parent.
func lostAncestors(t *Tree, name, parent string) []string {
	after := t.Levels(parent)
	return slices.DeleteFunc(slices.Clone(t.Levels(name)), func(area string) bool {
		return area == name || area == api.Root || slices.Contains(after, area)
	})
}

// checkDenyRules rejects a caller who has a deny rule on one of the ancestors that the area would lose.
func (s *Service) checkDenyRules(ctx context.Context, name string, lost []string) error {
	rules, ok := s.auth.(denyRules)
	if !ok {
		return nil
	}

	p := auth.FromContext(ctx)
	for _, area := range lost {
		if rule := rules.DenyRuleOn(p, area); rule != "" {
			err := errs.New(errs.Forbidden,
				"%s may not move area %s out of %s: the rule %q would no longer apply to it; ask a user without that rule to move it",
				p.Name, name, area, rule)
			auth.Note(s.auth, p, api.Update.Needs(&api.UpdateRequest{Name: name})[0], err)
			return err
		}
	}
	return nil
}
