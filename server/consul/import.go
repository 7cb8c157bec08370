package consul

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Consul's API does not reveal the target or the TTL of an agent's check, so a migration replaces each
// with a placeholder: a TTL check with the same ID and status. It ends when the service registers again,
// and otherwise expires, so that the copy of a dead service does not stay healthy.
const placeholderTTL = time.Hour

// failedNodePrefix starts the ID of the placeholder for a critical check of an agent's node.
const failedNodePrefix = "_node:"

// sourceEntry is an element of the response of a real Consul to health/service/NAME.
type sourceEntry struct {
	Node    node
	Service *externalService
	Checks  []*externalCheck
}

// Import converts an element of Consul's response to health/service/NAME into the instance that a
// migration registers, for its Client and without heartbeats. Results has what the migration then reports
// for the checks. An element without a service stands for a node without an agent.
func Import(element []byte) (*api.Instance, error) {
	var e sourceEntry
	if err := json.Unmarshal(element, &e); err != nil || slices.Contains(e.Checks, nil) {
		return nil, errs.New(errs.InvalidArgument, "its registration cannot be decoded").Wrap(err)
	}
	for _, c := range e.Checks {
		if !isStatus(c.Status) {
			c.Status = api.Critical // Consul's catalog accepts any text
		}
	}

	convert := e.toExternal
	if e.Service != nil && slices.ContainsFunc(e.Checks, func(c *externalCheck) bool { return c.CheckID == serfHealth.CheckID }) {
		convert = e.toAgentInstance
	}
	in, err := convert()
	if err != nil {
		return nil, err
	}
	return in, naming.CheckInstance(in.Service, in.InstanceSpec)
}

// IsImported reports whether an instance comes from Import, and no client has registered, changed or renewed it since.
func IsImported(in *api.Instance) bool {
	data := decodeConsulData(in)
	return data != nil && data.Imported
}

func (e *sourceEntry) toExternal() (*api.Instance, error) {
	req := &catalogRegistration{
		catalogTarget: catalogTarget{Node: e.Node.Node}, ID: e.Node.ID, Address: e.Node.Address, TaggedAddresses: e.Node.TaggedAddresses,
		NodeMeta: e.Node.Meta, Locality: e.Node.Locality, SkipNodeUpdate: e.Node.Address == "", Service: e.Service, Checks: e.Checks,
	}
	if err := req.validate(); err != nil {
		return nil, err
	}
	n := newExternalNode(defaultArea, nil)
	if err := n.register(req, time.Time{}); err != nil { // no time, so that every run gives the same instance
		return nil, err
	}

	n.imported = true
	for _, d := range n.services {
		d.data.Imported = true
	}
	list, err := n.registrations()
	if err != nil {
		return nil, err
	}
	x := list[len(list)-1]
	return &api.Instance{Service: x.Service, InstanceSpec: x.InstanceSpec}, nil
}

// toAgentInstance gives the service to the agent that its machine will be when it calls NekoQ.
func (e *sourceEntry) toAgentInstance() (*api.Instance, error) {
	owner := agent{name: nodeName(e.Node.Address), host: e.Node.Address}
	if err := e.Service.validate(owner.name); err != nil {
		return nil, err
	}
	d := newDraft(owner, defaultArea, e.Service.definition())
	d.data.Imported, d.data.NodeMeta = true, e.Node.Meta

	var results []api.CheckResult
	for _, c := range e.Checks {
		id := c.CheckID
		if c.ServiceID == "" && !isMaintenance(id) {
			if c.Status != api.Critical {
				continue
			}
			id = failedNodePrefix + id
		}

		check := api.Check{Name: id, Type: "ttl", Interval: operation.Duration(placeholderTTL), Initial: c.Status}
		d.setCheck(check, checkMeta{Name: cmp.Or(c.Name, id), Notes: c.Notes, Placeholder: !isMaintenance(id)}, nil)
		output := strings.ToValidUTF8(c.Output[:min(len(c.Output), maxOutputBytes)], "")
		results = append(results, api.CheckResult{Check: check, Status: c.Status, Output: output})
	}

	d.spec.Data = d.data.encode()
	return &api.Instance{Service: d.spec.Service, InstanceSpec: d.spec.InstanceSpec, Client: owner.clientID(d.data.ID), Results: results}, nil
}

// succeedImport takes over the node metadata that a migration has copied, and drops its placeholders.
// prev is the instance that the draft replaces.
func (d *draft) succeedImport(prev *api.Instance) {
	if data := decodeConsulData(prev); data != nil {
		d.data.NodeMeta = data.NodeMeta
	}
	for id, meta := range d.data.Checks {
		if meta.Placeholder {
			d.removeCheck(id)
		}
	}
}

// adoptImport makes a copy the caller's own, so that the migration no longer changes or removes it.
func (s *Door) adoptImport(r *request, serviceID string) {
	defer s.lockAgent(r)()
	if in, err := s.requireAgentInstance(r, serviceID); err == nil {
		_ = s.amend(r, func(*draft) {}, in) // the caller's report must still count, and its next one tries again
	}
}
