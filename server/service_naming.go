package server

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/configs"
	"nekoq/hosts"
	"nekoq/internal/leader"
	"nekoq/naming"
	"nekoq/naming/api"
	"nekoq/naming/dns"
	"nekoq/naming/push"
	"nekoq/naming/rest"
	"nekoq/server/consul"
	"nekoq/services/audit"
	"nekoq/services/auth"
	"nekoq/services/lifecycle"
	"nekoq/services/operation"
	"nekoq/services/reseal"
	"nekoq/services/state"
	"nekoq/warehouse"
	"nekoq/warehouse/areas"
)

const (
	compDNS    = "dns"
	compConsul = "consul"
	compPush   = "push"
)

var namingService = service{
	name: "naming", toggle: "naming",
	// Draining saves the instances, which may fill half of the memory.
	drainTimeout: 2 * time.Minute,

	register: func(reg *state.Registry, _ byType) { naming.Register(reg) },
	ready:    func(ctx context.Context, n *node) error { return instance[*naming.Service](n).Ready(ctx) },
	start: func(ctx context.Context, n *node) (running, error) {
		deps := naming.Deps{
			NodeID: n.cfg.Node.ID, Replica: n.replica, Events: n.hub, Clock: n.clock, Logger: n.log, Metrics: n.metrics,
			Folder: n.dir.Path, Disk: n.disk,
			Levels: func(area string) []string { return areas.Present(n.replica).Levels(area) }, AreaTopic: areas.Topic,
			Outgoing: n.outgoing, Auth: n.auth, Keys: n.keys,
			Hosts: hostsForDiscovery{n}, IsReadReplica: n.cluster.isReplica,
		}
		if n.peers != nil {
			deps.Peers, deps.PeerCalls, deps.WasRemoved = n.peers, n.peers.Mux(), n.peers.WasRemoved
			if _, revision := n.machine.Written(); revision == 0 { // a restored cluster has clients
				deps.IsNewCluster = n.peers.Bootstrapped
			}
		}
		s, err := naming.New(deps, n.cfg.Naming)
		if err != nil {
			return running{}, err
		}
		n.catalog.add(running{instance: namingWiring{n}.newSessionMonitor(s)})
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Naming) }, operations: s.Operations(),
			forms: rest.Forms(), drain: s.Drain, reseal: []reseal.Source{s.Reseal},
			searchFinders: s.Finders(), watchSubjects: s.Subjects(), attentionRules: s.Rules(),
		}, s.Start(ctx)
	},
	// These listeners serve discovery from this node's memory, so they need no leader.
	listeners: func(n *node) []listener {
		w := namingWiring{n}
		return []listener{{
			name: compDNS, setting: "naming.dns.listen",
			start: w.startDNS, needsSockets: true, knowsRemoval: true, finishLimit: finishLimit{timeout: 2 * time.Second, fixed: true},
		}, {
			name: compConsul, setting: "consul.listen",
			start: w.startConsul, knowsRemoval: true, finishLimit: finishLimit{timeout: n.cfg.Consul.DrainTimeout, fixed: true},
		}, {
			name: compPush, setting: "naming.push.listen",
			start: w.startPush, needsSockets: true, finishLimit: finishLimit{timeout: time.Second, fixed: true},
		}}
	},
	late: announceComponent,
}

type namingWiring struct{ *node }

func (w namingWiring) handOver(ctx context.Context) error {
	if s := instance[*naming.Service](w.node); s != nil {
		return s.HandOver(ctx)
	}
	return nil
}

func (w namingWiring) startDNS(ctx context.Context) (runningListener, error) {
	gate, all := w.newGate(), w.catalog.operations()
	d, err := dns.New(dns.Deps{
		Discovery: dnsDiscovery{
			Service: instance[*naming.Service](w.node),
			query:   operation.Typed(gate, &api.Query, operationOf(all, api.Query.Name)),
			list:    operation.Typed(gate, &api.List, operationOf(all, api.List.Name)),
		},
		Datacenter: w.cfg.Consul.Datacenter, Areas: w.areaNames, Auth: w.auth, Door: w.inbound.Door("dns"), Clock: w.clock,
		Logger: w.log, Metrics: w.metrics, Admit: w.checkCurrent, IsBehind: w.lag.isOutdated,
	}, w.cfg.DNS)
	if err != nil || w.deps.InProcess {
		return d, err
	}

	w.catalog.add(running{attentionRules: d.Rules(w.cfg.Node.ID)})
	return d, d.Start(ctx)
}

