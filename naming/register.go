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

// Register registers the instances of a process. All of them are checked first, and one that is
// not valid refuses them all. Ephemeral ones need no leader.
func (s *Service) Register(ctx context.Context, r *api.RegisterRequest) (*api.Registered, error) {
	cfg := s.cfg.Load()
	if n := len(r.Instances); n == 0 || n > maxRegistrations {
		return nil, errs.Invalid("instances", n, "1 to 1000 instances")
	}
	host := s.callingHost(ctx)
	client := host.client(r.Client)
	if client != "" {
		if err := checkID("client", client); err != nil {
			return nil, err
		}
	}
	if have := s.registry.Counts().Instances; have+len(r.Instances) > cfg.MaxInstances {
		return nil, tooMany(errs.Exhausted, "instances", "naming.max_instances", cfg.MaxInstances)
	}
	if err := memory.CheckHeap(); err != nil {
		return nil, err
	}

	c := completer{s: s, cfg: cfg, caller: callerOf(ctx, r.Caller), times: r.Times}
	list := make([]registry.Registering, len(r.Instances))
	persistent := 0
	for i := range r.Instances {
		var err error
		list[i], err = c.complete("", &r.Instances[i])
		if err != nil && len(r.Instances) > 1 { // only a refusal pays for naming its instance
			list[i], err = c.complete("instances["+itoa(i)+"].", &r.Instances[i])
		}
		if err != nil {
			return nil, err
		}
		if err := s.restoreChecks(&list[i]); err != nil {
			return nil, err
		}
		if list[i].Spec.Persistent {
			persistent++
		}
	}

	out := &api.Registered{Instances: make([]api.RegisteredInstance, len(list)), Interval: operation.Duration(s.interval(list[0].Times))}
	for i, x := range list {
		out.Instances[i] = api.RegisteredInstance{Service: x.Service, Area: x.Area, ID: x.Spec.ID, Client: client}
		if client == "" {
			out.Instances[i].Client = registry.OwnClient(x.Area, x.Service, x.Spec.ID)
		}
	}
	if host != "" {
		return out, s.registerForHost(ctx, host, r.Times, list, out)
	}

	switch persistent {
	case 0:
		if err := s.refusePersistent(list); err != nil {
			return nil, err
		}
		s.renewWhileApart(list)
		for i := range list {
			s.dropStaleResults(&list[i])
		}
		for i, v := range s.registry.Register(s.clientOf(client, list), list) {
			out.Instances[i].Token = v.String()
			s.startTTLs(&list[i], r.KeptChecks)
		}
		return out, nil
	case len(list):
		return out, s.registerPersistent(ctx, list, out)
	}
	return nil, errs.Invalid("persistent", itoa(persistent)+" of "+itoa(len(list)), "either all or none of the instances in a request to be persistent")
}

// dropStaleResults forgets the results of the checks that a registration adds or removes, so that a
// check that comes back starts with its initial status.
func (s *Service) dropStaleResults(x *registry.Registering) {
	if len(x.Spec.Checks) == 0 {
		return
	}
	lower := strings.ToLower(x.Service)
	old, ok := s.find(x.Area, lower, x.Spec.ID)
	if !ok {
		return
	}

	s.registry.KeepResults(x.Area, lower, x.Spec.ID, func(name string) bool {
		isNamed := func(c api.Check) bool { return c.Name == name }
		return slices.ContainsFunc(old.Checks, isNamed) && slices.ContainsFunc(x.Spec.Checks, isNamed)
	})
}

// startTTLs restarts the ttl checks of a registration, except those that it only keeps.
func (s *Service) startTTLs(x *registry.Registering, kept []string) {
	for i := range x.Spec.Checks {
		if c := &x.Spec.Checks[i]; isTTL(*c) && !slices.Contains(kept, c.Name) {
			s.ttls.renew(checkKey{x.Area, strings.ToLower(x.Service), x.Spec.ID, c.Name}, c, s.clock.Now())
		}
	}
}

// renewWhileApart protects instances from a deregistration at a node that is out of reach. Those with
// heartbeats need no protection: they are told to register again.
func (s *Service) renewWhileApart(list []registry.Registering) {
	isLasting := func(x registry.Registering) bool { return x.Times.Remove == 0 }
	if s.mesh == nil || !slices.ContainsFunc(list, isLasting) || s.mesh.HearsAll() {
		return
	}
	for i, x := range list {
		list[i].Anew = isLasting(x)
	}
}

