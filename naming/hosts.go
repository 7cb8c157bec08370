package naming

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/internal/leader"
	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// Hosts is what discovery needs to confine the key of a host to the host's own instances. Such an
// instance is ephemeral, has the host's name as its ID, and belongs to one of the host's clients.
type Hosts interface {
	// NameOf returns the name of a caller that has a host key, and otherwise "".
	NameOf(p auth.Principal) string
	// CheckInstance returns a forbidden error if the calling host may not be an instance of a service now.
	CheckInstance(ctx context.Context, area, service string) error
	// WasRemoved reports whether the actor of the write at a revision was a host that has been removed since.
	WasRemoved(ctx context.Context, actor string, revision uint64) bool
}

// hostName is the name of a calling host. It is empty for other callers, whom its methods do not restrict.
type hostName string

func (s *Service) callingHost(ctx context.Context) hostName {
	if s.deps.Hosts == nil {
		return ""
	}
	return hostName(s.deps.Hosts.NameOf(auth.FromContext(ctx)))
}

// clientPrefix returns the prefix of the host's client IDs. Agents of all versions choose such IDs themselves.
func (h hostName) clientPrefix() string { return "host " + string(h) + "@" }

// client moves a client ID into the host's namespace, so that a host cannot name anybody else's client.
func (h hostName) client(id string) string {
	if h == "" || strings.HasPrefix(id, h.clientPrefix()) {
		return id
	}
	return h.clientPrefix() + id
}

// checkOwnInstance rejects a host that names an instance other than its own.
func (s *Service) checkOwnInstance(host hostName, area, lower, id string) error {
	if host == "" {
		return nil
	}

	detail := errs.Detail{Field: "id", Value: id}
	if id != string(host) {
		return errs.New(errs.Forbidden,
			"id: the key of host %q may use only the instance ID %q, not %q; authenticate as a user for other instances",
			host, host, id).With(detail)
	}
	if x, ok := s.catalog.findInstance(area, lower, id); ok && !strings.HasPrefix(x.Client, host.clientPrefix()) {
		return errs.New(errs.Forbidden, "id: instance %q of service %q does not belong to the host of that name; deregister it as a user first",
			id, lower).With(detail)
	}
	return nil
}

// checkHostOptions rejects options that would let a host's instance outlast its heartbeats, draw the
// traffic of other instances, or make the nodes send requests.
func checkHostOptions(host hostName, in *api.InstanceSpec, times api.Times) error {
	var option string
	switch {
	case in.Persistent:
		option = "persistent"
	case times != api.Times{}:
		option = "forever, unhealthy_after or remove_after"
	case len(in.Checks) > 0:
		option = "checks"
	case in.Weight != nil && *in.Weight > 1:
		option = "a weight above 1"
	default:
		return nil
	}
	return errs.New(errs.Forbidden,
		"the key of host %q may not register an instance with %s; omit that, or authenticate as a user", host, option)
}

// withheldToken is the token of a registration that was left out. No instance has it, so each heartbeat
// makes the agent try again.
var withheldToken = registry.Version{Clock: 1, Run: 1}.String()

// registerForHost registers the instances of a host, and fills in their tokens. An agent repeats the
// registrations of all its apps in one request, so an app that is forbidden or over the limit is left out,
// and fails the request only if no other remains.
func (s *Service) registerForHost(
	ctx context.Context, host hostName, times api.Times, list []registry.Registration, out *api.Registered,
) error {
	for _, x := range list {
		if err := s.checkOwnInstance(host, x.Area, strings.ToLower(x.Service), x.Spec.ID); err != nil {
			return err
		}
		if err := checkHostOptions(host, x.Spec, times); err != nil {
			return err
		}
	}

	rejections := make([]error, len(list))
	for i := range list {
		out.Instances[i].Token = withheldToken
		rejections[i] = s.registerApp(ctx, list[i], &out.Instances[i])
	}
	if slices.Contains(rejections, nil) {
		return nil
	}
	return rejections[0]
}

// registerApp registers one instance of the calling host, and sets its token in out.
func (s *Service) registerApp(ctx context.Context, x registry.Registration, out *api.RegisteredInstance) error {
	if err := s.deps.Hosts.CheckInstance(ctx, x.Area, strings.ToLower(x.Service)); err != nil {
		return err
	}

	list := []registry.Registration{x}
	release, err := s.admitInstances(ctx, list)
	if err != nil {
		return err
	}
	defer release()

	out.Token = s.registry.Register(out.Client, list)[0].String()
	return nil
}

// deregisterForbidden deregisters a client's instances of the services that the calling host may no longer join.
func (s *Service) deregisterForbidden(ctx context.Context, host hostName, client string) {
	for _, x := range s.ClientInstances(client, true /* exact */) {
		if x.ID == string(host) && errs.Has(s.deps.Hosts.CheckInstance(ctx, x.Area, strings.ToLower(x.Service)), errs.Forbidden) {
			s.catalog.deregisterEphemeral(ctx, "" /* any client */, x.Area, strings.ToLower(x.Service), x.ID)
		}
	}
}

// DeregisterHost deregisters the instances of a host that has been removed. Every node calls it. It
// requires Deps.Hosts.
func (s *Service) DeregisterHost(ctx context.Context, host string) {
	for _, x := range s.ClientInstances(hostName(host).clientPrefix(), false /* exact */) {
		if x.ID == host {
			s.registry.Deregister(x.Area, strings.ToLower(x.Service), x.ID)
		}
	}
	s.deregisterOrphans(ctx)
}

// sweepOrphans runs on the leader, for the removals that happened before an upgrade or during an election.
func (s *Service) sweepOrphans(ctx context.Context, _ uint64) {
	loop := leader.Loop{Clock: s.clock}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		s.deregisterOrphans(ctx)
		return leader.Sleep(time.Minute)
	})
}

// deregisterOrphans deregisters the persistent instances of removed hosts. Earlier versions let a host's
// key register them.
func (s *Service) deregisterOrphans(ctx context.Context) {
	ctx = replica.AsNode(ctx, "naming")
	s.catalog.directory().AllInstances(func(area, lower string, x *table.Instance) {
		if !s.deps.Hosts.WasRemoved(ctx, x.Actor, x.Revision) {
			return
		}
		if _, err := s.deregisterPersistent(ctx, "" /* any client */, area, lower, x.ID); err != nil && ctx.Err() == nil {
			s.log.Warn("cannot deregister an instance of a removed host; the leader will retry",
				"area", area, "service", lower, "id", x.ID, "error", err)
		}
	})
}
