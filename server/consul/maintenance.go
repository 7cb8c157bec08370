package consul

import (
	"cmp"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Maintenance is a critical ttl check that takes no reports. A machine exists only through its services,
// so each of them carries the check of the machine.
const (
	serviceMaintenance = "_service_maintenance:" // and the id of the service
	nodeMaintenance    = "_node_maintenance"
)

func isMaintenance(checkID string) bool {
	return checkID == nodeMaintenance || strings.HasPrefix(checkID, serviceMaintenance)
}

var errNoEnable = errs.New(errs.InvalidArgument, "Missing value for enable: want true or false")

// setMaintenance follows the parameters enable and reason. The first reason stays.
func (d *draft) setMaintenance(r *request, id, name, of string) {
	if !r.flag("enable") {
		d.removeCheck(id)
		return
	}
	if _, ok := d.own.Checks[id]; !ok {
		reason := cmp.Or(r.get("reason"), "Maintenance mode is enabled for this "+of+", but no reason was provided. This is a default message.")
		d.setCheck(api.Check{Name: id, Type: "ttl", Interval: operation.Duration(24 * time.Hour), Initial: api.Critical}, ownCheck{Name: name, Notes: reason}, nil)
	}
}

func (s *Door) maintainService(r *request) error {
	if !r.has("enable") {
		return errNoEnable
	}

	defer s.lock(r.agent)()
	in, err := s.ownInstance(r, r.pathArg)
	if err != nil {
		return err
	}
	err = s.amend(r, in, func(d *draft) {
		d.setMaintenance(r, serviceMaintenance+r.pathArg, "Service Maintenance Mode", "service")
	})
	if err != nil {
		return err
	}
	return r.respondChanged()
}

func (s *Door) maintainAgent(r *request) error {
	if !r.has("enable") {
		return errNoEnable
	}

	defer s.lock(r.agent)()
	if r.flag("enable") && len(s.refs(r, "")) == 0 {
		return errs.New(errs.NotFound, "enable=true: agent %s has no services, and an agent exists only through its services; register one first", r.agent.name)
	}
	return s.amendAll(r, func(d *draft) { d.setMaintenance(r, nodeMaintenance, "Node Maintenance Mode", "node") })
}

// amendAll changes every service of the caller's agent, and responds.
func (s *Door) amendAll(r *request, change func(d *draft)) error {
	all, err := s.ownInstances(r, "")
	if err != nil {
		return err
	}
	cs := s.newChangeSet(r)
	for _, in := range all {
		if err := cs.amend(in, change); err != nil {
			return err
		}
	}
	if err := cs.apply(); err != nil {
		return err
	}
	return r.respondChanged()
}

// joinNodeMaintenance puts a new service into maintenance if its machine is. One other service shows that.
func (s *Door) joinNodeMaintenance(r *request, d *draft) error {
	for _, ref := range s.refs(r, "") {
		in, err := s.instanceAt(r, &ref)
		if err != nil && !isRefusal(err) {
			return err
		}
		if in != nil {
			d.keepChecks(in, func(id string) bool { return id == nodeMaintenance })
			break
		}
	}
	return nil
}
