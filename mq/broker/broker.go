// Package broker is the NATS listener of the messaging service: an embedded nats-server for NATS,
// JetStream, MQTT and WebSocket clients.
//
// The package manages the server with its ports and routes (server.go, cluster.go, proxy.go), the
// clients' permissions on subjects (access.go, filter.go), and the bridge from subjects to topics and
// queues (bridge.go, handoff.go). Topics and queues are part of the replicated state and belong to package mq;
// JetStream clients reach them in the domain "mq". The server's native JetStream stores event logs, MQTT
// state and the streams that clients create outside that domain.
//
// No other package runs nats-server; package server imports this one. Never serve http.DefaultServeMux in
// a program that imports it, because nats-server registers profiling handlers there.
package broker

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"log/slog"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/doors"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/watch"
)

// Cluster is the broker's view of the cluster membership.
type Cluster interface {
	// ID returns the cluster ID, or "" while it is unknown.
	ID() string
	Members() []peerapi.Member
	// WasRemoved reports whether a node is a former member.
	WasRemoved(node string) bool
	// Secure returns the TLS configuration with which nodes authenticate their routes, or nil if they use no TLS.
	Secure() *tls.Config
	// Ask returns the status of another node's broker.
	Ask(ctx context.Context, node string) (*api.NATS, error)
}

// Deps holds the dependencies of a Door.
type Deps struct {
	NodeID  string
	Service *mq.Service
	Events  watch.Source
	Auth    auth.Authorizer
	// Identify authenticates a credential in the format of an Authorization header. If it is nil, the
	// client's user name is trusted.
	Identify func(ctx context.Context, credential, addr string) (auth.Principal, error)
	// ByCertificate authenticates a client that sent no credential by its certificate. A principal
	// without a name means that no user was identified.
	ByCertificate func(ctx context.Context, state *tls.ConnectionState, addr string) (auth.Principal, error)
	TLS           *tlsdoor.Keeper // nil disables TLS
	Cluster       Cluster         // nil in LocalSwitch
	Folder        string          // the directory for JetStream streams
	Disk          *disk.Account   // nil means no limit
	Temporary     bool            // Folder does not outlive the process, so nothing is synced
	MQTT          Port
	WebSocket     WebSocket
	// MaxPayload is the maximum message size in bytes.
	MaxPayload int64
	// InProcess opens no port: connections come from Dial.
	InProcess bool
	Door      *doors.Door           // the broker's share of the node's listener limits; nil means no limits
	Clock     clock.Clock           // nil selects the system clock
	Logger    *slog.Logger          // nil discards
	Metrics   prometheus.Registerer // nil registers no metrics
}

// Door is the NATS broker of one node: the embedded server, its listeners and the bridge. It is safe for
// concurrent use.
type Door struct {
	deps        Deps
	cfg         Config
	log         *slog.Logger
	access      *accessControl
	tls         *tls.Config // for NATS, MQTT and WebSocket; nil without TLS
	routes      routeProxy
	web         webSocketProxy
	mqtt        mqttListener
	reservedFDs int
	maxConns    int // the configured limit, capped by the available file descriptors
	failed      chan error
	health      streamHealth
	space       streamSpace

	metrics  *metrics
	throttle throttle
	mesh     atomic.Pointer[meshTarget] // nil outside a cluster

	inboxes            inboxRegistry
	failedHandshakeLog logLimit
	fullHeapLog        logLimit

	ctx    context.Context // the parent of all background work; canceled by Drain
	cancel context.CancelFunc
	wg     sync.WaitGroup

	bridgeDown chan struct{}    // signals that a connection of the bridge has closed
	mqttSeen   chan struct{}    // an MQTT client has published to a topic with QoS 1 or 2
	external   *externalCluster // nil if the embedded server stores the event logs

	mu     sync.Mutex
	server *server.Server // nil while a node waits for its cluster
	bridge *bridge
}

