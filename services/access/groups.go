package access

import (
	"context"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
)

func shownGroup(g *accesstable.Group) *api.UserGroup {
	return &api.UserGroup{Name: g.Name, Members: append([]string{}, g.Members...), Roles: append([]string{}, g.Roles...), Description: g.Description}
}

func (s *Service) listGroups(ctx context.Context, _ *operation.Empty) (*api.UserGroupList, error) {
	d, err := s.newest(ctx)
	if err != nil {
		return nil, err
	}

	out, sight := &api.UserGroupList{Groups: []api.UserGroup{}}, auth.SightOf(ctx, "auth", "groups")
	for _, g := range d.Groups() {
		if sight.Shows(g.Name) {
			out.Groups = append(out.Groups, *shownGroup(g))
		}
	}
	return out, nil
}

func (s *Service) setGroup(ctx context.Context, r *api.SetUserGroupRequest) (*api.UserGroup, error) {
	p := accesstable.GroupSettings{Group: accesstable.Group{Name: r.Group}, Add: r.Add, Remove: r.Remove}
	if r.New {
		p.Changes |= accesstable.MustBeNew
	}
	if r.Members != nil {
		p.Changes |= accesstable.SetMembers
		p.Members = *r.Members
	}
	if r.Roles != nil {
		p.Changes |= accesstable.SetRoles
		p.Roles = *r.Roles
	}
	if r.Description != nil {
		p.Changes |= accesstable.SetDescription
		p.Description = *r.Description
	}

	g, _, err := replica.SubmitFor[accesstable.Group](ctx, *s.replica.Load(), accesstable.KindGroupSet, &p)
	if err != nil {
		return nil, err
	}
	return shownGroup(&g), nil
}

func (s *Service) deleteGroup(ctx context.Context, r *api.UserGroupRequest) (*operation.Empty, error) {
	_, err := replica.Submit(ctx, *s.replica.Load(), accesstable.KindGroupDelete, record.Encode(&accesstable.Name{Name: r.Group}))
	return &operation.Empty{}, err
}
