// Package server wires the platform and the services into one node, an [App]. It creates the components from
// the configuration and runs them as a lifecycle graph. cmd/nekoq, services/localswitch and tests use it.
//
// To read it, begin with these files:
//
//   - node.go has the platform that every service is given.
//   - components.go has the order in which a node starts.
//   - service.go has the list of services and what each can contribute.
//   - service_NAME.go has the wiring of one service, including its adapters to other services.
package server

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"

	"nekoq/configs"
	"nekoq/mq/broker"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/httpapi"
	"nekoq/services/lifecycle"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/etcd"
)

// Deps holds what an App takes from its environment. Every field is optional.
type Deps struct {
	// Log receives the log if Logger is nil. The default is os.Stderr.
	Log    io.Writer
	Logger *slog.Logger
	Clock  clock.Clock
	// InProcess opens no ports. Clients use Handler and the Dial methods instead.
	InProcess bool
	// Loaded records where each setting came from.
	Loaded *configs.Loaded
	// Settings reads the configuration again when Run receives SIGHUP.
	Settings func() (*configs.Loaded, error)
	// Hints is a text that Run prints below the banner. A JSON log omits it.
	Hints string
	// OnStarted is called when all components have started, so the listeners are open. A cluster node may still
	// lack a leader.
	OnStarted func()

	// The remaining fields are for tests.

	// Auth replaces the authorizer.
	Auth auth.Authorizer
	// DialPeer replaces TCP for connections to other nodes.
	DialPeer func(ctx context.Context, addr string) (net.Conn, error)
	// Extra lists additional services.
	Extra []Extra
	// Network replaces TCP for listeners, other nodes and outgoing requests.
	Network Network
	// BeforeSync runs before each write of the Raft log or the state file, to simulate a slow disk.
	BeforeSync func()
	// ClusterVersion makes a cluster node announce an older version than it supports.
	ClusterVersion uint32
}

// Network is a replacement for TCP. Its addresses are of type *net.TCPAddr.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// App is one node. It can be started once and stopped once.
type App struct{ node *node }

// New validates the configuration and the dependencies between components. It opens nothing but the log.
func New(cfg configs.Config, deps Deps) (*App, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	n, err := newNode(cfg, deps)
	if err != nil {
		return nil, err
	}

	addComponents(n)
	if _, err := n.graph.Plan(); err != nil {
		return nil, err
	}
	return &App{n}, nil
}

// Start returns when all components have started. A cluster node is not ready until it also knows a leader.
func (a *App) Start(ctx context.Context) error {
	a.node.started = a.node.clock.Now()
	logStarting(a.node)
	return a.node.graph.Start(ctx)
}

// Run starts the node and runs it until a signal, the end of ctx or a failure. Unlike Start, it takes over the
// process: it handles signals and tunes the garbage collector.
func (a *App) Run(ctx context.Context) error {
	n := a.node
	n.ownsProcess, n.started = true, n.clock.Now()
	logStarting(n)
	limitHeap(n)

	stop := n.settings.reloadOnSIGHUP()
	defer stop()
	return lifecycle.RunSignals(ctx, n.graph)
}

// Stop drains all components and then stops them.
func (a *App) Stop(ctx context.Context) error { return a.node.graph.Stop(ctx) }

// Ready returns nil if every component can serve requests.
func (a *App) Ready(ctx context.Context) error { return a.node.graph.Ready(ctx) }

// Reload applies the settings that can change at run time. It returns their keys, and those of the changed
// settings that need a restart. After an error, nothing has changed.
func (a *App) Reload(next configs.Config) (applied, restart []string, err error) {
	return a.node.settings.apply(&configs.Loaded{Config: next})
}

// ReloadFromSources does what SIGHUP does in Run: it reads the settings and the cluster keys again. It returns the
// keys of the changed settings that need a restart.
func (a *App) ReloadFromSources() (restart []string, err error) { return a.node.settings.reload() }

// Find returns the running service or listener of type T, such as *areas.Service, or nil if there is none.
func Find[T any](a *App) T { return instance[T](a.node) }

// Graph returns the components and their states.
func (a *App) Graph() *lifecycle.Graph { return a.node.graph }

// Operations returns the operations of the running services, ordered by their client-port methods.
func (a *App) Operations() []*operation.Operation { return a.node.catalog.operations() }

// NativeMethods returns the names of the client port's methods.
func (a *App) NativeMethods() []string { return a.node.clientMux.Names() }

// Replica returns the node's replica, or nil before Start.
func (a *App) Replica() replica.Replica { return a.node.replica }

// Machine returns the node's state machine, or nil before Start.
func (a *App) Machine() *state.Machine { return a.node.machine }

// HTTP returns the HTTP listener.
func (a *App) HTTP() *httpapi.Server { return a.node.http }

// Handler serves the HTTP API without a port.
func (a *App) Handler() http.Handler { return a.node.http.Handler() }

// Dial opens an in-process connection to the client port.
func (a *App) Dial(context.Context) (net.Conn, error) { return a.node.clientPort.Dial() }

// DialEtcd opens an in-process connection to the etcd listener.
func (a *App) DialEtcd(ctx context.Context) (net.Conn, error) { return Find[*etcd.Door](a).Dial(ctx) }

// DialNATS opens an in-process connection to the NATS listener.
func (a *App) DialNATS(ctx context.Context) (net.Conn, error) { return Find[*broker.Door](a).Dial(ctx) }

// HTTPAddr returns the address of the HTTP listener, or nil if it has no open port.
func (a *App) HTTPAddr() net.Addr { return a.node.http.Addr() }

// NativeAddr returns the address of the client port listener, or nil if it has no open port.
func (a *App) NativeAddr() net.Addr { return a.node.clientPort.Addr() }

// EtcdAddr returns the address of the etcd listener, or nil if it has no open port.
func (a *App) EtcdAddr() net.Addr { return a.node.catalog.addr(compEtcd) }

// DNSAddr returns the address of the DNS listener, or nil if it has no open port.
func (a *App) DNSAddr() net.Addr { return a.node.catalog.addr(compDNS) }

// ConsulAddr returns the address of the Consul listener, or nil if it has no open port.
func (a *App) ConsulAddr() net.Addr { return a.node.catalog.addr(compConsul) }

// NATSAddr returns the address of the NATS listener, or nil if it has no open port.
func (a *App) NATSAddr() net.Addr { return a.node.catalog.addr(compNATS) }

// GRPCAddr returns the address of the messaging gRPC listener, or nil if it has no open port.
func (a *App) GRPCAddr() net.Addr { return a.node.catalog.addr(compGRPC) }

// AMQPAddr returns the address of the AMQP listener, or nil if it has no open port.
func (a *App) AMQPAddr() net.Addr { return a.node.catalog.addr(compAMQP) }

// OTLPAddr returns the address of the OTLP gRPC listener, or nil if it has no open port.
func (a *App) OTLPAddr() net.Addr { return a.node.catalog.addr(compOTLP) }