// New returns a broker that is not started yet.
func New(d Deps, cfg Config) (*Door, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	if d.Clock == nil {
		d.Clock = clock.System()
	}
	if d.Logger == nil {
		d.Logger = slog.New(slog.DiscardHandler)
	}
	if d.Auth == nil {
		d.Auth = auth.AllowAll{}
	}
	if d.Door == nil {
		d.Door = (*doors.Guard)(nil).Door("nats")
	}

	broker := &Door{
		deps:       d,
		cfg:        cfg,
		log:        d.Logger,
		failed:     make(chan error, 1),
		bridgeDown: make(chan struct{}, 1),
		mqttSeen:   make(chan struct{}, 1),
	}
	broker.metrics = newMetrics(d.Metrics, d.Logger)
	broker.routes.cluster, broker.routes.log = d.Cluster, d.Logger
	broker.access = newAccessControl(d, rand.Text())
	broker.access.originOf = broker.originOf
	broker.inboxes.claims = map[string]map[string]map[string]int{}
	broker.access.disconnect = func(id uint64) {
		if srv := broker.currentServer(); srv != nil {
			_ = srv.DisconnectClientByID(id) // fails only if the client has disconnected
		}
	}
	broker.access.prepare = broker.prepareForMQTT
	broker.ctx, broker.cancel = context.WithCancel(context.Background())
	return broker, nil
}

// Start opens the ports. In a cluster, that happens in the background once the other nodes' route
// addresses are known.
func (d *Door) Start(context.Context) (err error) {
	if !d.deps.InProcess && d.deps.TLS.Mode("nats") != tlsdoor.Off {
		d.tls = d.deps.TLS.Config()
	}

	if d.external, err = d.dialExternal(); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			d.mqtt.close()
			d.web.close()
			d.external.close()
		}
	}()

	inCluster := d.deps.Cluster != nil && !d.deps.InProcess
	d.reserveFDs(inCluster)
	if inCluster {
		if err := d.chooseRoutesPort(); err != nil {
			return err
		}
		d.deps.Service.Attach(d)
		d.wg.Go(d.followCluster)
	} else {
		if err := d.startServer(nil); err != nil && !d.retryIfDiskFull(err) {
			return err
		}
		d.deps.Service.Attach(d)
		d.wg.Go(d.superviseStandalone)
	}

	d.wg.Go(d.followTopology)
	d.wg.Go(d.followLeader)
	d.wg.Go(d.superviseBridge)
	d.wg.Go(d.relayMQTT)
	d.wg.Go(d.followDisk)
	if d.external != nil {
		d.wg.Go(d.watchExternal)
	}
	if !d.access.allowAll {
		d.wg.Go(d.watchPermissions)
		d.wg.Go(d.sweepMQTTOwnersLoop)
	}
	return nil
}

// reserveFDs reserves file descriptors for clients and for unauthenticated connections on the route port,
// and sets maxConns. The route port has two handshake pools, one for members and one for other addresses.
func (d *Door) reserveFDs(inCluster bool) {
	clients := d.cfg.MaxConnections
	if inCluster {
		d.reservedFDs = d.deps.Door.Reserve(clients + maxPoolSlots*fdsPerSlotPair)
		d.maxConns = min(clients, max(d.reservedFDs-d.routes.initPools(d.reservedFDs, clients), d.reservedFDs/2))
	} else {
		d.reservedFDs = d.deps.Door.Reserve(clients)
		d.maxConns = d.reservedFDs
	}

	if d.maxConns < clients {
		d.log.Info("nats: lowered the connection limit to leave file descriptors for other listeners", "connections", d.maxConns,
			"mq.nats.max_connections", clients,
			"help", "raise the file descriptor limit of the process (ulimit -n, LimitNOFILE) to allow more connections")
	}
}

// Ready returns nil while clients can connect, and reach the topics, the streams and the clients of the other nodes.
func (d *Door) Ready(context.Context) error {
	b := d.currentBridge()
	switch {
	case d.health.disabled.Load():
		return errs.New(errs.StorageFull, "the NATS listener cannot write its files; free some disk space")
	case b == nil:
		return errs.New(errs.Unavailable, "the NATS listener is not open; it waits up to %s for the other nodes", routesWait)
	case !b.isConnected() || !b.caughtUp.Load():
		return errs.New(errs.Unavailable, "the NATS listener is not connected to the topics yet")
	}

	if m := d.mesh.Load(); m != nil {
		return m.check(b.server, d.deps.Clock.Now())
	}
	return nil
}

