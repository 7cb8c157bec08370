package server

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/configs"
	"nekoq/internal/backup/site"
	"nekoq/internal/clustertime"
	"nekoq/internal/idempotency"
	"nekoq/server/consul"
	"nekoq/server/internal/authn"
	"nekoq/server/internal/certs"
	"nekoq/server/internal/clientport"
	"nekoq/server/internal/datadir"
	"nekoq/server/system"
	"nekoq/services/access"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/disk"
	"nekoq/services/doors"
	"nekoq/services/email"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/lease"
	"nekoq/services/lifecycle"
	"nekoq/services/limits"
	"nekoq/services/maintenance"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/owner"
	"nekoq/services/peer"
	"nekoq/services/replica"
	"nekoq/services/replica/raftnode"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/telemetry"
	"nekoq/services/watch"
	"nekoq/services/wire"
)

// node is the platform that the services are built on. Each field is written once, by newNode or by the
// component named beside it, so the components that depend on that one can read it without a lock.
type node struct {
	cfg      configs.Config // as it was at the start; settings has the current one
	deps     Deps
	settings *settings
	clock    clock.Clock // in a cluster, a *clustertime.Clock

	services   []service  // the built-in ones and deps.Extra
	listeners  []listener // those of the services, enabled or not
	catalog    catalog
	graph      *lifecycle.Graph
	background *background
	shutdown   *shutdown
	lifetime
	started     time.Time // set by App.Start and App.Run
	ownsProcess bool      // set by App.Run

	telemetry     *telemetry.Telemetry
	log           *slog.Logger
	metrics       *prometheus.Registry // sampled every 10 s for the portal's history
	scrapeMetrics *prometheus.Registry // too expensive for that, so gathered only for /metrics
	gatherer      prometheus.Gatherer  // both registries

	access   *access.Service
	auth     auth.Authorizer // access, unless a test replaces it
	authn    *authn.Authenticator
	owners   owner.Checker
	certs    *certs.Manager
	inbound  *doors.Guard    // the limits that all listeners share
	outgoing *outgoing.Guard // restricts the addresses that services may connect to
	email    *email.Client

	http        *httpapi.Server
	clientPort  *clientport.Listener
	clientMux   *wire.Mux
	cluster     cluster
	tasks       *console.Tasks
	lag         lagMonitor
	maintenance *maintenance.Service
	site        *site.Guard // attached by compReplica

	dir         datadir.Dir       // compData
	disk        *disk.Account     // compData
	diskAlarm   func() disk.Alarm // compReplica
	keys        *seal.Keyring     // compSecrets
	hub         *watch.Hub        // compState
	machine     *state.Machine    // compState
	replica     replica.Replica   // compReplica
	peers       *peer.Service     // compReplica; nil in LocalSwitch
	raft        *raftnode.Node    // compReplica; nil in LocalSwitch
	leases      *lease.Service    // compLease
	idempotency idempotency.Store // compSessions
	system      *system.Service   // compSystem
}

// newNode creates the parts of the platform that need neither the data directory nor a port.
func newNode(cfg configs.Config, deps Deps) (*node, error) {
	if err := checkFirstSettings(&cfg); err != nil {
		return nil, err
	}

	n := &node{
		cfg: cfg, deps: deps, clock: cmp.Or(deps.Clock, clock.System()), background: newBackground(), lifetime: newLifetime(cfg.Node.ID),
		catalog: catalog{instances: byType{}, listeners: map[string]runningListener{}},
		tasks:   console.NewTasks(cfg.Node.ID), maintenance: &maintenance.Service{}, site: &site.Guard{}, clientMux: wire.NewMux(),
	}
	n.settings = &settings{node: n, current: cmp.Or(deps.Loaded, &configs.Loaded{Config: cfg})}
	n.cluster = cluster{n}
	n.shutdown = &shutdown{node: n}
	if n.isCluster() {
		n.clock = clustertime.New(n.clock)
	}

	if err := n.initTelemetry(); err != nil {
		return nil, err
	}
	n.graph = lifecycle.New(lifecycle.Options{Logger: n.log, OnStarted: func() { announceStart(n) }, OnStopping: n.shutdown.stepAside})
	n.initSecurity()
	n.initServices()
	if err := n.initNetwork(); err != nil {
		return nil, err
	}

	var err error
	if n.http, err = newHTTP(n); err != nil {
		return nil, err
	}
	n.clientPort = newClientPort(n)
	return n, nil
}

