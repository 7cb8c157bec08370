package consul

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"nekoq/naming/api"
	"nekoq/services/errs"
)

// registerCheck adds a check to a service.
func (s *Door) registerCheck(r *request) error {
	var def checkDefinition
	if err := r.readBody(&def); err != nil {
		return err
	}
	if def.Name == "" {
		return errs.New(errs.InvalidArgument, "Missing check name: want Name")
	}
	def.ID = cmp.Or(def.ID, def.CheckID, def.Name)
	if err := def.validate(); err != nil {
		return err
	}
	if def.ServiceID == "" {
		return unsupportedError("node-level checks (without ServiceID) are not supported: every check belongs to a service")
	}

	defer s.lock(r.agent)()
	in, err := s.ownInstance(r, def.ServiceID)
	if err != nil {
		return err
	}
	cs := s.newChangeSet(r)
	if err := cs.amend(in, func(d *draft) { d.defineCheck(r, &def, in) }); err != nil {
		return err
	}
	if err := cs.takeCheckIDs(def.ServiceID, []*checkDefinition{&def}); err != nil {
		return err
	}
	if err := cs.apply(); err != nil {
		return err
	}
	return r.respondChanged()
}

// takeCheckIDs removes the checks that a service has just registered from the agent's other services,
// because the id of a check is unique on its agent.
func (cs *changeSet) takeCheckIDs(serviceID string, checks []*checkDefinition) error {
	checks = slices.DeleteFunc(slices.Clone(checks), func(c *checkDefinition) bool { return strings.HasPrefix(c.ID+":", "service:"+serviceID+":") })
	if len(checks) == 0 {
		return nil
	}
	all, err := cs.s.visibleInstances(cs.r)
	if err != nil {
		return err
	}

	for _, in := range all {
		if in.ID == cs.r.agent.instanceID(serviceID) || !slices.ContainsFunc(checks, func(c *checkDefinition) bool { return resultOf(in, c.ID) != nil }) {
			continue
		}
		err := cs.amend(in, func(d *draft) {
			for _, c := range checks {
				d.removeCheck(c.ID)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkedBy finds the service of the caller's agent that has a check. The usual id, service:ID, names it.
func (s *Door) checkedBy(r *request, id string) (*api.Instance, error) {
	if of, ok := strings.CutPrefix(id, "service:"); ok && of != "" {
		if in, err := s.findOwn(r, of); err != nil || resultOf(in, id) != nil {
			return in, err
		}
	}

	all, err := s.visibleInstances(r)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(in *api.Instance) bool { return resultOf(in, id) != nil }); i >= 0 {
		return all[i], nil
	}

	// Clients register again when they read this code.
	return nil, errs.New(errs.NotFound, "Unknown check ID %q. Ensure that the check ID is passed, not the check name. This request is for agent %s; select another with the header %s",
		id, r.agent.name, AgentHeader)
}

func (s *Door) deregisterCheck(r *request) error {
	defer s.lock(r.agent)()
	in, err := s.checkedBy(r, r.pathArg)
	if err != nil {
		return err
	}

	remove := func(d *draft) { d.removeCheck(r.pathArg) }
	if r.pathArg == nodeMaintenance {
		return s.amendAll(r, remove)
	}
	if err := s.amend(r, in, remove); err != nil {
		return err
	}
	return r.respondChanged()
}

func reportStatus(status string) handler {
	return func(s *Door, r *request) error { return s.report(r, status, r.get("note")) }
}

func (s *Door) updateCheck(r *request) error {
	var body struct{ Status, Output string }
	if err := r.readBody(&body); err != nil {
		return err
	}
	if !isStatus(body.Status) {
		return errs.New(errs.InvalidArgument, "Invalid check status: %.100q: want passing, warning or critical", body.Status)
	}
	return s.report(r, body.Status, body.Output)
}

// report takes the result of a ttl check, on any node.
func (s *Door) report(r *request, status, output string) error {
	in, err := s.checkedBy(r, r.pathArg)
	if err != nil {
		return err
	}
	if resultOf(in, r.pathArg).Type != "ttl" || isMaintenance(r.pathArg) {
		return errs.New(errs.Conflict, "CheckID %q does not have associated TTL: only TTL checks accept updates", r.pathArg)
	}

	limit := maxOutputBytes
	if o := readOwn(in.Data); o != nil {
		limit = min(cmp.Or(o.Checks[r.pathArg].MaxOutput, limit), limit)
	}
	if len(output) > limit {
		output = fmt.Sprintf("%s ... (captured %d of %d bytes)", strings.ToValidUTF8(output[:limit], ""), limit, len(output))
	}

	_, err = s.calls.report(r.Context(), &api.ReportRequest{Service: in.Service, Area: in.Area, ID: in.ID, Check: r.pathArg, Status: status, Output: output})
	if err != nil {
		return err
	}
	return r.respondChanged()
}
