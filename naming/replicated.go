package naming

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/internal/leader"
	"nekoq/naming/api"
	"nekoq/naming/internal/registry"
	"nekoq/naming/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// SetService creates or replaces a service definition.
func (s *Service) SetService(ctx context.Context, req *api.SetServiceRequest) (*api.Defined, error) {
	if err := api.CheckService("service", req.Service); err != nil {
		return nil, err
	}
	n := normalizer{s: s, areas: auth.FromContext(ctx).Areas}
	area, err := n.checkArea("area", req.Area)
	if err != nil {
		return nil, err
	}
	if !(req.Protect >= 0 && req.Protect <= 1) {
		return nil, errs.Invalid("protect", req.Protect, "0 to 1")
	}
	switch req.Balance {
	case "", "weighted", "round_robin", "least_busy", "hash":
	default:
		return nil, errs.Invalid("balance", req.Balance, "weighted, round_robin, least_busy or hash")
	}
	for field, text := range map[string]string{"owner": req.Owner, "description": req.Description} {
		if len(text) > 256 || !utf8.ValidString(text) {
			return nil, errs.Invalid(field, text, "up to 256 bytes of text")
		}
	}

	spec := table.Spec{Protect: req.Protect, Balance: req.Balance, Owner: req.Owner, Description: req.Description}
	if req.Check != nil {
		check := *req.Check
		if isTTL(check) || isStatic(check) {
			return nil, errs.Invalid("check.type", check.Type, "http, tcp or grpc: only an instance can register a ttl or static check")
		}
		if check.CheckOptions != (api.CheckOptions{}) {
			return nil, errEphemeralOptions("check")
		}
		if err := normalizeCheck("check.", &check); err != nil {
			return nil, err
		}
		if err := s.sealer.sealDefinition("check", &check, s.catalog.serviceChecks(area, strings.ToLower(req.Service))); err != nil {
			return nil, err
		}
		spec.Check = new(storedCheck(&check))
	}

	name := table.Name{Area: area, Service: req.Service}
	to := replica.Conditional(s.deps.Replica, req.New, req.IfRevision, name.Row(table.Services, "service"))
	row, err := submitTo[table.Service](ctx, s, to, table.KindSetService, &table.SetService{Area: area, Service: req.Service, Spec: spec})
	if err != nil {
		return nil, err
	}
	return &api.Defined{Name: row.Title, Area: area, ServiceSpec: apiSpec(&row.Spec), Revision: row.Revision}, nil
}

// DeleteService deletes a service definition. Its instances remain.
func (s *Service) DeleteService(ctx context.Context, req *api.DeleteServiceRequest) (*operation.Empty, error) {
	if err := api.CheckService("service", req.Service); err != nil {
		return nil, err
	}
	_, err := submit[table.Service](ctx, s, table.KindDeleteService, &table.Name{Area: cmp.Or(req.Area, rootArea), Service: req.Service})
	return &operation.Empty{}, err
}

// SetEdit stores an operator's override of an instance, replacing any previous one.
func (s *Service) SetEdit(ctx context.Context, req *api.EditRequest) (*api.Edit, error) {
	if err := api.CheckService("service", req.Service); err != nil {
		return nil, err
	}
	if err := checkID("id", req.ID); err != nil {
		return nil, err
	}
	area, err := s.checkArea("area", req.Area)
	if err != nil {
		return nil, err
	}
	if req.Weight != nil && !isWeight(*req.Weight) {
		return nil, errs.Invalid("weight", *req.Weight, "0 to 10000")
	}
	if len(req.Reason) > 256 || !utf8.ValidString(req.Reason) {
		return nil, errs.Invalid("reason", req.Reason, "up to 256 bytes of text")
	}
	c := normalizer{cfg: s.cfg.Load()}
	if err := c.checkAttributes("", &api.InstanceSpec{Metadata: req.Metadata}); err != nil {
		return nil, err
	}

	p := &table.SetEdit{Name: table.Name{Area: area, Service: req.Service, ID: req.ID}, OverrideSpec: table.OverrideSpec{
		Weight: req.Weight, Offline: req.Offline, Drain: req.Drain, Metadata: req.Metadata, Reason: req.Reason,
	}}
	if req.Priority != nil {
		p.Priority = new(int64(*req.Priority))
	}
	to := replica.Conditional(s.deps.Replica, req.New, req.IfRevision, p.Row(table.Edits, "the override of"))
	row, err := submitTo[table.Edit](ctx, s, to, table.KindSetEdit, p)
	if err != nil {
		return nil, err
	}
	return apiEdit(area, req.Service, req.ID, &row), nil
}

