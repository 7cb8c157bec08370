package management

import (
	"encoding/json"

	"nekoq/mq/api"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

var policyRoutes = append(
	policyKind{}.routes("policies", policymaker),
	policyKind{operator: true}.routes("operator-policies", administrator)...,
)

// policyKind serves either the policies or the operator policies.
type policyKind struct{ operator bool }

func (k policyKind) routes(path string, toChange tag) []route {
	return []route{
		{pattern: "GET " + path, tag: management, handle: k.list},
		{pattern: "GET " + path + "/{vhost}", tag: management, handle: k.list},
		{pattern: "GET " + path + "/{vhost}/{name}", tag: policymaker, handle: k.get},
		{pattern: "PUT " + path + "/{vhost}/{name}", tag: toChange, handle: k.put},
		{pattern: "DELETE " + path + "/{vhost}/{name}", tag: toChange, handle: k.delete},
	}
}

func (k policyKind) id(r *request) api.PolicyID {
	return api.PolicyID{VirtualHost: r.host, Name: r.PathValue("name"), Operator: k.operator}
}

func describePolicy(p *topology.Policy) object {
	return object{
		"vhost": p.Host, "name": p.Name, "pattern": p.Pattern, "apply-to": p.ApplyTo, "priority": p.Priority, "definition": json.RawMessage(p.Definition),
	}
}

func (k policyKind) list(r *request) (any, error) {
	var items []object
	for _, host := range r.hosts() {
		for p := range r.topo.PoliciesIn(host) {
			if p.Operator == k.operator {
				items = append(items, describePolicy(p))
			}
		}
	}
	return items, nil
}

func (k policyKind) get(r *request) (any, error) {
	p, exists := r.topo.GetPolicy(declaration.PolicyID(k.id(r)))
	if !exists {
		return nil, errs.New(errs.NotFound, "%.300s does not exist", r.URL.Path)
	}
	return describePolicy(p), nil
}

// asAdministrator returns the permissions with which an administrator changes the policies of the path's virtual
// host, which are those of an import. It returns nil for other callers, who need control of the host's objects.
func (r *request) asAdministrator() []auth.Demand {
	demands := []auth.Demand{administrator.demand(), api.OnVirtualHost(auth.Admin, r.host)}
	if !r.may(demands...) {
		return nil
	}
	return demands
}

func (k policyKind) put(r *request) (any, error) {
	var body struct {
		Pattern    *string
		ApplyTo    string `json:"apply-to"`
		Priority   integer
		Definition json.RawMessage
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.Pattern == nil {
		return nil, errs.New(errs.InvalidArgument, "pattern: missing; use .* for all names")
	}
	if err := declaration.RejectDurations("definition", body.Definition); err != nil {
		return nil, err
	}

	_, exists := r.topo.GetPolicy(declaration.PolicyID(k.id(r)))
	spec := api.PolicySpec{Pattern: *body.Pattern, ApplyTo: body.ApplyTo, Priority: int64(body.Priority), Definition: body.Definition}
	_, err := callNeeding(r, &api.SetPolicy, &api.SetPolicyRequest{PolicyID: k.id(r), PolicySpec: spec}, r.asAdministrator())
	return putStatus(!exists), err
}

func (k policyKind) delete(r *request) (any, error) {
	_, err := callNeeding(r, &api.DeletePolicy, &api.DeletePolicyRequest{PolicyID: k.id(r)}, r.asAdministrator())
	return noContent, err
}