// Failed returns a channel that receives the broker's fatal error.
func (d *Door) Failed() <-chan error { return d.failed }

func (d *Door) fail(err error) {
	select {
	case d.failed <- err:
	default:
	}
}

// Addr returns the address of the NATS port, or nil if it is not open.
func (d *Door) Addr() net.Addr {
	srv := d.currentServer()
	if srv == nil || d.deps.InProcess {
		return nil
	}
	return srv.Addr()
}

// Dial opens an in-process connection to the embedded server.
func (d *Door) Dial(context.Context) (net.Conn, error) {
	srv := d.currentServer()
	if srv == nil {
		return nil, errNotStarted
	}
	return srv.InProcessConn()
}

var errNotStarted = errs.New(errs.Unavailable, "the NATS listener of this node is waiting for the other nodes; try again")

func (d *Door) currentServer() *server.Server {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.server
}

func (d *Door) currentBridge() *bridge {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.bridge
}

// Drain detaches the broker from the service, stores the messages that have arrived, and cancels its
// background work. Connections stay open until Stop.
func (d *Door) Drain(context.Context) error {
	d.deps.Service.Attach(nil)
	if b := d.currentBridge(); b != nil {
		b.drain(drainTimeout)
	}
	d.cancel()
	return nil
}

// Stop ends all connections and closes the ports.
func (d *Door) Stop(ctx context.Context) error {
	d.cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.wg.Wait()
		d.mqtt.close()
		d.stopServer()
		d.routes.close()
		d.web.close()
		d.external.close()
		d.deps.Door.Return(d.reservedFDs)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return errs.New(errs.DeadlineExceeded, "the NATS listener did not stop in time").Wrap(ctx.Err())
	}
}

// Status returns the broker's address, routes and client connections.
func (d *Door) Status(context.Context) (*api.NATS, error) { return d.status(maxListedConnections) }

func (d *Door) status(maxConnections int) (*api.NATS, error) {
	out := &api.NATS{Node: d.deps.NodeID, RoutesPort: d.routes.port, Connections: []api.NATSConnection{}}
	srv := d.currentServer()
	if srv == nil {
		return out, nil
	}
	if addr := d.Addr(); addr != nil {
		out.Address = addr.String()
	}
	out.Routes = srv.NumRoutes()
	out.Serving = true

	list, err := srv.Connz(&server.ConnzOptions{Username: true, Limit: maxConnections})
	if err != nil {
		return nil, err
	}
	out.Truncated = list.Total > maxConnections
	for _, c := range list.Conns {
		if d.access.isInternalUser(c.AuthorizedUser) {
			continue
		}
		out.Connections = append(out.Connections, api.NATSConnection{
			ID: c.Cid, Address: d.web.addressOf(c.Cid, net.JoinHostPort(c.IP, itoa(c.Port))),
			Name: cmp.Or(c.Name, c.MQTTClient), User: c.AuthorizedUser, Kind: c.Type, Language: c.Lang, Version: c.Version,
			Since: c.Start.UTC(), Subscriptions: int(c.NumSubs), In: c.InMsgs, Out: c.OutMsgs, Pending: c.Pending,
		})
	}
	return out, nil
}

// ClientAddresses returns the addresses of all connected clients.
func (d *Door) ClientAddresses() map[string]bool {
	addresses := map[string]bool{}
	if status, err := d.status(math.MaxInt32); err == nil {
		for i := range status.Connections {
			addresses[status.Connections[i].Address] = true
		}
	}
	return addresses
}

// Disconnect closes the client connections for which match returns true, and returns their
// number. Clients reconnect automatically, to another node if they know one.
func (d *Door) Disconnect(match func(c *api.NATSConnection) bool) (closed int) {
	srv := d.currentServer()
	status, err := d.status(math.MaxInt32)
	if srv == nil || err != nil {
		return 0
	}
	for i := range status.Connections {
		if c := &status.Connections[i]; match(c) && srv.DisconnectClientByID(c.ID) == nil {
			closed++
		}
	}
	return closed
}

// maxListedConnections limits the connections that Status returns.
const maxListedConnections = 1000

// readyTimeout limits the start of the embedded server, which normally takes milliseconds.
const readyTimeout = 20 * time.Second