// DeleteEdit removes an override.
func (s *Service) DeleteEdit(ctx context.Context, req *api.UneditRequest) (*operation.Empty, error) {
	if err := api.CheckService("service", req.Service); err != nil {
		return nil, err
	}
	name := &table.Name{Area: cmp.Or(req.Area, rootArea), Service: req.Service, ID: req.ID}
	to := replica.Conditional(s.deps.Replica, false, req.IfRevision, name.Row(table.Edits, "the override of"))
	_, err := submitTo[table.Edit](ctx, s, to, table.KindDeleteEdit, name)
	return &operation.Empty{}, err
}

// registerPersistent stores instances in the replicated state, and sets their tokens in out.
func (s *Service) registerPersistent(
	ctx context.Context, client string, list []registry.Registration, req *api.RegisterRequest, out *api.Registered,
) error {
	p := &table.RegisterAll{Instances: make([]table.RegisterOne, len(list)), Client: client}
	if len(req.Tokens) > 0 {
		p.IfClient = p.Client
	}

	rows := make([]state.NamedRow, len(list))
	for i, x := range list {
		p.Instances[i] = table.RegisterOne{Area: x.Area, Instance: storedInstance(x.Service, x.Spec)}
		if slices.ContainsFunc(x.Spec.Checks, isStatic) {
			p.NewCheckType = api.StaticCheck
		}

		name := table.Name{Area: x.Area, Service: x.Service, ID: x.Spec.ID}
		rows[i] = name.Row(table.Instances, "instance")
		if _, _, ephemeral := s.registry.Liveness(x.Area, strings.ToLower(x.Service), x.Spec.ID); ephemeral && req.New {
			return rows[i].ErrExists() // the persistent instance would hide it
		}
	}

	changed, err := submitTo[table.Changed](ctx, s, replica.CreateOnly(s.deps.Replica, req.New, rows...), table.KindRegister, p)
	if err != nil {
		return err
	}
	for i := range out.Instances {
		out.Instances[i].Client = p.Client
		out.Instances[i].Token = "r" + itoa(int(changed.Revisions[i]))
	}
	return nil
}

// deregisterPersistent deletes a persistent instance of a client, or of any client if that is "". This node may be
// behind, so the applier compares the clients.
func (s *Service) deregisterPersistent(ctx context.Context, client, area, lower, id string) (*api.Deregistered, error) {
	p := &table.Deregister{Name: table.Name{Area: area, Service: lower, ID: id}, Client: client}
	changed, err := submit[table.Changed](ctx, s, table.KindDeregister, p)
	if err != nil {
		return nil, err
	}
	return &api.Deregistered{Instances: int(changed.Count)}, nil
}

// The following functions convert between the stored types and the API types.

func storedCheck(c *api.Check) table.Check {
	return table.Check{
		Name: c.Name, Type: c.Type, Target: c.Target, Method: c.Method, Body: c.Body, Initial: c.Initial, Headers: c.Headers,
		SkipVerify: c.TLSVerify != nil && !*c.TLSVerify, Interval: millis(c.Interval),
		Timeout: millis(c.Timeout), RemoveAfter: millis(c.RemoveAfter),
		Passes: uint64(c.Passes), Failures: uint64(c.Failures),
	}
}

func millis(d operation.Duration) uint64 { return uint64(time.Duration(d).Milliseconds()) }

func duration(millis uint64) operation.Duration {
	return operation.Duration(time.Duration(millis) * time.Millisecond)
}

func apiCheck(c *table.Check) api.Check {
	out := api.Check{
		Name: c.Name, Type: c.Type, Target: c.Target, Method: c.Method, Body: c.Body, Initial: c.Initial, Headers: c.Headers,
		Interval: duration(c.Interval), Timeout: duration(c.Timeout),
		RemoveAfter: duration(c.RemoveAfter), Passes: int(c.Passes), Failures: int(c.Failures),
	}
	if c.SkipVerify {
		out.TLSVerify = new(bool)
	}
	return out
}

func apiSpec(x *table.Spec) api.ServiceSpec {
	out := api.ServiceSpec{Protect: x.Protect, Balance: x.Balance, Owner: x.Owner, Description: x.Description}
	if x.Check != nil {
		out.Check = new(redactCheck(apiCheck(x.Check)))
	}
	return out
}

