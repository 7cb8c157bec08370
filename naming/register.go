package naming

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
)

// Register registers the instances of a client. If any instance is invalid, none is registered. Ephemeral
// instances need no leader.
func (s *Service) Register(ctx context.Context, req *api.RegisterRequest) (*api.Registered, error) {
	cfg := s.cfg.Load()
	if n := len(req.Instances); n == 0 || n > maxRegistrations {
		return nil, errs.Invalid("instances", n, "1 to 1000 instances")
	}
	if n := len(req.Tokens); n != 0 && n != len(req.Instances) {
		return nil, errs.Invalid("tokens", n, "one token for each instance, or none")
	}
	host := s.callingHost(ctx)
	client := host.client(req.Client)
	if client != "" {
		if err := checkID("client", client); err != nil {
			return nil, err
		}
	}

	c := normalizer{s: s, cfg: cfg, caller: callerIP(ctx, req.Caller), times: req.Times, areas: auth.FromContext(ctx).Areas}
	list := make([]registry.Registration, len(req.Instances))
	owner := s.ownerFor(ctx, client)
	persistent := 0
	for i := range req.Instances {
		var err error
		list[i], err = c.normalize("", &req.Instances[i])
		if err != nil && len(req.Instances) > 1 { // build the field prefix only on failure, to save allocations
			list[i], err = c.normalize("instances["+itoa(i)+"].", &req.Instances[i])
		}
		if err != nil {
			return nil, err
		}
		list[i].Owner = owner
		if err := s.authorizeRegistration(ctx, client, &list[i]); err != nil {
			return nil, err
		}
		if err := s.sealChecks(&list[i]); err != nil {
			return nil, err
		}
		if list[i].Spec.Persistent {
			persistent++
		}
	}

	if req.New && persistent == 0 {
		return nil, errs.Invalid("new", true, "new only with persistent instances, because nodes register the others without coordination")
	}
	if err := s.checkHeap(ctx, client, list); err != nil {
		return nil, err
	}

	resp := &api.Registered{
		Instances: make([]api.RegisteredInstance, len(list)),
		Interval:  operation.Duration(s.heartbeatInterval(list[0].Times)),
	}
	for i, x := range list {
		resp.Instances[i] = api.RegisteredInstance{Service: x.Service, Area: x.Area, ID: x.Spec.ID, Client: client}
		if client == "" {
			resp.Instances[i].Client = registry.OwnClient(x.Area, x.Service, x.Spec.ID)
		}
	}
	if persistent == 0 {
		s.clients.recordConnection(ctx, client)
		if err := restoreTokens(list, req.Tokens); err != nil {
			return nil, err
		}
	}
	if host != "" {
		return resp, s.registerForHost(ctx, host, req.Times, list, resp)
	}

	if persistent != 0 && persistent != len(list) {
		return nil, errs.Invalid("persistent", itoa(persistent)+" of "+itoa(len(list)),
			"either all or none of the instances in a request to be persistent")
	}
	release, err := s.admitInstances(ctx, list)
	if err != nil {
		return nil, err
	}
	defer release()

	if persistent != 0 {
		return resp, s.registerPersistent(ctx, client, list, req, resp)
	}
	if err := s.registerEphemeral(ctx, client, list, req.KeptChecks, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// checkHeap rejects registrations while memory is short, except the node's own and those that change nothing.
func (s *Service) checkHeap(ctx context.Context, client string, list []registry.Registration) error {
	err := memory.CheckHeap()
	if err == nil || s.isSelf(ctx, list) || s.registry.HasUnchanged(s.registryClient(client, list), list) {
		return nil
	}
	return err
}

// registerEphemeral stores instances in the registry, and sets their tokens in out.
func (s *Service) registerEphemeral(
	ctx context.Context, client string, list []registry.Registration, keptChecks []string, out *api.Registered,
) error {
	if err := s.rejectShadowed(list); err != nil {
		return err
	}

	s.forceNewVersionsIfPartitioned(list)
	client = s.registryClient(client, list)
	for i := range list {
		if !s.registry.IsSuperseded(client, &list[i]) {
			s.dropStaleResults(ctx, &list[i])
		}
	}
	for i, v := range s.registry.Register(client, list) {
		out.Instances[i].Token = v.String()
		if !s.registry.IsSuperseded(client, &list[i]) {
			s.startTTLs(&list[i], keptChecks)
		}
	}

	if s.leaving.Load() { // checked last, so that HandOver sees whatever is confirmed
		return errs.New(errs.ShuttingDown, "node %s was removed from the cluster; use another node", s.deps.NodeID)
	}
	return nil
}

// dropStaleResults deletes the results of the checks that a registration adds or removes, so that a
// re-added check starts with its initial status.
func (s *Service) dropStaleResults(ctx context.Context, x *registry.Registration) {
	if len(x.Spec.Checks) == 0 {
		return
	}
	lower := strings.ToLower(x.Service)
	old, ok := s.catalog.findInstance(x.Area, lower, x.Spec.ID)
	if !ok {
		return
	}

	keep := func(name string) bool {
		isNamed := func(c api.Check) bool { return c.Name == name }
		return slices.ContainsFunc(old.Checks, isNamed) && slices.ContainsFunc(x.Spec.Checks, isNamed)
	}
	if slices.ContainsFunc(s.registry.Results(x.Area, lower, x.Spec.ID), func(r registry.Result) bool { return !keep(r.Check) }) {
		defer s.catalog.lockResults(ctx, &old)()
		s.registry.KeepResults(x.Area, lower, x.Spec.ID, keep)
	}
}

// startTTLs restarts the timers of a registration's ttl checks, except those named in kept.
func (s *Service) startTTLs(x *registry.Registration, kept []string) {
	for i := range x.Spec.Checks {
		if c := &x.Spec.Checks[i]; isTTL(*c) && !slices.Contains(kept, c.Name) {
			s.ttls.renew(checkKey{x.Area, strings.ToLower(x.Service), x.Spec.ID, c.Name}, c, s.clock.Now())
		}
	}
}

// forceNewVersionsIfPartitioned gives instances that never expire a new version while a peer is
// unreachable, so that they win against an earlier deregistration on that peer. Other instances do not
// need this, because their next heartbeat asks the client to register again.
func (s *Service) forceNewVersionsIfPartitioned(list []registry.Registration) {
	neverExpires := func(x registry.Registration) bool { return x.Times.Remove == 0 }
	if s.mesh == nil || !slices.ContainsFunc(list, neverExpires) || s.mesh.FollowsAllPeers() {
		return
	}
	for i, x := range list {
		list[i].ForceNewVersion = neverExpires(x)
	}
}

// registryClient returns the client ID to store in the registry, which is "" for an instance that is its own client.
func (s *Service) registryClient(client string, list []registry.Registration) string {
	if len(list) == 1 && client == registry.OwnClient(list[0].Area, list[0].Service, list[0].Spec.ID) {
		return ""
	}
	return client
}

// rejectShadowed rejects an ephemeral instance that a persistent instance with the same ID would shadow.
func (s *Service) rejectShadowed(list []registry.Registration) error {
	d := s.catalog.directory()
	for _, x := range list {
		if d.Instance(x.Area, strings.ToLower(x.Service), x.Spec.ID) != nil {
			return errs.New(errs.Conflict,
				"id: %q of service %q is a persistent instance; deregister it first, or register it with persistent = true", x.Spec.ID, x.Service).
				With(errs.Detail{Field: "id", Value: x.Spec.ID})
		}
	}
	return nil
}

// heartbeatInterval returns a third of the first heartbeat timeout, but no more than the configured interval.
func (s *Service) heartbeatInterval(t registry.Timeouts) time.Duration {
	maxInterval := s.cfg.Load().HeartbeatInterval
	if timeout := cmp.Or(t.Unhealthy, t.Remove); timeout > 0 {
		return min(maxInterval, time.Duration(timeout)*100*time.Millisecond/3)
	}
	return maxInterval
}

// Heartbeat keeps the instances of a client alive. It returns errs.RegisterAgain if this node does not
// know the client or one of its tokens.
func (s *Service) Heartbeat(ctx context.Context, req *api.HeartbeatRequest) (*api.HeartbeatAnswer, error) {
	host := s.callingHost(ctx)
	if host != "" {
		s.deregisterForbidden(ctx, host, host.client(req.Client))
	}
	client := s.registry.FindClient(host.client(req.Client), auth.FromContext(ctx).Name)
	if err := s.authorizeHeartbeat(ctx, client); err != nil {
		return nil, err
	}

	versions := make([]registry.Version, len(req.Tokens))
	for i, token := range req.Tokens {
		v, ok := registry.ParseVersion(token)
		if !ok {
			return nil, errs.Invalid("tokens", token, "the tokens that the registration returned")
		}
		versions[i] = v
	}

	s.clients.recordConnection(ctx, host.client(req.Client))
	beat := s.registry.Heartbeat(client, versions)
	if beat.Missing && beat.ReplacedBy == "" {
		return nil, errRegisterAgain(req.Client)
	}

	if beat.ReplacedBy != "" {
		return nil, errs.New(errs.Conflict,
			"client: another process, %q, has since registered an instance of %q; unless it is the successor, give each its own instance ID",
			beat.ReplacedBy, req.Client).
			With(errs.Detail{Field: "client", Value: req.Client, Help: "register again only if this process should own the instance"})
	}

	interval := s.cfg.Load().HeartbeatInterval
	if beat.Timeout > 0 {
		interval = min(interval, beat.Timeout/3)
	}
	return &api.HeartbeatAnswer{Instances: beat.Instances, Interval: operation.Duration(interval)}, nil
}

// authorizeHeartbeat requires permission on one of the client's services, because anybody may have added
// a service to a client without an owner. The caller's own client may have expired while another user has
// one with the same ID, so that denial tells it to register again.
func (s *Service) authorizeHeartbeat(ctx context.Context, key string) error {
	if auth.AllowsAll(s.deps.Auth) {
		return nil
	}

	err := auth.AskAny(ctx, s.deps.Auth, s.clientDemands(ctx, key))
	if client, owner := registry.SplitKey(key); err != nil && isForeign(ctx, owner) {
		return errRegisterAgain(client)
	}
	return err
}

func errRegisterAgain(client string) error {
	return errs.New(errs.RegisterAgain, "client: this node does not have the registrations of %q; register its instances again", client).
		With(errs.Detail{Field: "client", Value: client, Help: "POST /v1/naming/instances"})
}

// Deregister removes an instance. It is not an error if the instance is missing, or has passed to another client.
func (s *Service) Deregister(ctx context.Context, req *api.DeregisterRequest) (*api.Deregistered, error) {
	if err := api.CheckService("service", req.Service); err != nil {
		return nil, err
	}
	area, lower := cmp.Or(req.Area, rootArea), strings.ToLower(req.Service)
	if err := s.checkOwnInstance(s.callingHost(ctx), area, lower, req.ID); err != nil {
		return nil, err
	}

	// Otherwise a persistent instance that was just registered through another node would stay, without an error.
	if _, known := s.catalog.findInstance(area, lower, req.ID); !known {
		s.catalog.tryCatchUp(ctx)
	}

	client := s.clients.actingClient(ctx, s.callingHost(ctx), req.Client, area, lower, req.ID)
	holdsEphemeral := client != "" && s.registry.ClientOf(area, lower, req.ID) == client
	if !holdsEphemeral && s.catalog.directory().Instance(area, lower, req.ID) != nil {
		return s.deregisterPersistent(ctx, client, area, lower, req.ID)
	}
	if !holdsEphemeral && client != "" {
		return &api.Deregistered{}, nil
	}

	if _, err := s.authorizeInstance(ctx, area, lower, req.ID); err != nil {
		return nil, err
	}
	return &api.Deregistered{Instances: s.catalog.deregisterEphemeral(ctx, client, area, lower, req.ID)}, nil
}

// DeregisterClient removes all instances of a client. Knowing its ID proves nothing, because queries return it.
func (s *Service) DeregisterClient(ctx context.Context, req *api.DeregisterClientRequest) (*api.Deregistered, error) {
	client := s.registry.FindClient(s.callingHost(ctx).client(req.Client), auth.FromContext(ctx).Name)
	if err := auth.Require(ctx, s.deps.Auth, s.clientDemands(ctx, client)); err != nil {
		return nil, err
	}

	chunk, removed := s.registry.DeregisterClient(client)
	s.catalog.pushTombstones(ctx, chunk)
	return &api.Deregistered{Instances: removed}, nil
}

// maxOutputBytes is the length to which a reported check output is truncated.
const maxOutputBytes = 8 << 10

// Report stores the result of a check that the instance runs itself. For a ttl check it also acts as a heartbeat.
func (s *Service) Report(ctx context.Context, req *api.ReportRequest) (*operation.Empty, error) {
	if err := api.CheckService("service", req.Service); err != nil {
		return nil, err
	}
	switch req.Status {
	case api.Passing, api.Warning, api.Critical:
	default:
		return nil, errs.Invalid("status", req.Status, "passing, warning or critical")
	}

	area, lower := cmp.Or(req.Area, rootArea), strings.ToLower(req.Service)
	if err := s.checkOwnInstance(s.callingHost(ctx), area, lower, req.ID); err != nil {
		return nil, err
	}
	client := s.clients.actingClient(ctx, s.callingHost(ctx), req.Client, area, lower, req.ID)
	if err := s.catalog.rejectReplaced(client, area, lower, req.ID); err != nil {
		return nil, err
	}
	owner, err := s.authorizeInstance(ctx, area, lower, req.ID)
	if err != nil {
		return nil, err
	}
	x, ok := s.catalog.findInstance(area, lower, req.ID)
	if !ok {
		return nil, errRegisterAgain(registry.OwnClient(area, lower, req.ID))
	}
	name := cmp.Or(req.Check, "ttl")
	i := slices.IndexFunc(x.Checks, func(c api.Check) bool { return c.Name == name })
	if i < 0 && req.Check == "" {
		i = slices.IndexFunc(x.Checks, isTTL)
	}
	if i < 0 {
		return nil, errs.New(errs.NotFound, "check: instance %q of service %q has no check %q", req.ID, req.Service, name).
			With(errs.Detail{Field: "check", Value: name})
	}

	check := &x.Checks[i]
	if isStatic(*check) {
		return nil, errs.New(errs.Conflict, "check: %q is static; register the instance again with another initial status", name)
	}
	if check.Type == "ttl" && !x.Persistent {
		if beat := s.registry.Heartbeat(registry.ClientKey(x.Client, owner), nil); beat.Instances == 0 {
			return nil, errRegisterAgain(x.Client)
		}
		s.ttls.renew(checkKey{area, lower, req.ID, check.Name}, check, s.clock.Now())
	}
	output := req.Output
	if len(output) > maxOutputBytes {
		output = strings.ToValidUTF8(output[:maxOutputBytes], "")
	}
	result := registry.Result{
		Check:  check.Name,
		Status: registry.StatusOf(req.Status),
		Output: output,
		Since:  s.clock.Now().UTC(),
		Node:   s.deps.NodeID,
	}
	result.Conclusive = req.Status == api.Critical
	s.catalog.setResult(ctx, &x, result, registry.StatusOf(initialStatus(check, x.Persistent)))
	return &operation.Empty{}, nil
}

// LockInstances excludes the other nodes' callers with the same key, and gives this node their changes of
// ephemeral instances. That holds among the nodes that reach each other; it needs no quorum.
func (s *Service) LockInstances(ctx context.Context, key string) (unlock func()) {
	return s.catalog.lock(ctx, key)
}

// hostPort returns an instance's first address and its port, the form by which overrides and checks refer to it.
func hostPort(in *api.InstanceSpec) string {
	if len(in.Addresses) == 0 {
		return ""
	}
	return net.JoinHostPort(in.Addresses[0], itoa(in.Port))
}
