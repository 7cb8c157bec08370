package server

import (
	"context"

	"nekoq/hosts"
	"nekoq/naming"
	"nekoq/services/auth"
)

// hostsForDiscovery implements naming.Hosts.
type hostsForDiscovery struct{ app *App }

func (hostsForDiscovery) NameOf(p auth.Principal) string { return hosts.NameOf(p) }

// CheckInstance is called only for a host, which the service hosts has authenticated.
func (h hostsForDiscovery) CheckInstance(ctx context.Context, area, service string) error {
	return Find[*hosts.Service](h.app).CheckInstance(ctx, area, service)
}

func (h hostsForDiscovery) WasRemoved(ctx context.Context, actor string, revision uint64) bool {
	return hosts.WasRemoved(ctx, h.app.replica, actor, revision, h.app.access.HasUser)
}

// deregisterHost takes a removed host out of discovery.
func (a *App) deregisterHost(ctx context.Context, host string) {
	if s := Find[*naming.Service](a); s != nil {
		s.DeregisterHost(ctx, host)
	}
}
