// Package broker is the NATS door of messages: an embedded nats-server that clients of NATS,
// JetStream, MQTT and WebSocket reach.
//
// It owns the server with its ports and routes (server.go, cluster.go, front.go), who may use which
// subjects (access.go, filter.go), and the bridge from subjects to topics and queues (bridge.go). Those
// are not stored there: they are part of the replicated state, and package mq knows them.
// JetStream keeps what clients make themselves.
//
// A Door is safe for concurrent use. It is the only importer of nats-server; package server
// imports it. Never serve http.DefaultServeMux in a program with it: nats-server registers
// profiles there.
package broker

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"log/slog"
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

// Cluster is what the door needs of the membership.
type Cluster interface {
	// ID is the cluster's id, "" while it is not known.
	ID() string
	Members() []peerapi.Member
	// WasRemoved tells whether a node was a member and is none any more.
	WasRemoved(node string) bool
	// Secure is the TLS by which the doors of the nodes know each other; nil for none.
	Secure() *tls.Config
	// Ask gives what another node says of its NATS door.
	Ask(ctx context.Context, node string) (*api.NATS, error)
}

// Deps are what a Door is wired to.
type Deps struct {
	NodeID  string
	Service *mq.Service
	Events  watch.Source
	Auth    auth.Authorizer
	// Identify says who shows something, as the header Authorization has it; nil takes the user's name.
	Identify func(ctx context.Context, shown, addr string) (auth.Principal, error)
	// ByCertificate says who has shown a client certificate and nothing else; without a name it is nobody.
	ByCertificate func(ctx context.Context, state *tls.ConnectionState, addr string) (auth.Principal, error)
	TLS           *tlsdoor.Keeper // nil has no TLS
	Cluster       Cluster         // nil in LocalSwitch
	Folder        string          // of the streams that clients make
	Disk          *disk.Account   // nil has no limit
	Temporary     bool            // Folder does not outlive the process, so nothing is synced
	MQTT          Port
	WebSocket     WebSocket
	// MaxPayload is the size of the largest message.
	MaxPayload int64
	// InProcess opens no port: connections come from Dial.
	InProcess bool
	Door      *doors.Door           // its shares of what all doors have; nil has no end
	Clock     clock.Clock           // nil is the system's
	Logger    *slog.Logger          // nil discards
	Metrics   prometheus.Registerer // nil is none
}

// Door is the NATS door of one node.
type Door struct {
	deps   Deps
	cfg    Config
	log    *slog.Logger
	access *access
	tls    *tls.Config // of NATS, MQTT and WebSocket; nil without
	routes routesFront
	web    webFront
	files  int // descriptors that are reserved
	most   int // connections, as far as there are file descriptors for them
	failed chan error
	health streamHealth
	space  streamSpace

	metrics  *metrics
	throttle throttle
	mesh     atomic.Pointer[mesh] // nil outside a cluster

	inboxes          inboxRegistry
	failedHandshakes logLimit
	fullHeap         logLimit

	ctx    context.Context // ends with Drain; the base of everything in the background
	cancel context.CancelFunc
	wg     sync.WaitGroup

	lost     chan struct{} // a connection of the bridge has ended
	mqttSeen chan struct{} // an MQTT client has published to a topic with QoS 1 or 2
	outside  *outside      // nil if the server inside keeps the event logs

	mu     sync.Mutex
	server *server.Server // nil while a node waits for its cluster
	bridge *bridge
}

// New makes a door; nothing is opened yet.
func New(d Deps, cfg Config) (*Door, error) {
	if bad := cfg.Validate(); len(bad) > 0 {
		return nil, errors.Join(bad...)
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

	door := &Door{deps: d, cfg: cfg, log: d.Logger, failed: make(chan error, 1), lost: make(chan struct{}, 1), mqttSeen: make(chan struct{}, 1)}
	door.metrics = newMetrics(d.Metrics, d.Logger)
	door.routes.cluster, door.routes.log = d.Cluster, d.Logger
	door.access = newAccess(d, rand.Text())
	door.access.originOf = door.originOf
	door.inboxes.claims = map[string]map[string]map[string]int{}
	door.access.disconnect = func(id uint64) {
		if srv := door.running(); srv != nil {
			_ = srv.DisconnectClientByID(id) // fails only for one that has left
		}
	}
	door.access.prepare = door.prepareForMQTT
	door.ctx, door.cancel = context.WithCancel(context.Background())
	return door, nil
}

// Start opens the ports. A node of a cluster does so when it knows the other nodes' doors.
func (d *Door) Start(context.Context) (err error) {
	if !d.deps.InProcess && d.deps.TLS.Mode("nats") != tlsdoor.Off {
		d.tls = d.deps.TLS.Config()
	}

	if d.outside, err = d.dialOutside(); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			d.web.close()
			d.outside.close()
		}
	}()

	inCluster := d.deps.Cluster != nil && !d.deps.InProcess
	d.reserveFiles(inCluster)
	if inCluster {
		if err := d.chooseRoutesPort(); err != nil {
			return err
		}
		d.deps.Service.Attach(d)
		d.wg.Go(d.followCluster)
	} else {
		if err := d.startServer(nil); err != nil && !d.reviveLater(err) {
			return err
		}
		d.deps.Service.Attach(d)
		d.wg.Go(d.reviveAlone)
	}

	d.wg.Go(d.followTopology)
	d.wg.Go(d.followLeader)
	d.wg.Go(d.keepBridge)
	d.wg.Go(d.relayMQTT)
	d.wg.Go(d.followDisk)
	if d.outside != nil {
		d.wg.Go(d.followOutside)
	}
	if !d.access.everyone {
		d.wg.Go(d.followRights)
		d.wg.Go(d.keepOwnersFew)
	}
	return nil
}

