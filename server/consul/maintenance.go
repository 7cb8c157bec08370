package consul

import (
	"cmp"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Maintenance mode is a critical TTL check that accepts no reports; these are its check IDs. A catalog
// node exists only through its services, so each of them carries the node's maintenance check.
const (
	serviceMaintenance = "_service_maintenance:" // followed by the service ID
	nodeMaintenance    = "_node_maintenance"
)

func isMaintenance(checkID string) bool {
	return checkID == nodeMaintenance || strings.HasPrefix(checkID, serviceMaintenance)
}

var errMissingEnable = errs.New(errs.InvalidArgument, "Missing value for enable: want true or false")

// setMaintenance adds or removes the maintenance check id, according to the parameters enable and reason.
// Enabling it again keeps the first reason.
func (d *draft) setMaintenance(r *request, id, name, subject string) {
	if !r.flag("enable") {
		d.removeCheck(id)
		return
	}
	if _, ok := d.data.Checks[id]; !ok {
		reason := cmp.Or(r.get("reason"),
			"Maintenance mode is enabled for this "+subject+", but no reason was provided. This is a default message.")
		d.setCheck(maintenanceCheck(id), checkMeta{Name: name, Notes: reason}, nil)
	}
}

func maintenanceCheck(id string) api.Check {
	return api.Check{Name: id, Type: "ttl", Interval: operation.Duration(24 * time.Hour), Initial: api.Critical}
}

func (s *Door) setServiceMaintenance(r *request) error {
	if !r.has("enable") {
		return errMissingEnable
	}

	defer s.lockAgent(r)()
	in, err := s.requireAgentInstance(r, r.pathArg)
	if err != nil {
		return err
	}
	err = s.amend(r, func(d *draft) {
		d.setMaintenance(r, serviceMaintenance+r.pathArg, "Service Maintenance Mode", "service")
	}, in)
	return r.respondChanged(err)
}

func (s *Door) setAgentMaintenance(r *request) error {
	if !r.has("enable") {
		return errMissingEnable
	}

	defer s.lockAgent(r)()
	if r.flag("enable") && len(s.agentInstanceRefs(r, "")) == 0 {
		return errs.New(errs.NotFound,
			"enable=true: agent %s has no services, and an agent exists only through its services; register one first", r.agent.name)
	}
	return s.amendAll(r, func(d *draft) { d.setMaintenance(r, nodeMaintenance, "Node Maintenance Mode", "node") })
}

// amendAll changes every service of the caller's agent, and responds.
func (s *Door) amendAll(r *request, change func(d *draft)) error {
	all, err := s.agentInstances(r, "")
	if err != nil {
		return err
	}
	return r.respondChanged(s.amend(r, change, all...))
}

// inheritNodeMaintenance puts a new service into maintenance if its node is in maintenance. All services
// of the node must carry the check, because whoever may write one of them can add it there.
func (s *Door) inheritNodeMaintenance(r *request, d *draft) error {
	var data *consulData
	for _, ref := range s.agentInstanceRefs(r, "") {
		switch in, err := s.loadInstance(r, &ref); {
		case err != nil && !isDenied(err):
			return err
		case in == nil:
		case findCheck(in, nodeMaintenance) == nil:
			return nil
		default:
			data = cmp.Or(data, decodeConsulData(in))
		}
	}

	if data != nil {
		d.setCheck(maintenanceCheck(nodeMaintenance), data.Checks[nodeMaintenance], nil)
	}
	return nil
}
