package hosts

import (
	"context"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Authenticate verifies the key of a host.
func (s *Service) Authenticate(ctx context.Context, key api.HostKey, addr string) (auth.Principal, error) {
	return s.agents.Authenticate(ctx, key, addr)
}

// IsHost reports whether a caller authenticated with a host key.
func (s *Service) IsHost(p auth.Principal) bool { return agents.IsHost(&p) }

// NameOf returns the name of the host whose key a caller has sent, and "" for any other caller.
func NameOf(p auth.Principal) string { return agents.NameOf(&p) }

// AllowHost decides what a host may do: report on itself, and what its own apps need. Roles do not apply.
func (s *Service) AllowHost(p auth.Principal, a auth.Action, r auth.Resource) error {
	if r == api.AgentResource {
		return nil // these operations look the host up themselves
	}

	return s.platform.Read(context.Background(), replica.Stale, func(view *state.View) error {
		host, err := agents.HostOf(&p, view)
		if err != nil {
			return err
		}
		if r == auth.LoggedIn().Resource || (r.Service == "system" && r.Kind == "session") || s.apps.HostMay(view, host, a, r) {
			return nil
		}
		return errs.New(errs.Forbidden, "host %q may not %s %s: a host key allows only what the host's own apps need", host.Name, a, r)
	})
}

// CheckInstance returns a forbidden error unless the calling host may be an instance of a service now.
func (s *Service) CheckInstance(ctx context.Context, area, service string) error {
	return agents.ReadAsCaller(ctx, &s.platform, replica.Stale, func(view *state.View, host *table.Host) error {
		return s.apps.CheckInstance(view, host, api.AppRef{Area: area, Name: service})
	})
}

// WasRemoved reports whether the actor of the write at a revision was a host that has been removed since.
// An actor does not distinguish a host from a user named host:NAME, so isUser must rule that out.
func WasRemoved(ctx context.Context, r replica.Viewer, actor string, revision uint64, isUser func(name string) bool) bool {
	principal, name, ok := agents.ParseActor(actor)
	if !ok || isUser(principal) {
		return false
	}
	view, _, err := r.View(ctx, replica.Stale)
	if err != nil {
		return false
	}
	defer view.Release()

	host, err := table.GetHost(view, name)
	return errs.Has(err, errs.NotFound) || (err == nil && host.Revision > revision)
}
