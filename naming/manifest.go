package naming

import (
	"strings"

	"nekoq/naming/api"
	"nekoq/naming/internal/table"
	"nekoq/services/state"
)

// This file has what manifests read from a view. Queries respond from memory, which knows no draft.

func directoryOf(v *state.View) *table.Directory { return v.Frozen(table.IndexName).(*table.Directory) }

// Definitions returns the service definitions of a view, with their secrets hidden.
func Definitions(v *state.View) (all []api.Defined) {
	directoryOf(v).AllServices(func(area, _ string, x *table.Service) {
		all = append(all, api.Defined{Name: x.Title, Area: area, ServiceSpec: apiSpec(&x.Spec), Revision: x.Revision})
	})
	return all
}

// PersistentInstance is a stored registration, with its secrets hidden.
type PersistentInstance struct {
	api.Registration
	Revision uint64
	OfConsul bool // it is an external node or service of the Consul API

	HasOverride bool
}

// PersistentInstances returns the persistent instances of a view.
func PersistentInstances(v *state.View) (all []PersistentInstance) {
	d := directoryOf(v)
	d.AllInstances(func(area, lower string, x *table.Instance) {
		spec := apiInstance(area, x).InstanceSpec
		for i := range spec.Checks {
			spec.Checks[i] = redactCheck(spec.Checks[i])
		}

		all = append(all, PersistentInstance{
			Registration: api.Registration{Service: x.Service, Area: area, InstanceSpec: spec},
			Revision:     x.Revision,
			OfConsul:     lower == consulNodes || strings.HasPrefix(x.Data, consulDataPrefix),
			HasOverride:  d.Edit(area, lower, x.ID) != nil,
		})
	})
	return all
}

// Overrides returns the overrides of a view, each with only its area, service and ID.
func Overrides(v *state.View) (all []api.Edit) {
	directoryOf(v).AllEdits(func(name table.Name, _ *table.Edit) {
		all = append(all, api.Edit{Area: name.Area, Service: name.Service, ID: name.ID})
	})
	return all
}
