package naming

import (
	"context"
	"strings"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/auth"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// consulClientPrefix starts the client IDs of Consul's agent API. They have no owner: as in Consul, any
// token that may write the service can register, report and deregister.
const consulClientPrefix = "consul/"

// consulDataPrefix begins the data of an instance that the Consul listener has registered.
const consulDataPrefix = `{"consul":`

// clusterVersion returns 0 if the state cannot be read.
func (s *Service) clusterVersion() uint32 {
	version, _ := replica.Read(context.Background(), s.deps.Replica, replica.Stale, (*state.View).ClusterVersion)
	return version
}

// ownerFor returns the owner of the client under which the caller registers. A client from before the
// upgrade, or from while authentication was off, stays without one for those who may write all its services.
func (s *Service) ownerFor(ctx context.Context, client string) string {
	p := auth.FromContext(ctx)
	if auth.AllowsAll(s.deps.Auth) || p.Door == "internal" || strings.HasPrefix(client, consulClientPrefix) {
		return ""
	}
	if s.registry.FindClient(client, p.Name) == client && auth.May(ctx, s.deps.Auth, s.clientDemands(ctx, client)) {
		return ""
	}
	return p.Name
}

func isForeign(ctx context.Context, owner string) bool {
	return owner != "" && owner != auth.FromContext(ctx).Name
}

// demandOn returns the permission to change the instances of owner in a service. Other users need admin.
func demandOn(ctx context.Context, area, service, owner string) []auth.Demand {
	needs := api.Deregister.Needs(&api.DeregisterRequest{Area: area, Service: service})
	if isForeign(ctx, owner) {
		needs[0].Action = auth.Admin
	}
	return needs
}

// clientDemands returns the permissions to change the instances of each service that a client has registered.
func (s *Service) clientDemands(ctx context.Context, key string) (demands []auth.Demand) {
	_, owner := registry.SplitKey(key)
	for _, x := range s.registry.ServicesOf(key) {
		demands = append(demands, demandOn(ctx, x.Area, x.Service, owner)...)
	}
	return demands
}

// authorizeInstance rejects a change of another user's instance, unless the caller administers the
// service. It returns the instance's owner.
func (s *Service) authorizeInstance(ctx context.Context, area, lower, id string) (owner string, err error) {
	owner = s.registry.OwnerOf(area, lower, id)
	if !isForeign(ctx, owner) {
		return owner, nil
	}
	return owner, auth.Require(ctx, s.deps.Auth, demandOn(ctx, area, lower, owner))
}

// authorizeRegistration checks what a registration replaces and claims. The Consul listener reads an
// instance's catalog node from its client ID and data, so only who may write nodes can set them elsewhere.
func (s *Service) authorizeRegistration(ctx context.Context, client string, x *registry.Registration) error {
	lower := strings.ToLower(x.Service)
	namesAgent := strings.HasPrefix(client, consulClientPrefix)
	_, err := s.authorizeInstance(ctx, x.Area, lower, x.Spec.ID)
	if err != nil || (!namesAgent && !strings.HasPrefix(x.Spec.Data, consulDataPrefix)) || auth.FromContext(ctx).Door == "consul" {
		return err
	}

	if old, _ := s.catalog.findInstance(x.Area, lower, x.Spec.ID); old.Data == x.Spec.Data && (!namesAgent || old.Client == client) {
		return nil
	}
	return auth.Require(ctx, s.deps.Auth, demandOn(ctx, x.Area, consulNodes, ""))
}
