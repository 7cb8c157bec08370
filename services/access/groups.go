package access

import (
	"context"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

func toAPIGroup(g *accesstable.Group) *api.UserGroup {
	return &api.UserGroup{
		Name:        g.Name,
		Members:     append([]string{}, g.Members...),
		Roles:       append([]string{}, g.Roles...),
		Description: g.Description,
	}
}

func (s *Service) listGroups(ctx context.Context, _ *operation.Empty) (*api.UserGroupList, error) {
	d, err := s.store.linearizableDirectory(ctx)
	if err != nil {
		return nil, err
	}

	out := &api.UserGroupList{Groups: []api.UserGroup{}}
	visible := auth.SightOf(ctx, "auth", "groups")
	for _, g := range d.Groups() {
		if visible.Shows(g.Name) {
			out.Groups = append(out.Groups, *toAPIGroup(g))
		}
	}
	return out, nil
}

func (s *Service) setGroup(ctx context.Context, req *api.SetUserGroupRequest) (*api.UserGroup, error) {
	p := accesstable.GroupSettings{Group: accesstable.Group{Name: req.Group}, Add: req.Add, Remove: req.Remove}
	if req.New {
		p.Changes |= accesstable.MustBeNew
	}
	p.Changes |= setIfGiven(&p.Members, req.Members, accesstable.SetMembers)
	p.Changes |= setIfGiven(&p.Roles, req.Roles, accesstable.SetRoles)
	p.Changes |= setIfGiven(&p.Description, req.Description, accesstable.SetDescription)

	to := replica.Conditional(s.store.replica(), false, req.IfRoles, state.RowByName(accesstable.Groups, "group", req.Group))
	g, _, err := replica.SubmitFor[accesstable.Group](ctx, to, accesstable.KindGroupSet, &p)
	if err != nil {
		return nil, err
	}
	return toAPIGroup(&g), nil
}

func (s *Service) deleteGroup(ctx context.Context, req *api.UserGroupRequest) (*operation.Empty, error) {
	_, err := replica.Submit(ctx, s.store.replica(), accesstable.KindGroupDelete, record.Encode(&accesstable.Name{Name: req.Group}))
	return &operation.Empty{}, err
}