func apiEdit(area, service, id string, e *table.Edit) *api.Edit {
	out := &api.Edit{
		Service: service, Area: area, ID: id, Reason: e.Reason, Actor: e.Actor, Updated: time.Unix(0, e.Time).UTC(), Revision: e.Revision,
		EditSpec: api.EditSpec{Weight: e.Weight, Offline: e.Offline, Drain: e.Drain, Metadata: e.Metadata},
	}
	if e.Priority != nil {
		out.Priority = new(int(*e.Priority))
	}
	return out
}

func storedInstance(service string, in *api.InstanceSpec) table.Instance {
	out := table.Instance{
		Service: service, ID: in.ID, Addresses: in.Addresses, Tags: in.Tags, Port: uint64(in.Port), Weight: 1, Version: in.Version, Zone: in.Zone,
		Data: in.Data, Metadata: in.Metadata, Disabled: in.Disabled,
	}
	if in.Weight != nil {
		out.Weight = *in.Weight
	}
	for _, p := range in.Ports {
		out.Ports = append(out.Ports, table.Port{Name: p.Name, Port: uint64(p.Port)})
	}
	for i := range in.Checks {
		out.Checks = append(out.Checks, storedCheck(&in.Checks[i]))
	}
	return out
}

func apiInstance(area string, x *table.Instance) api.Instance {
	out := api.Instance{
		Service: x.Service, Area: area, Registered: time.Unix(0, x.Time).UTC(), Token: "r" + itoa(int(x.Revision)),
		InstanceSpec: api.InstanceSpec{
			ID: x.ID, Addresses: x.Addresses, Tags: x.Tags, Port: int(x.Port), Weight: new(x.Weight), Version: x.Version, Zone: x.Zone, Data: x.Data,
			Metadata: x.Metadata, Disabled: x.Disabled, Persistent: true,
		},
	}
	for _, p := range x.Ports {
		out.Ports = append(out.Ports, api.Port{Name: p.Name, Port: int(p.Port)})
	}
	for i := range x.Checks {
		out.Checks = append(out.Checks, apiCheck(&x.Checks[i]))
	}
	return out
}

// overrideSweepInterval is how often the leader looks for overrides that match no instance.
const overrideSweepInterval = time.Minute

// sweepOverrides runs on the leader. It deletes the overrides that have matched no instance for naming.edits_kept.
func (s *Service) sweepOverrides(ctx context.Context, _ uint64) {
	leader.Every(ctx, s.clock, overrideSweepInterval, func() {
		if s.Ready(ctx) != nil {
			return // This node may not know all instances yet.
		}
		p := s.classifyOverrides(replica.RetentionTime(ctx, s.deps.Replica, s.clock.Now()))
		if len(p.Lost)+len(p.Found)+len(p.Drop) == 0 {
			return
		}

		_, err := replica.Submit(replica.AsNode(ctx, "naming"), s.deps.Replica, table.KindNoteEdits, record.Encode(p))
		if err != nil && ctx.Err() == nil {
			s.log.Warn("cannot record which overrides match no instance; retrying later", "error", err, "pause", overrideSweepInterval)
		}
	})
}

// classifyOverrides returns the overrides that have stopped matching an instance (Lost), that match again
// (Found), and that have expired (Drop).
func (s *Service) classifyOverrides(now time.Time) *table.SweepEdits {
	p := &table.SweepEdits{}
	d := s.catalog.directory()
	cutoff := now.Add(-s.cfg.Load().EditsKept).UnixNano()
	addresses := map[[2]string]map[string]bool{}
	d.AllEdits(func(name table.Name, e *table.Edit) {
		matches := s.overrideHasInstance(name, d, addresses)
		switch {
		case matches && e.Unmatched != 0:
			p.Found = append(p.Found, name)
		case matches:
		case e.Unmatched == 0:
			p.Lost = append(p.Lost, name)
		case e.Unmatched < cutoff:
			p.Drop = append(p.Drop, name)
		}
	})
	return p
}

// overrideHasInstance reports whether name.ID is the ID, or the address and port, of an instance.
// It caches the latter in addresses, by area and service.
func (s *Service) overrideHasInstance(name table.Name, d *table.Directory, addresses map[[2]string]map[string]bool) bool {
	if _, ok := s.catalog.findInstance(name.Area, name.Service, name.ID); ok {
		return true
	}
	if !strings.Contains(name.ID, ":") {
		return false
	}

	service := [2]string{name.Area, name.Service}
	if addresses[service] == nil {
		addresses[service] = map[string]bool{}
		_, list := s.catalog.collectInstances(s.registry.Find(name.Service), name.Service, name.Area, d)
		for i := range list {
			addresses[service][hostPort(&list[i].InstanceSpec)] = true
		}
	}
	return addresses[service][name.ID]
}