func (n *node) initTelemetry() error {
	t, err := telemetry.New(context.Background(), n.cfg.Telemetry, telemetry.Info{Version: version, NodeID: n.cfg.Node.ID}, n.deps.Log)
	if err != nil {
		return err
	}

	n.telemetry, n.log = t, cmp.Or(n.deps.Logger, t.Log)
	n.metrics, n.scrapeMetrics = t.Registry, prometheus.NewRegistry()
	n.gatherer = prometheus.Gatherers{n.metrics, n.scrapeMetrics}
	return nil
}

func (n *node) initSecurity() {
	n.access = access.New(n.cfg.Auth, n.clock, n.log)
	n.access.UseDoorNames(compConsul, consul.ResourceToAuthorize)
	n.owners = owner.Checker{Authority: n.access}
	n.auth = cmp.Or[auth.Authorizer](n.deps.Auth, n.access)

	n.certs = certs.New(&n.cfg, n.access, n.clock, n.log)
	n.authn = &authn.Authenticator{Access: n.access, TLS: n.certs.TLS, ByHostKey: hostsWiring{n}.authenticate}

	n.inbound = doors.New(n.cfg.Doors, n.log)
	n.inbound.Requests, n.inbound.Rates = newRequestBudget(n), limits.New(n.cfg.Limits)
	n.inbound.Requests.Evictor = n.inbound
	n.inbound.UseTLS(n.certs.TLS)
	n.outgoing = outgoing.New(n.cfg.Outgoing)
	n.email = email.New(n.cfg.SMTP, n.outgoing)
}

func (n *node) initServices() {
	n.services = slices.Clone(services)
	for _, e := range n.deps.Extra {
		n.services = append(n.services, e.service())
	}

	for _, s := range n.services {
		if s.listeners == nil {
			continue
		}
		for _, l := range s.listeners(n) {
			l.toggle, l.address = s.toggle, n.cfg.ListenAddress(l.setting)
			if l.resolve != nil {
				l.address = l.resolve()
			}
			n.listeners = append(n.listeners, l)
		}
	}
}

// initNetwork routes the node's connections through Deps.Network, if there is one.
func (n *node) initNetwork() error {
	network := n.deps.Network
	if network == nil {
		return nil
	}
	for _, l := range n.listeners {
		if l.needsSockets && l.address != "" {
			return errs.Invalid(l.setting, l.address, `"" together with Deps.Network, because this listener needs real sockets`)
		}
	}

	n.inbound.Listen, n.outgoing.Connect = network.Listen, network.Dial
	if n.deps.DialPeer == nil {
		n.deps.DialPeer = network.Dial
	}
	return nil
}

func (n *node) isCluster() bool { return n.cfg.Mode == configs.ModeCluster }

// disabledBy returns the setting and value that disable the services with this toggle, or "" if they are enabled.
func (n *node) disabledBy(toggle string) string {
	if toggle == "" || n.cfg.Services.On(toggle) {
		return ""
	}
	return settingOf(toggle) + " = false"
}

// newGate returns the limit and permission checks for a listener other than HTTP.
func (n *node) newGate() *operation.Gate { return n.newGateFor(n.cluster) }

func (n *node) newGateFor(nodes operation.Nodes) *operation.Gate {
	size := n.cfg.HTTP.MaxPageSize
	return operation.NewGate(n.auth, operation.Pages{Default: size, Max: size}).Reach(nodes)
}
