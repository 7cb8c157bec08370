// Package server is the composition of one node: what is on, wired to what. It
// owns no behaviour: it makes the components from the configuration, puts them
// into the lifecycle graph in dependency order, and runs the graph.
//
// cmd/nekoq and services/localswitch start an App; so do tests. An App starts
// once and stops once.
package server

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/configs"
	"nekoq/internal/idempotency"
	"nekoq/server/consul"
	"nekoq/server/system"
	"nekoq/services/access"
	"nekoq/services/alerts"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/disk"
	"nekoq/services/doors"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/lease"
	"nekoq/services/lifecycle"
	"nekoq/services/limits"
	"nekoq/services/maintenance"
	"nekoq/services/operation"
	"nekoq/services/outgoing"
	"nekoq/services/peer"
	"nekoq/services/replica"
	"nekoq/services/replica/local"
	"nekoq/services/replica/raftnode"
	"nekoq/services/reseal"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/telemetry"
	"nekoq/services/watch"
	"nekoq/services/wire"
	"nekoq/warehouse/etcd"
)

// Deps is what the process gives an App. Every member may be zero.
type Deps struct {
	// Log is where log lines go when Logger is nil; os.Stderr by default.
	Log    io.Writer
	Logger *slog.Logger
	Clock  clock.Clock
	// InProcess opens no port: the doors are reached by Handler and Dial.
	InProcess bool
	// Loaded tells where each of the settings came from; nil is from no layer.
	Loaded *configs.Loaded
	// Settings reads the configuration again when Run gets SIGHUP. Nil reads nothing.
	Settings func() (*configs.Loaded, error)
	// Auth replaces the authorizer, for tests.
	Auth auth.Authorizer
	// DialPeer replaces TCP on the way to other nodes, for tests.
	DialPeer func(ctx context.Context, addr string) (net.Conn, error)
	// Extra are more services, for tests.
	Extra []Extra
	// Network replaces TCP for listeners, other nodes and outgoing requests, for tests.
	Network Network
	// BeforeSync runs before each write of the Raft log or the state file, for tests with a slow disk.
	BeforeSync func()
}

// App is one node.
type App struct {
	cfg     configs.Config
	deps    Deps
	clock   clock.Clock
	log     *slog.Logger
	graph   *lifecycle.Graph
	tele    *telemetry.Telemetry
	auth    auth.Authorizer
	access  *access.Service
	doors   *doors.Guard
	tls     *tlsdoor.Keeper
	started time.Time

	outgoing *outgoing.Guard

	services []service // those of the program and deps.Extra

	dataDir   string
	temporary bool
	disk      *disk.Account

	keys     *seal.Keyring
	registry *state.Registry
	hub      *watch.Hub
	machine  *state.Machine
	peers    *peer.Service  // nil in LocalSwitch
	raft     *raftnode.Node // nil in LocalSwitch
	replica  replica.Replica

	idempotency idempotency.Store

	http   *httpapi.Server
	native *nativeDoor
	mux    *wire.Mux
	system *system.Service
	tasks  *console.Tasks
	// maintenance knows whether this node takes new work.
	maintenance *maintenance.Service
	rested      chan struct{} // poked when that has changed
	leases      *lease.Service
	local       *local.Replica // nil in Cluster
	failures    map[string]chan error

	mu         sync.Mutex      // of what services provide as they start, and of settings
	settings   *configs.Loaded // cfg with what was taken over since
	reloads    []func(*configs.Config)
	parts      parts
	operations []*operation.Operation
	forms      []httpapi.Form
	stepForms  []httpapi.Form
	finders    []console.Finder
	subjects   []console.Subject
	rules      []console.Rule
	conditions []alerts.Condition
	sealed     []reseal.Source
	doorAddrs  map[string]net.Addr // of the services' own ports, by their names

	process    bool           // the process is this node's alone
	background sync.WaitGroup // ends with ended
	ended      chan struct{}

	// onScrape has metrics that cost too much for the history, which gathers the others every 10 s.
	onScrape *prometheus.Registry
}

