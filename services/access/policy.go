package access

import (
	"context"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
)

// isInternal reports whether a listener name marks the cluster's own requests, which need no permissions.
func isInternal(listener string) bool { return listener == "internal" || listener == "peer" }

// IsOff implements auth.Policy.
func (s *Service) IsOff() bool {
	d := s.store.directory()
	return d != nil && !d.Enabled && !s.authorizer.isAuthRequired()
}

// guardOff is allocated once and shared by the writes made while authentication is disabled.
var guardOff = accesstable.GuardOff()

// Guard implements auth.Policy. A write that was allowed while authentication was disabled must not be
// applied after it is enabled. No guard is used before the first user is created, because authentication
// cannot be enabled without one.
func (s *Service) Guard() *command.Guard {
	d := s.store.directory()
	switch {
	case d == nil || (!d.Enabled && d.Revision == accesstable.FirstRevision):
		return nil
	case !d.Enabled:
		return guardOff
	}
	return d.Guard()
}

// Version implements auth.Policy.
func (s *Service) Version() any { return s.store.directory() }

// Outdated implements auth.Policy.
func (s *Service) Outdated(err error) bool { return accesstable.Changed(err) }

// Allow implements auth.Authorizer. Before it denies an authenticated caller, it checks again after a
// linearizable read, because this node may be behind.
func (s *Service) Allow(ctx context.Context, p auth.Principal, a auth.Action, r auth.Resource) error {
	d := s.store.directory()
	switch {
	case isInternal(p.Door):
		return nil
	case d == nil:
		return errs.New(errs.Unavailable, "the node is starting")
	case !d.Enabled:
		return s.authorizer.authorizeWhileDisabled(p)
	}

	err := s.authorizer.authorize(d, &p, a, r)
	if err != nil && p.Name != auth.Anonymous && p.Name != "" && !auth.IsUnconfirmed(ctx) {
		// If the read fails, as it does without a quorum, the local decision stands. Otherwise it can change even with
		// the same directory, because it also depends on the areas and on the apps of a host.
		if newest, e := s.store.linearizableDirectory(ctx); e == nil {
			err = s.authorizer.authorize(newest, &p, a, r)
		}
	}
	if err != nil && p.Trial.Covers(a, r) {
		p.Trial.Exceed()
		return s.Allow(ctx, p, auth.Read, r)
	}
	if err == nil {
		p.Granted.Add(a, r)
	}
	return err
}

// Restriction implements auth.Restricter. A token that this node does not know counts as restricted.
func (s *Service) Restriction(p auth.Principal) string {
	d := s.store.directory()
	if p.Shown.Token == "" || d == nil {
		return p.Shown.Token
	}
	if perms, err := s.authorizer.permissionsOf(d, &p); err == nil && (perms.Token == nil || len(perms.Token.Rules) == 0) {
		return ""
	}
	return p.Shown.Token
}

// See implements auth.Policy. The local directory suffices, because it is at least as new as the one that
// denied the request.
func (s *Service) See(p auth.Principal, demand auth.Demand) []auth.Names {
	d := s.store.directory()
	if d == nil || !d.Enabled {
		return nil
	}
	perms, err := s.authorizer.permissionsOf(d, &p)
	if err != nil || s.policyAge.check(demand.Resource.Service) != nil {
		return nil
	}
	q := s.authorizer.buildQuestion(perms, &p, demand.Action, demand.Resource)
	return policy.Back(demand.Resource, perms.Within(&q))
}

// BesideEtcd returns the authorizer for the etcd listener. That listener checks users and roles itself,
// so the authorizer only enforces auth.required and Insist.
func (s *Service) BesideEtcd() auth.Authorizer {
	if !s.authorizer.isAuthRequired() {
		return auth.AllowAll{}
	}
	return etcdAuthorizer{store: s.store, authorizer: s.authorizer}
}

type etcdAuthorizer struct {
	store      *store
	authorizer *authorizer
}

// IsOff reports whether Allow has nothing to check, because the listener authenticates its clients.
func (a etcdAuthorizer) IsOff() bool {
	d := a.store.directory()
	return d != nil && d.Enabled
}

func (a etcdAuthorizer) Allow(_ context.Context, p auth.Principal, _ auth.Action, _ auth.Resource) error {
	if a.IsOff() {
		return nil
	}
	return a.authorizer.authorizeWhileDisabled(p)
}

// UseDoorNames registers a function that maps a listener's own resources to those that rules name. It
// must be called before any listener opens, because requests read the mappings without a lock.
func (s *Service) UseDoorNames(listener string, mapResource func(auth.Resource) auth.Resource) {
	s.authorizer.resourceMappers[listener] = mapResource
}

// DenyRuleOn returns a deny rule of the caller that names an area, and so applies to the areas below
// it. It returns "" if there is none.
func (s *Service) DenyRuleOn(p auth.Principal, area string) string {
	d := s.store.directory()
	if d == nil || !d.Enabled || isInternal(p.Door) {
		return ""
	}
	perms, err := s.authorizer.permissionsOf(d, &p)
	if err != nil {
		return "" // the caller has no permissions at all
	}
	return perms.DenyRuleOn(area)
}