// areaNames yields the areas that this node knows.
func (w namingWiring) areaNames(yield func(string) bool) { areas.Present(w.replica).Names(yield) }

// newSessionMonitor does not depend on consul.listen, because the leader also watches the sessions of other nodes' clients.
func (w namingWiring) newSessionMonitor(discovery *naming.Service) *consul.SessionMonitor {
	return consul.NewSessionMonitor(consul.MonitorDeps{
		Discovery: discovery, Replica: w.replica, Events: w.hub, Clock: w.clock, Logger: w.log, Metrics: w.metrics,
		Store: func() consul.SessionStore {
			if store := instance[*warehouse.Service](w.node); store != nil {
				return store
			}
			return nil
		},
		Audit: func(p auth.Principal, kind, name, action, reason string) {
			instance[*audit.Service](w.node).NoteReason(p, kind, name, action, reason)
		},
	})
}

func (w namingWiring) startConsul(ctx context.Context) (runningListener, error) {
	discovery := instance[*naming.Service](w.node)
	var history consul.KeyHistory
	if store := instance[*warehouse.Service](w.node); store != nil {
		history = store
	}

	d, err := consul.New(consul.Deps{
		Gate: w.newGate(), Operations: w.catalog.operations(), Clients: discovery.ClientInstances, HasArea: discovery.HasArea,
		Members: w.consulMembers, Replica: w.replica, Groups: discovery, Instance: discovery.QueryInstance, Lock: discovery.LockInstances,
		Identify: w.access.Identify, ByCertificate: w.authn.ByCertificate, Auth: w.auth, Admit: w.checkCurrent, Lag: &w.lag,
		Version: version, Door: w.inbound.Door("consul"), History: history, Clock: w.clock, Logger: w.log, Metrics: w.metrics,
		Sessions: instance[*consul.SessionMonitor](w.node),
	}, w.cfg.Consul)
	if err != nil || w.deps.InProcess {
		return d, err
	}
	return d, d.Start(ctx)
}

// consulMembers returns the nodes, which Consul's clients see as its servers.
func (w namingWiring) consulMembers() []consul.Member {
	if !w.isCluster() {
		return []consul.Member{{ID: w.cfg.Node.ID, Address: "127.0.0.1", Leads: true}}
	}
	var out []consul.Member
	leader, _ := w.raft.Leader()
	for _, m := range w.peers.Members() {
		host, _, _ := net.SplitHostPort(m.Address)
		failed := m.ID != w.cfg.Node.ID && w.peers.Silence(m.ID) > w.cfg.Cluster.Peer.DeadAfter
		out = append(out, consul.Member{ID: m.ID, Address: host, Leads: m.ID == leader, Failed: failed, ReadReplica: w.peers.IsReplica(m.ID)})
	}
	return out
}

func (w namingWiring) startPush(context.Context) (runningListener, error) {
	d, err := push.Start(push.Deps{Service: instance[*naming.Service](w.node), Auth: w.auth, Admit: w.admitListener}, w.cfg.Push)
	if err != nil {
		return nil, err
	}

	w.catalog.add(running{attentionRules: d.Rules(w.cfg.Node.ID)})
	return d, nil
}

// dnsDiscovery sends the DNS listener's lookups through the gate, which checks limits and permissions.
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

// operationOf returns the named operation, which must exist.
func operationOf(all []*operation.Operation, name string) *operation.Operation {
	for _, o := range all {
		if o.Name == name {
			return o
		}
	}
	panic("server: unknown operation " + name)
}

// hostsForDiscovery implements naming.Hosts.
type hostsForDiscovery struct{ *node }

func (hostsForDiscovery) NameOf(p auth.Principal) string { return hosts.NameOf(p) }

// CheckInstance is called only for a host, which the service hosts has authenticated.
func (h hostsForDiscovery) CheckInstance(ctx context.Context, area, service string) error {
	return instance[*hosts.Service](h.node).CheckInstance(ctx, area, service)
}