// New makes the node from a validated configuration. Nothing is opened yet but
// the log; a mistake in the plan of components is reported here.
func New(cfg configs.Config, deps Deps) (*App, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}

	a := &App{
		cfg: cfg, settings: deps.Loaded, deps: deps, clock: deps.Clock, auth: deps.Auth,
		failures: map[string]chan error{}, parts: parts{}, ended: make(chan struct{}), maintenance: &maintenance.Service{}, rested: make(chan struct{}, 1),
	}
	if a.settings == nil {
		a.settings = &configs.Loaded{Config: cfg}
	}
	if a.clock == nil {
		a.clock = clock.System()
	}
	if err := a.newTelemetry(); err != nil {
		return nil, err
	}
	a.access = access.New(cfg.Auth, a.clock, a.log)
	a.access.UseDoorNames("consul", consul.JudgedAs)
	if a.auth == nil {
		a.auth = a.access
	}
	a.doors = doors.New(cfg.Doors, a.log)
	a.doors.Requests = a.newRequestBudget()
	a.newTLS()
	a.doors.Rates = limits.New(cfg.Limits)
	a.outgoing = outgoing.New(cfg.Outgoing)
	if err := a.useNetwork(); err != nil {
		return nil, err
	}
	a.tasks = console.NewTasks(cfg.Node.ID)
	a.graph = lifecycle.New(lifecycle.Options{Logger: a.log, OnStarted: a.printBanner})

	a.services = slices.Clone(services)
	for _, e := range deps.Extra {
		a.services = append(a.services, e.service())
	}
	a.registry = newRegistry(a.services)
	a.mux = wire.NewMux()

	var err error
	if err = a.newHTTP(); err != nil {
		return nil, err
	}
	a.native = a.newNativeDoor()
	a.access.OnEnabled(func() {
		a.native.server.Reconnect(func(p auth.Principal) bool { return p.Shown.Unasked })
	})
	a.components()

	if _, err := a.graph.Plan(); err != nil {
		return nil, err
	}
	return a, nil
}

// newRegistry makes the registry with the tables and appliers of every service: a node
// applies commands of services that it does not serve.
func newRegistry(services []service) *state.Registry {
	reg := state.NewRegistry()
	peer.Register(reg)
	shared := parts{}
	shared.provide(lease.Register(reg))
	for _, svc := range services {
		svc.register(reg, shared)
	}
	return reg
}

// Start starts everything and returns when all has started, which is not yet
// ready: a node of a cluster is ready when a leader is known.
func (a *App) Start(ctx context.Context) error {
	a.started = a.clock.Now()
	a.announce()
	return a.graph.Start(ctx)
}

// Run starts the node and runs it until a signal, the end of ctx or a failure.
func (a *App) Run(ctx context.Context) error {
	a.process = true
	a.started = a.clock.Now()
	a.announce()
	a.limitHeap()
	defer a.followHangups()()
	return lifecycle.RunSignals(ctx, a.graph)
}

// Stop drains and stops.
func (a *App) Stop(ctx context.Context) error { return a.graph.Stop(ctx) }

// Ready answers nil when every component serves.
func (a *App) Ready(ctx context.Context) error { return a.graph.Ready(ctx) }

// Graph gives the components and their states.
func (a *App) Graph() *lifecycle.Graph { return a.graph }

// Handler is the HTTP door without a port.
func (a *App) Handler() http.Handler { return a.http.Handler() }

// HTTP is the HTTP door, for tests of its document.
func (a *App) HTTP() *httpapi.Server { return a.http }

// Operations is what the running services can do, in the order of their native methods:
// services start side by side, and the API document must come out the same each time.
func (a *App) Operations() []*operation.Operation {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(slices.Values(a.operations), func(x, y *operation.Operation) int { return cmp.Compare(x.Method, y.Method) })
}

