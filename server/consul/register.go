package consul

import (
	"cmp"
	"slices"
	"strings"

	"nekoq/naming/api"
	"nekoq/services/errs"
)

// draft is a registration that is being put together.
type draft struct {
	spec api.Registration
	own  *own
	kept []string // checks that the request does not define: their TTL goes on
}

// newDraft translates a service without its checks.
func newDraft(r *request, def *serviceDefinition) *draft {
	o := &own{
		ID: cmp.Or(def.ID, def.Name), Agent: r.agent.name, Host: r.agent.host, Address: def.Address, Tagged: def.TaggedAddresses,
		Weights: def.Weights, Override: def.EnableTagOverride, Locality: def.Locality, Checks: map[string]ownCheck{},
	}
	spec := api.InstanceSpec{
		ID: r.agent.instanceID(o.ID), Addresses: []string{cmp.Or(def.Address, r.agent.host)}, Port: def.Port, Tags: def.Tags, Metadata: def.Meta, Weight: o.weight(),
	}
	for _, p := range def.Ports {
		spec.Ports = append(spec.Ports, api.Port{Name: p.Name, Port: p.Port})
		if p.Default {
			o.Default, spec.Port = p.Name, p.Port
		}
	}
	return &draft{spec: api.Registration{Service: def.Name, Area: r.area, InstanceSpec: spec}, own: o}
}

// draftOf returns the registration of an instance, without an operator's changes.
func draftOf(in *api.Instance) (*draft, error) {
	o := readOwn(in.Data)
	if o == nil {
		return nil, errs.New(errs.Conflict, "the instance %q was not registered through the Consul API", in.ID)
	}
	o.Checks = notNil(o.Checks)

	d := &draft{spec: api.Registration{Service: in.Service, Area: in.Area, InstanceSpec: in.InstanceSpec}, own: o}
	d.spec.Checks = nil
	d.keepChecks(in, func(string) bool { return true })
	if in.Edited != nil {
		d.spec.Disabled, d.spec.Weight, d.spec.Metadata = false, o.weight(), cloned(in.Metadata)
		for name := range in.Edited.Metadata {
			delete(d.spec.Metadata, name)
		}
	}
	return d, nil
}

// keepChecks takes over the wanted checks of an instance.
func (d *draft) keepChecks(in *api.Instance, wanted func(id string) bool) {
	o := readOwn(in.Data)
	if o == nil {
		return
	}
	for _, c := range in.Results {
		// A check that is not in own.Checks comes from the definition of the service.
		if about, ok := o.Checks[c.Name]; ok && wanted(c.Name) {
			d.setCheck(c.Check, about, in)
			d.kept = append(d.kept, c.Name)
		}
	}
}

// defineCheck adds a check, or replaces the one with its id. had is the instance so far, or nil.
func (d *draft) defineCheck(r *request, c *checkDefinition, had *api.Instance) {
	d.setCheck(c.toCheck(r.agent.machine(d.own.Address)), ownCheck{Name: c.Name, Notes: c.Notes, MaxOutput: c.OutputMaxSize}, had)
}

// setCheck lets a check that had has already keep its status, as Consul does.
func (d *draft) setCheck(c api.Check, about ownCheck, had *api.Instance) {
	if old := resultOf(had, c.Name); old != nil {
		c.Initial = old.Initial
		if !strings.EqualFold(had.Service, d.spec.Service) {
			c.Initial = old.Status // results do not follow an instance to another service
		}
	}
	d.removeCheck(c.Name)
	d.spec.Checks = append(d.spec.Checks, c)
	d.own.Checks[c.Name] = about
}

func (d *draft) removeCheck(id string) {
	d.spec.Checks = slices.DeleteFunc(d.spec.Checks, func(c api.Check) bool { return c.Name == id })
	d.kept = slices.DeleteFunc(d.kept, func(kept string) bool { return kept == id })
	delete(d.own.Checks, id)
}

// resultOf returns a check of an instance, nil if there is no such check or no instance.
func resultOf(in *api.Instance, id string) *api.CheckResult {
	if in == nil {
		return nil
	}
	if i := slices.IndexFunc(in.Results, func(c api.CheckResult) bool { return c.Name == id }); i >= 0 {
		return &in.Results[i]
	}
	return nil
}

// amend registers one instance again after a change.
func (s *Door) amend(r *request, in *api.Instance, change func(d *draft)) error {
	cs := s.newChangeSet(r)
	if err := cs.amend(in, change); err != nil {
		return err
	}
	return cs.apply()
}

// registerService registers a service in place of what the caller's agent has under that id. The checks
// that it had stay, unless the request says replace-existing-checks.
func (s *Door) registerService(r *request) error {
	var def serviceDefinition
	if err := r.readBody(&def); err != nil {
		return err
	}
	if err := def.validate(r.agent); err != nil {
		return err
	}
	checks, err := def.checks()
	if err != nil {
		return err
	}
	for _, c := range checks {
		if err := c.validate(); err != nil {
			return err
		}
	}

	defer s.lock(r.agent)()
	d := newDraft(r, &def)
	had, err := s.findOwn(r, d.own.ID)
	if err != nil {
		return err
	}
	if had != nil {
		d.keepChecks(had, func(id string) bool { return id == nodeMaintenance || !r.flag("replace-existing-checks") })
	} else if err := s.joinNodeMaintenance(r, d); err != nil {
		return err
	}
	for _, c := range checks {
		d.defineCheck(r, c, had)
	}

	cs := s.newChangeSet(r)
	cs.put(d)
	cs.deregister(d.own.ID, def.Name) // under another name it was another service
	if err := cs.takeCheckIDs(d.own.ID, checks); err != nil {
		return err
	}
	if err := cs.apply(); err != nil {
		return err
	}
	return r.respondChanged()
}

func (s *Door) deregisterService(r *request) error {
	defer s.lock(r.agent)()
	if len(s.refs(r, r.pathArg)) == 0 {
		return unknownService(r, r.pathArg)
	}
	cs := s.newChangeSet(r)
	cs.deregister(r.pathArg, "")
	if err := cs.apply(); err != nil {
		return err
	}
	return r.respondChanged()
}