func (h hostsForDiscovery) WasRemoved(ctx context.Context, actor string, revision uint64) bool {
	return hosts.WasRemoved(ctx, h.replica, actor, revision, h.access.HasUser)
}

// announceComponent registers a cluster node as an instance of the service nekoq. It starts after the HTTP listener
// and the client port, and so drains before them: discovery sends no client to a node that is about to stop.
func announceComponent(n *node, after stages) lifecycle.Component {
	off := n.disabledBy("naming")
	switch {
	case off != "":
	case !n.isCluster():
		off = "LocalSwitch has no other nodes"
	case !n.cfg.Naming.SelfRegister:
		off = "naming.register_nodes = false"
	}

	r := &registrar{node: n, client: "node " + n.cfg.Node.ID, wake: leader.NewSignal(), loop: newBackground()}
	return lifecycle.Component{
		Name: "announce", Needs: append([]string{compHTTP, compNative}, after.core...),
		Off: off, Setting: "naming.register_nodes", Start: r.start, Drain: r.drain,
	}
}

// registrar keeps the node registered in discovery, except during maintenance and after its removal.
type registrar struct {
	*node
	client string        // the discovery client that owns the instance
	wake   leader.Signal // signalled when maintenance begins or ends
	loop   *background
}

func (r *registrar) start(context.Context) error {
	r.catalog.add(running{onMaintenance: func(bool) { r.wake.Notify() }})

	self := auth.Principal{Name: r.cfg.Node.ID, Door: "internal"}
	r.loop.run(func(ctx context.Context) { r.run(auth.NewContext(ctx, self)) })
	return nil
}

func (r *registrar) drain(ctx context.Context) error {
	r.loop.stop()
	return r.deregister(ctx)
}

// run registers the node periodically. Repeating an unchanged registration acts as a heartbeat.
func (r *registrar) run(ctx context.Context) {
	loop := leader.Loop{Clock: r.clock, Interval: r.cfg.Naming.HeartbeatInterval, Signal: r.wake}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if r.maintenance.Resting() || r.checkNotRemoved() != nil {
			if err := r.deregister(ctx); err != nil && ctx.Err() == nil {
				r.log.Warn("failed to deregister this node from discovery; retrying", "error", err)
			}
		} else if err := r.register(ctx); err != nil && ctx.Err() == nil {
			r.log.Warn("failed to register this node in discovery; retrying", "error", err)
		}
		return leader.Wait()
	})
}

func (r *registrar) register(ctx context.Context) error {
	host, _, _ := net.SplitHostPort(r.cfg.HTTPAdvertise())
	self := api.Registration{Service: "nekoq", InstanceSpec: api.InstanceSpec{
		ID: r.cfg.Node.ID, Addresses: []string{host}, Ports: r.ports(), Version: version, Metadata: map[string]string{"mode": r.cfg.Mode},
	}}
	_, err := instance[*naming.Service](r.node).Register(ctx, &api.RegisterRequest{Client: r.client, Instances: []api.Registration{self}})
	return err
}

func (r *registrar) deregister(ctx context.Context) error {
	_, err := instance[*naming.Service](r.node).DeregisterClient(ctx, &api.DeregisterClientRequest{Client: r.client})
	return err
}

// ports returns the ports of the listeners that are open.
func (r *registrar) ports() (ports []api.Port) {
	addPort := func(name, addr string) {
		_, text, _ := net.SplitHostPort(addr)
		if port, err := strconv.Atoi(text); err == nil && port > 0 {
			ports = append(ports, api.Port{Name: strings.ReplaceAll(name, "_", "-"), Port: port})
		}
	}
	add := func(name string, addr net.Addr) {
		if addr != nil {
			addPort(name, addr.String())
		}
	}

	add(compHTTP, r.http.Addr())
	add(compNative, r.clientPort.Addr())
	if nats := r.catalog.addr(compNATS); nats != nil { // in a cluster, this port opens some time after the start
		add(compNATS, nats)
		addPort("websocket", r.cfg.WebSocket.Listen)
	}

	byName := func(x, y listener) int { return cmp.Compare(x.name, y.name) }
	for _, l := range slices.SortedFunc(slices.Values(r.listeners), byName) {
		if l.name != compNATS {
			add(l.name, r.catalog.addr(l.name))
		}
	}
	return ports
}