// NativeMethods names the methods of the native door, for tests.
func (a *App) NativeMethods() []string { return a.mux.Names() }

// Replica is the node's replica, for tests; nil before Start.
func (a *App) Replica() replica.Replica { return a.replica }

// Machine is the node's state machine, for tests; nil before Start.
func (a *App) Machine() *state.Machine { return a.machine }

// HTTPAddr and NativeAddr are the addresses in use, nil in process.
func (a *App) HTTPAddr() net.Addr   { return a.http.Addr() }
func (a *App) NativeAddr() net.Addr { return a.native.addr() }

// EtcdAddr is the address of the etcd door, nil in process or when it is off.
func (a *App) EtcdAddr() net.Addr {
	if d := Find[*etcd.Door](a); d != nil {
		return d.Addr()
	}
	return nil
}

// DialEtcd opens an in-process connection to the etcd door.
func (a *App) DialEtcd(ctx context.Context) (net.Conn, error) { return Find[*etcd.Door](a).Dial(ctx) }

// Dial opens an in-process connection to the native door.
func (a *App) Dial(context.Context) (net.Conn, error) { return a.native.dial() }

func (a *App) cluster() bool { return a.cfg.Mode == configs.ModeCluster }

// announce logs the start, and warns of settings that are ignored.
func (a *App) announce() {
	plan, err := a.graph.Plan()
	if err != nil {
		return // New has reported it
	}
	var on, off []string
	for _, p := range plan {
		if p.Off == "" {
			on = append(on, p.Name)
		} else {
			off = append(off, p.Name+" ("+p.Off+")")
		}
	}
	a.log.Info("starting", "version", version, "mode", a.cfg.Mode, "node", a.cfg.Node.ID)
	a.log.Debug("components", "plan", on, "off", off)
	for _, warning := range a.settings.Ignored() {
		a.log.Warn(warning)
	}
}

// openDataDir makes the data folder, a temporary one when none is configured.
func (a *App) openDataDir() error {
	a.dataDir = a.cfg.Node.DataDir
	if a.dataDir == "" {
		dir, err := os.MkdirTemp("", "nekoq-")
		if err != nil {
			return fmt.Errorf("create temporary data directory: %w", err)
		}
		a.dataDir, a.temporary = dir, true
		return nil
	}
	if err := os.MkdirAll(a.dataDir, 0o750); err != nil {
		return errs.New(errs.Unavailable, "node.data_dir = %q: cannot create the directory; set node.data_dir to a directory that this user can write to", a.dataDir).Wrap(err)
	}

	if err := checkFinished(a.dataDir); err != nil || !a.cluster() {
		return err
	}
	return checkNotOldCluster(a.dataDir)
}

// checkFolderMode refuses the folder of the other mode, which is not damaged: what a
// LocalSwitch writes would be missing in the log of a node. A LocalSwitch's folder can become that
// of a cluster's first node, which must be alone then.
func (a *App) checkFolderMode() error {
	_, err := os.Stat(filepath.Join(a.dataDir, raftnode.FolderName))
	hasLog := err == nil
	applied, _ := a.machine.Applied()
	members, _ := a.machine.Configuration() // 0 where no node of a cluster ever wrote

	switch {
	case a.cluster() && applied > 0 && members == 0 && !hasLog && (len(a.cfg.Cluster.Peer.Peers) != 1 || len(a.cfg.Cluster.Peer.Join) > 0):
		return errs.New(errs.Conflict, "%s is a LocalSwitch data directory: start it with mode = localswitch, or as the first node of a cluster (the only entry of cluster.peers) and add the other nodes with cluster.join", a.dataDir)
	case !a.cluster() && hasLog:
		return errs.New(errs.Conflict, "%s is the data directory of a cluster node: start it with mode = cluster, or set node.data_dir to another directory for LocalSwitch", a.dataDir)
	}
	return nil
}

func (a *App) statePath() string { return filepath.Join(a.dataDir, "state.db") }