// clientOf gives the client as the registry has it: "" for one that is its instance.
func (s *Service) clientOf(client string, list []registry.Registering) string {
	if len(list) == 1 && client == registry.OwnClient(list[0].Area, list[0].Service, list[0].Spec.ID) {
		return ""
	}
	return client
}

// refusePersistent keeps an ephemeral instance from hiding behind a persistent one.
func (s *Service) refusePersistent(list []registry.Registering) error {
	d := s.directory()
	for _, x := range list {
		if d.Instance(x.Area, strings.ToLower(x.Service), x.Spec.ID) != nil {
			return errs.New(errs.Conflict, "id: %q of service %q is a persistent instance; deregister it first, or register it with persistent = true", x.Spec.ID, x.Service).
				With(errs.Detail{Field: "id", Value: x.Spec.ID})
		}
	}
	return nil
}

// interval gives how often to send heartbeats: a third of the silence that may be.
func (s *Service) interval(t registry.Times) time.Duration {
	most := s.cfg.Load().HeartbeatInterval
	if silence := cmp.Or(t.Unhealthy, t.Remove); silence > 0 {
		return min(most, time.Duration(silence)*100*time.Millisecond/3)
	}
	return most
}

// Heartbeat keeps the instances of a client alive. One that is not known here, or not as the
// client says, has to register again.
func (s *Service) Heartbeat(ctx context.Context, r *api.HeartbeatRequest) (*api.HeartbeatAnswer, error) {
	client := r.Client
	if host := s.callingHost(ctx); host != "" {
		client = host.client(client)
		s.endForbiddenInstances(ctx, host, client)
	}
	if err := s.mayHeartbeat(ctx, client); err != nil {
		return nil, err
	}

	versions := make([]registry.Version, len(r.Tokens))
	for i, token := range r.Tokens {
		v, ok := registry.ParseVersion(token)
		if !ok {
			return nil, errs.Invalid("tokens", token, "the tokens that the registration returned")
		}
		versions[i] = v
	}

	beat := s.registry.Heartbeat(client, versions)
	switch {
	case beat.Ousted != "":
		return nil, errs.New(errs.Conflict, "client: another process, %q, has since registered an instance of %q; give each process unique instance IDs", beat.Ousted, r.Client).
			With(errs.Detail{Field: "client", Value: r.Client, Help: "register again only if this process should own the instance"})
	case beat.Missing:
		return nil, registerAgain(r.Client)
	}
	interval := s.cfg.Load().HeartbeatInterval
	if beat.Silence > 0 {
		interval = min(interval, beat.Silence/3)
	}
	return &api.HeartbeatAnswer{Instances: beat.Instances, Interval: operation.Duration(interval)}, nil
}

// mayHeartbeat requires write permission on one of the client's services. If it required all, anybody
// could end a client's instances by registering one more under its id.
func (s *Service) mayHeartbeat(ctx context.Context, client string) error {
	if auth.AllowsAll(s.deps.Auth) {
		return nil
	}

	var demands []auth.Demand
	for _, x := range s.registry.ServicesOf(client) {
		demands = append(demands, api.Deregister.Needs(&api.DeregisterRequest{Area: x.Area, Service: x.Service})...)
	}
	return auth.AskAny(ctx, s.deps.Auth, demands)
}

func registerAgain(client string) error {
	return errs.New(errs.RegisterAgain, "client: this node does not have the registrations of %q; register its instances again", client).
		With(errs.Detail{Field: "client", Value: client, Help: "POST /v1/naming/instances"})
}

// Deregister ends an instance. One that is not there is no error.
func (s *Service) Deregister(ctx context.Context, r *api.DeregisterRequest) (*api.Deregistered, error) {
	if err := api.CheckService("service", r.Service); err != nil {
		return nil, err
	}
	area, lower := cmp.Or(r.Area, rootArea), strings.ToLower(r.Service)
	if err := s.checkOwnInstance(s.callingHost(ctx), area, lower, r.ID); err != nil {
		return nil, err
	}

	if s.directory().Instance(area, lower, r.ID) != nil {
		return s.deregisterPersistent(ctx, area, lower, r.ID)
	}
	return &api.Deregistered{Instances: s.deregisterEphemeral(ctx, area, lower, r.ID)}, nil
}

