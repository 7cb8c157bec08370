package config

import (
	"context"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// GroupPut sets a group's description, the groups that it includes, and whether it requires review. These
// settings apply in every area.
func (s *Service) GroupPut(ctx context.Context, g api.Group) (*api.Group, error) {
	if err := api.CheckGroup("name", g.Name); err != nil {
		return nil, err
	}
	if err := checkText("description", g.Description); err != nil {
		return nil, err
	}

	if len(g.Quotes) > api.MaxQuotes {
		return nil, errs.Invalid("quotes", len(g.Quotes), "at most "+itoa(api.MaxQuotes)+" groups")
	}
	seen := map[string]bool{g.Name: true}
	for _, included := range g.Quotes {
		if err := api.CheckGroup("quotes", included); err != nil {
			return nil, err
		}
		if seen[included] {
			return nil, errs.Invalid("quotes", included, "other groups, without duplicates")
		}
		seen[included] = true
	}

	g.Stamp = api.Stamp{}
	to := replica.Conditional(s.replica, g.New, g.IfRevision, state.RowByName(table.Groups, "group", g.Name))
	stored, _, err := replica.SubmitFor[table.Group](ctx, to, table.KindGroupPut, (*table.Group)(&g))
	out := (*api.Group)(&stored)
	if out.RequiresReview() {
		_ = withReviewSet(ctx, s, func(r *reviewSet) error { // the change itself has succeeded
			out.Warnings = r.warnings(g.Name)
			return nil
		})
	}
	return out, err
}

// ScopePut creates or replaces a scope: a rule that selects the area for clients that name none.
func (s *Service) ScopePut(ctx context.Context, scope api.Scope) (*api.Scope, error) {
	if err := api.CheckGroup("name", scope.Name); err != nil {
		return nil, err
	}
	if err := areasapi.CheckName("area", scope.Area); err != nil {
		return nil, err
	}
	if err := scope.Rule.Check("rule"); err != nil {
		return nil, err
	}
	if err := withReviewSet(ctx, s, func(r *reviewSet) error { return r.checkScopes(scope.Name, &scope) }); err != nil {
		return nil, err
	}

	to, err := s.scopeProposer(ctx, &scope)
	if err != nil {
		return nil, err
	}

	scope.Stamp = api.Stamp{}
	stored, _, err := replica.SubmitFor[table.Scope](ctx, to, table.KindScopePut, (*table.Scope)(&scope))
	return (*api.Scope)(&stored), err
}

// scopeProposer enforces the conditions of a request. An older node cannot apply one on the revision of a scope, so during
// an upgrade this node checks that itself, which misses only a simultaneous change.
func (s *Service) scopeProposer(ctx context.Context, scope *api.Scope) (replica.Proposer, error) {
	row := state.RowByName(table.Scopes, "scope", scope.Name)
	unversioned := replica.CreateOnly(s.replica, scope.New, row)
	if scope.IfRevision == nil {
		return unversioned, nil
	}

	v, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	if v.ClusterVersion() >= clusterversion.ScopeRevisions {
		return replica.Conditional(s.replica, scope.New, scope.IfRevision, row), nil
	}

	row.Version = strconv.FormatUint(*scope.IfRevision, 10)
	return unversioned, state.Absent{row}.Check(v)
}

// GroupDelete deletes a group's settings, but not its items.
func (s *Service) GroupDelete(ctx context.Context, req api.NameRequest) (*api.Done, error) {
	return s.deleteNamed(ctx, table.KindGroupDelete, req.Name)
}

func (s *Service) deleteNamed(ctx context.Context, kind command.Kind, name string) (*api.Done, error) {
	if err := api.CheckGroup("name", name); err != nil {
		return nil, err
	}
	res, err := replica.Submit(ctx, s.replica, kind, record.Encode(&table.Name{Name: name}))
	return &api.Done{Revision: res.Revision}, err
}

// ScopeDelete deletes a scope.
func (s *Service) ScopeDelete(ctx context.Context, req api.NameRequest) (*api.Done, error) {
	if err := withReviewSet(ctx, s, func(r *reviewSet) error { return r.checkScopes(req.Name, nil) }); err != nil {
		return nil, err
	}
	return s.deleteNamed(ctx, table.KindScopeDelete, req.Name)
}
