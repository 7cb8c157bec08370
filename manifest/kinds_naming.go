package manifest

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"nekoq/manifest/api"
	namingservice "nekoq/naming"
	naming "nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

var serviceKind = define(kindOf[*api.ServiceItem]{
	list: "services",
	name: func(s *api.ServiceItem) string { return inArea(s.Area, strings.ToLower(s.Name)) },
	read: readServices,
	put: func(p *plan, s *api.ServiceItem, old *object) error {
		return run(p, &naming.SetService, &naming.SetServiceRequest{
			Service:     s.Name,
			Area:        s.Area,
			ServiceSpec: s.ServiceSpec,
			IfRevision:  &old.revision,
		})
	},
	remove: func(p *plan, s *api.ServiceItem, _ *object) error {
		return run(p, &naming.DeleteService, &naming.DeleteServiceRequest{Service: s.Name, Area: s.Area})
	},
	loses: onlyDefinition, // its instances stay
})

// readServices reads the state and checks the permissions itself, because naming.List responds from memory,
// which knows no draft.
func readServices(d *draft, add func(object)) error {
	if _, err := d.operation(naming.List.Name); err != nil {
		return err
	}

	for _, s := range peek(d, namingservice.Definitions) {
		if !mayReadService(d, s.Area, s.Name) {
			d.incomplete = hiddenByPermissions
			continue
		}
		add(object{
			item:     &api.ServiceItem{Name: s.Name, Area: s.Area, ServiceSpec: s.ServiceSpec},
			revision: s.Revision,
		})
	}
	return nil
}

func mayReadService(d *draft, area, service string) bool {
	name := naming.ResourceOf(area, strings.ToLower(service))
	return d.may([]auth.Demand{{Action: auth.Read, Resource: auth.Resource{Service: "naming", Kind: "service", Name: name}}})
}

var instanceKind = define(kindOf[*api.InstanceItem]{
	list: "instances",
	name: func(i *api.InstanceItem) string { return inArea(i.Area, strings.ToLower(i.Service)+"/"+instanceID(i)) },
	read: readInstances,
	put:  putInstance,
	remove: func(p *plan, i *api.InstanceItem, _ *object) error {
		return run(p, &naming.Deregister, &naming.DeregisterRequest{Service: i.Service, Area: i.Area, ID: i.ID})
	},
	loses: onlyDefinition,
})

// instanceID returns the ID of an instance, which defaults to its first address and its port.
func instanceID(i *api.InstanceItem) string {
	if i.ID != "" || len(i.Addresses) == 0 {
		return i.ID
	}

	port := i.Port
	if port == 0 && len(i.Ports) > 0 {
		port = i.Ports[0].Port
	}
	return net.JoinHostPort(strings.Trim(i.Addresses[0], "[]"), strconv.Itoa(port))
}

// readInstances is like readServices.
func readInstances(d *draft, add func(object)) error {
	if _, err := d.operation(naming.List.Name); err != nil {
		return err
	}

	for _, i := range peek(d, namingservice.PersistentInstances) {
		if !mayReadService(d, i.Area, i.Service) {
			d.incomplete = hiddenByPermissions
			continue
		}
		add(object{
			item:      &api.InstanceItem{Registration: i.Registration},
			revision:  i.Revision,
			foreign:   when(i.OfConsul, "of Consul's catalog"),
			deviation: when(i.HasOverride, "its override stays, and takes precedence"),
		})
	}
	return nil
}

func putInstance(p *plan, i *api.InstanceItem, _ *object) error {
	// A registration takes these for the address of its sender.
	if len(i.Addresses) == 0 || slices.ContainsFunc(i.Addresses, namingservice.IsWildcard) {
		return errs.Invalid("addresses", strings.Join(i.Addresses, ", "), "the addresses of the instance, and no wildcard")
	}

	if i.Persistent != nil && !*i.Persistent {
		return errs.Invalid("persistent", false, "true, because an ephemeral instance ends with its client; remove the field")
	}

	i.ID = instanceID(i)
	i.Registration.Persistent = true
	return run(p, &naming.Register, &naming.RegisterRequest{Instances: []naming.Registration{i.Registration}})
}
