package server

import (
	"context"
	"net"
	"time"

	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/naming/dns"
	"nekoq/server/consul"
	"nekoq/services/operation"
	"nekoq/warehouse/areas"
)

// The doors of discovery need no leader: they answer from this node's memory, as long as it lives.
var (
	dnsDoor = door{
		name: "dns", key: "naming.dns.listen", listen: func(a *App) string { return a.cfg.DNS.Listen },
		start: startDNS, patience: func(*App) time.Duration { return 2 * time.Second },
	}
	consulDoor = door{
		name: "consul", key: "consul.listen", listen: func(a *App) string { return a.cfg.Consul.Listen },
		start: startConsul, patience: func(a *App) time.Duration { return a.cfg.Consul.DrainTimeout },
	}
)

// startDNS makes the DNS door and opens its port.
func startDNS(ctx context.Context, a *App) (opened, error) {
	gate, all := a.newGate(), a.Operations()
	d, err := dns.New(dns.Deps{
		Discovery: dnsDiscovery{
			Service: Find[*naming.Service](a),
			query:   operation.Typed(gate, &api.Query, operationOf(all, api.Query.Name)), list: operation.Typed(gate, &api.List, operationOf(all, api.List.Name)),
		},
		Datacenter: a.cfg.Consul.Datacenter, Areas: a.areaNames, Auth: a.auth, Door: a.doors.Door("dns"), Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry,
	}, a.cfg.DNS)
	if err != nil || a.deps.InProcess {
		return d, err
	}
	return d, d.Start(ctx)
}

// areaNames yields the areas that this node knows.
func (a *App) areaNames(yield func(string) bool) { areas.Present(a.replica).Names(yield) }

// dnsDiscovery asks through the gate whatever says something of a service.
type dnsDiscovery struct {
	*naming.Service
	query func(context.Context, *api.QueryRequest) (*api.Instances, error)
	list  func(context.Context, *api.ListRequest) (*api.ServiceList, error)
}

func (d dnsDiscovery) Query(ctx context.Context, r *api.QueryRequest) (*api.Instances, error) {
	return d.query(ctx, r)
}

func (d dnsDiscovery) List(ctx context.Context, r *api.ListRequest) (*api.ServiceList, error) {
	return d.list(ctx, r)
}

// operationOf gives the operation of that name, which is there.
func operationOf(all []*operation.Operation, name string) *operation.Operation {
	for _, o := range all {
		if o.Name == name {
			return o
		}
	}
	panic("app: unknown operation " + name)
}

// startConsul makes the door for Consul's clients and opens its port.
func startConsul(ctx context.Context, a *App) (opened, error) {
	discovery := Find[*naming.Service](a)
	d, err := consul.New(consul.Deps{
		Gate: a.newGate(), Operations: a.Operations(), Clients: discovery.ClientInstances, HasArea: discovery.HasArea, Members: a.consulMembers,
		Identify: a.identify, ByCertificate: a.identifyCertificate, Auth: a.auth,
		Version: version, Door: a.doors.Door("consul"), Clock: a.clock, Logger: a.log,
	}, a.cfg.Consul)
	if err != nil || a.deps.InProcess {
		return d, err
	}
	return d, d.Start(ctx)
}

// consulMembers are the nodes as Consul's clients see its servers.
func (a *App) consulMembers() []consul.Member {
	if a.local != nil {
		return []consul.Member{{ID: a.cfg.Node.ID, Address: "127.0.0.1", Leads: true}}
	}
	var out []consul.Member
	leader, _ := a.raft.Leader()
	for _, m := range a.peers.Members() {
		host, _, _ := net.SplitHostPort(m.Address)
		out = append(out, consul.Member{ID: m.ID, Address: host, Leads: m.ID == leader})
	}
	return out
}

// DNSAddr and ConsulAddr are the addresses of these doors, nil in process or when they are off.
func (a *App) DNSAddr() net.Addr {
	if d := Find[*dns.Door](a); d != nil {
		return d.Addr()
	}
	return nil
}

func (a *App) ConsulAddr() net.Addr {
	if d := Find[*consul.Door](a); d != nil {
		return d.Addr()
	}
	return nil
}