// reserveFiles takes the descriptors for clients, and for callers at the port for routes.
func (d *Door) reserveFiles(inCluster bool) {
	clients := d.cfg.MaxConnections
	if inCluster {
		d.files = d.deps.Door.Reserve(clients + mostPlaces*filesOfPlaces)
		d.most = min(clients, max(d.files-d.routes.makeLobbies(d.files, clients), d.files/2))
	} else {
		d.files = d.deps.Door.Reserve(clients)
		d.most = d.files
	}

	if d.most < clients {
		d.log.Info("nats: lowered the connection limit to leave file descriptors for other listeners", "connections", d.most,
			"mq.nats.max_connections", clients, "help", "raise the file descriptor limit of the process (ulimit -n, LimitNOFILE) to allow more connections")
	}
}

// Ready returns nil while clients can connect, and reach the topics and the clients of the other nodes.
func (d *Door) Ready(context.Context) error {
	b := d.bridging()
	switch {
	case b == nil && d.health.givenUp.Load():
		return errs.New(errs.StorageFull, "the NATS listener cannot write its files; free some disk space")
	case b == nil:
		return errs.New(errs.Unavailable, "the NATS listener is not open; it waits up to %s for the other nodes", routesWait)
	case !b.isWhole() || !b.caughtUp.Load():
		return errs.New(errs.Unavailable, "the NATS listener is not connected to the topics yet")
	}

	if m := d.mesh.Load(); m != nil && b.server.NumRemotes() < m.remotes && d.deps.Clock.Now().Before(m.deadline) {
		return errs.New(errs.Unavailable, "the NATS listener is connected to %d of %d other nodes", b.server.NumRemotes(), m.remotes)
	}
	return nil
}

// Failed carries the reason why the door cannot go on.
func (d *Door) Failed() <-chan error { return d.failed }

func (d *Door) fail(err error) {
	select {
	case d.failed <- err:
	default:
	}
}

// Addr is the address that is listened on, nil for none.
func (d *Door) Addr() net.Addr {
	srv := d.running()
	if srv == nil || d.deps.InProcess {
		return nil
	}
	return srv.Addr()
}

// Dial opens a connection without a port.
func (d *Door) Dial(context.Context) (net.Conn, error) {
	srv := d.running()
	if srv == nil {
		return nil, errNotFormed
	}
	return srv.InProcessConn()
}

var errNotFormed = errs.New(errs.Unavailable, "the NATS listener of this node is waiting for the other nodes; try again")

func (d *Door) running() *server.Server {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.server
}

func (d *Door) bridging() *bridge {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.bridge
}

// Drain ends what the door does for the service. Connections last until Stop.
func (d *Door) Drain(context.Context) error {
	d.deps.Service.Attach(nil)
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
		d.stopServer()
		d.routes.close()
		d.web.close()
		d.outside.close()
		d.deps.Door.Return(d.files)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return errs.New(errs.DeadlineExceeded, "the NATS listener did not stop in time").Wrap(ctx.Err())
	}
}

// Status tells of the door.
func (d *Door) Status(context.Context) (*api.NATS, error) {
	out := &api.NATS{Node: d.deps.NodeID, RoutesPort: d.routes.port, Connections: []api.NATSConnection{}}
	srv := d.running()
	if srv == nil {
		return out, nil
	}
	if addr := d.Addr(); addr != nil {
		out.Address = addr.String()
	}
	out.Routes = srv.NumRoutes()
	out.Serving = true

	list, err := srv.Connz(&server.ConnzOptions{Username: true, Limit: maxShown})
	if err != nil {
		return nil, err
	}
	for _, c := range list.Conns {
		if d.access.isOwn(c.AuthorizedUser) {
			continue
		}
		out.Connections = append(out.Connections, api.NATSConnection{
			ID: c.Cid, Address: d.web.addressOf(c.Cid, net.JoinHostPort(c.IP, itoa(c.Port))), Name: c.Name, User: c.AuthorizedUser, Kind: c.Type, Language: c.Lang, Version: c.Version,
			Since: c.Start.UTC(), Subscriptions: int(c.NumSubs), In: c.InMsgs, Out: c.OutMsgs, Pending: c.Pending,
		})
	}
	return out, nil
}

// Disconnect ends the connections for which which is true, and counts them. Clients connect again by
// themselves, to another node if they know one.
func (d *Door) Disconnect(which func(c *api.NATSConnection) bool) (ended int) {
	srv := d.running()
	status, err := d.Status(d.ctx)
	if srv == nil || err != nil {
		return 0
	}
	for i := range status.Connections {
		if c := &status.Connections[i]; which(c) && srv.DisconnectClientByID(c.ID) == nil {
			ended++
		}
	}
	return ended
}

// maxShown is how many connections a status has at most.
const maxShown = 1000

// readyWait bounds the start of the embedded server; it takes some milliseconds.
const readyWait = 20 * time.Second