func (s *Service) deregisterEphemeral(ctx context.Context, area, lower, id string) (ended int) {
	chunk, ended := s.registry.Deregister(area, lower, id)
	s.tell(ctx, chunk)
	return ended
}

// DeregisterClient ends all instances of a process.
func (s *Service) DeregisterClient(ctx context.Context, r *api.DeregisterClientRequest) (*api.Deregistered, error) {
	client := s.callingHost(ctx).client(r.Client)
	if err := s.mayDeregister(ctx, client); err != nil {
		return nil, err
	}

	chunk, ended := s.registry.DeregisterClient(client)
	s.tell(ctx, chunk)
	return &api.Deregistered{Instances: ended}, nil
}

// mayDeregister asks whether the caller may end each instance of a client. Knowing its id proves
// nothing: queries show it, and it can be guessed.
func (s *Service) mayDeregister(ctx context.Context, client string) error {
	if s.deps.Auth == nil {
		return nil
	}

	var demands []auth.Demand
	s.registry.EachServiceOf(client, func(area, service string) {
		demands = append(demands, api.Deregister.Needs(&api.DeregisterRequest{Area: area, Service: service})...)
	})
	return auth.Ask(ctx, s.deps.Auth, demands)
}

// maxOutput is how much of what a check says is kept, in bytes.
const maxOutput = 8 << 10

// Report takes the result of a check that the instance runs itself. For a ttl check it is the
// heartbeat too.
func (s *Service) Report(ctx context.Context, r *api.ReportRequest) (*operation.Empty, error) {
	if err := api.CheckService("service", r.Service); err != nil {
		return nil, err
	}
	switch r.Status {
	case api.Passing, api.Warning, api.Critical:
	default:
		return nil, errs.Invalid("status", r.Status, "passing, warning or critical")
	}

	area, lower := cmp.Or(r.Area, rootArea), strings.ToLower(r.Service)
	if err := s.checkOwnInstance(s.callingHost(ctx), area, lower, r.ID); err != nil {
		return nil, err
	}
	x, ok := s.find(area, lower, r.ID)
	if !ok {
		return nil, registerAgain(registry.OwnClient(area, lower, r.ID))
	}
	name := cmp.Or(r.Check, "ttl")
	i := slices.IndexFunc(x.Checks, func(c api.Check) bool { return c.Name == name })
	if i < 0 && r.Check == "" {
		i = slices.IndexFunc(x.Checks, isTTL)
	}
	if i < 0 {
		return nil, errs.New(errs.NotFound, "check: instance %q of service %q has no check %q", r.ID, r.Service, name).With(errs.Detail{Field: "check", Value: name})
	}

	check := &x.Checks[i]
	if check.Type == "ttl" && !x.Persistent {
		if beat := s.registry.Heartbeat(x.Client, nil); beat.Instances == 0 {
			return nil, registerAgain(x.Client)
		}
		s.ttls.renew(checkKey{area, lower, r.ID, check.Name}, check, s.clock.Now())
	}
	output := r.Output
	if len(output) > maxOutput {
		output = strings.ToValidUTF8(output[:maxOutput], "")
	}
	result := registry.Result{Check: check.Name, Status: registry.StatusOf(r.Status), Output: output, Since: s.clock.Now().UTC(), Node: s.deps.NodeID}
	s.registry.SetResult(area, r.Service, r.ID, result, registry.StatusOf(firstStatus(check, x.Persistent)))
	return &operation.Empty{}, nil
}

// tell has other nodes take the end of instances before it is acknowledged.
func (s *Service) tell(ctx context.Context, chunk []byte) {
	if s.mesh != nil {
		s.mesh.Tell(ctx, chunk)
	}
}

// hostPort is the address of an instance as decisions name it.
func hostPort(in *api.InstanceSpec) string {
	if len(in.Addresses) == 0 {
		return ""
	}
	return net.JoinHostPort(in.Addresses[0], itoa(in.Port))
}
