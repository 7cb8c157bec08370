// Package broker is the NATS listener of the messaging service: an embedded nats-server for NATS,
// JetStream and WebSocket clients. MQTT clients reach it through package mqtt (mqtt.go).
//
// This package supervises the server (supervisor.go) and connects the parts around it (wiring.go). Package
// internal/filter accepts clients and enforces their permissions, internal/bridge connects subjects to topics
// and queues, and internal/custody saves, moves and recovers streams. DESIGN.md lists the others.
//
// Topics and queues are part of the replicated state and belong to package mq;
// JetStream clients reach them in the domain "mq". The server's native JetStream stores event logs
// and the streams that clients create outside that domain.
//
// No other package runs nats-server; package server imports this one. Never serve http.DefaultServeMux in
// a program that imports it, because nats-server registers profiling handlers there.
package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"math"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/clustertime"
	"nekoq/internal/wake"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/disk"
	"nekoq/services/doors"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/owner"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/watch"
)

// Domain is the JetStream domain that exposes NekoQ's topics and queues.
const Domain = jsapi.Domain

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
	Owners  owner.Checker
	// Identify authenticates a credential in the format of an Authorization header. If it is nil, the
	// client's user name is trusted.
	Identify func(ctx context.Context, credential, addr string) (auth.Principal, error)
	// ByPassword authenticates a user name with its password, or with an API token in place of that.
	ByPassword func(ctx context.Context, user, password, addr string) (auth.Principal, error)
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
	// CheckServing returns an error while clients must get no response, as after a handover. It may be nil.
	CheckServing func() error
	// MaxPayload is the maximum message size in bytes.
	MaxPayload int64
	// InProcess opens no port: connections come from Dial.
	InProcess bool
	Door      *doors.Door           // the broker's share of the node's listener limits; nil means no limits
	Clock     clock.Clock           // nil selects the system clock
	Logger    *slog.Logger          // nil discards
	Metrics   prometheus.Registerer // nil registers no metrics
}

// Door is the NATS broker of one node: a listener with its filter, the bridge to topics and queues, and the
// supervisor of the embedded server. It is safe for concurrent use.
type Door struct {
	*parts
	cancel context.CancelFunc // ends the background work of all parts
	wg     sync.WaitGroup
}

// New returns a broker that is not started yet.
func New(deps Deps, cfg Config) (*Door, error) {
	if problems := cfg.Validate(); len(problems) > 0 {
		return nil, errors.Join(problems...)
	}

	clusterTime := cmp.Or[clock.Clock](deps.Clock, clock.System())
	deps.Clock = clustertime.Machine(clusterTime) // as in nats-server
	deps.Logger = cmp.Or(deps.Logger, slog.New(slog.DiscardHandler))
	deps.Auth = cmp.Or[auth.Authorizer](deps.Auth, auth.AllowAll{})
	deps.Door = cmp.Or(deps.Door, (*doors.Guard)(nil).Door("nats"))

	ctx, cancel := context.WithCancel(context.Background())
	return &Door{parts: newParts(ctx, deps, cfg, clusterTime), cancel: cancel}, nil
}

// Start opens the ports. In a cluster, that happens in the background once the other nodes' route
// addresses are known.
func (d *Door) Start(context.Context) error {
	if !d.deps.InProcess && d.deps.TLS.Mode("nats") != tlsdoor.Off {
		d.listener.EnableTLS()
	}

	if err := d.logs.DialExternal(d.cfg); err != nil {
		return err
	}
	d.expiry.Start()
	if err := d.supervisor.start(); err != nil {
		d.listener.CloseWebSocket()
		d.logs.CloseExternal()
		return err
	}

	d.deps.Service.Attach(d)
	d.supervisor.supervise()
	d.wg.Go(d.bridges.FollowTopology)
	d.wg.Go(d.bridges.PublishAdvisories)
	d.wg.Go(d.bridges.FollowLeader)
	d.wg.Go(d.bridges.Supervise)
	d.wg.Go(d.mqttImport.Run)
	d.wg.Go(func() { d.expiry.Run(d.supervisor.ctx) })
	d.wg.Go(func() { d.clockWatch.Run(d.supervisor.ctx) })
	d.wg.Go(func() { d.logs.ExpireOnLeader(d.supervisor.eventLogs) })
	if d.deps.Cluster != nil {
		d.wg.Go(func() { d.supervisor.yieldWhileClockIsWrong(d.clusterTime) })
	}
	if d.logs.ExternalClient() != nil {
		d.wg.Go(d.logs.WatchExternal)
	}
	if !d.access.AllowsAll() {
		d.wg.Go(d.access.WatchPermissions)
	}
	return nil
}

// Ready returns nil while clients can connect, and reach the topics, the streams and the clients of the other nodes.
func (d *Door) Ready(context.Context) error { return d.supervisor.ready() }

// Streams returns the health of the cluster's streams. Unless fresh is set, it may be a few seconds old.
func (d *Door) Streams(ctx context.Context, fresh bool) ([]peerapi.Stream, error) {
	return d.supervisor.monitor.Streams(ctx, fresh)
}

// Rules returns the console rules that report unavailable streams.
func (d *Door) Rules() []console.Rule {
	return append(d.supervisor.rules(), d.backup.Rule(), d.expiry.Rule(), d.clockWatch.Rule())
}

// Failed returns a channel that receives the broker's fatal error.
func (d *Door) Failed() <-chan error { return d.supervisor.failed }

// Addr returns the address of the NATS port, or nil if it is not open.
func (d *Door) Addr() net.Addr {
	srv := d.running.CurrentServer()
	if srv == nil || d.deps.InProcess {
		return nil
	}
	return srv.Addr()
}

// Dial opens an in-process connection to the embedded server.
func (d *Door) Dial(context.Context) (net.Conn, error) {
	srv := d.running.CurrentServer()
	if srv == nil {
		return nil, embedded.ErrNotStarted
	}
	return d.access.Dialer(srv).InProcessConn()
}

// Drain closes the ports, and disconnects the clients once their messages are stored. The server keeps running until
// Stop, because other nodes route messages to it, and this node's remaining requests and runs may need it.
func (d *Door) Drain(ctx context.Context) error {
	d.listener.ClosePorts()
	if b := d.running.CurrentBridge(); b != nil {
		b.Dismiss(ctx, func(isDue func(lastInput time.Time) bool) {
			d.Disconnect(func(c *api.NATSConnection) bool { return isDue(d.listener.LastInput(c.ID)) })
		})
	}
	return nil
}

// Stop stores the messages that have arrived, and stops the server and the background work.
func (d *Door) Stop(ctx context.Context) error {
	d.listener.ClosePorts()
	d.deps.Service.Attach(nil)
	if b := d.running.CurrentBridge(); b != nil {
		b.Drain(bridge.DrainTimeout)
	}

	d.cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.wg.Wait()
		d.supervisor.stop()
		d.expiry.Stop()
		d.logs.CloseExternal()
	}()
	if !wake.Wait(ctx, done) {
		return errs.New(errs.DeadlineExceeded, "the NATS listener did not stop in time").Wrap(ctx.Err())
	}
	return nil
}

// Status returns the broker's address, routes and client connections.
func (d *Door) Status(context.Context) (*api.NATS, error) { return d.status(maxListedConnections) }

// FullStatus is Status with all connections.
func (d *Door) FullStatus() (*api.NATS, error) { return d.status(math.MaxInt32) }

func (d *Door) status(maxConnections int) (*api.NATS, error) {
	out := &api.NATS{Node: d.deps.NodeID, RoutesPort: d.supervisor.routesPort, Connections: []api.NATSConnection{}}
	srv := d.running.CurrentServer()
	if srv == nil {
		return out, nil
	}
	if addr := d.Addr(); addr != nil {
		out.Address = addr.String()
	}
	meta, _ := metaGroupOf(srv)
	out.Routes = srv.NumRoutes()
	out.Serving = true
	out.Clustered = meta.PIndex > 0

	list, err := srv.Connz(&server.ConnzOptions{Username: true, Limit: maxConnections})
	if err != nil {
		return nil, err
	}
	out.Truncated = list.Total > maxConnections
	for _, c := range list.Conns {
		if c.AuthorizedUser == embedded.InternalUser || c.Account == server.DEFAULT_SYSTEM_ACCOUNT {
			continue
		}
		out.Connections = append(out.Connections, api.NATSConnection{
			ID: c.Cid, Address: d.listener.AddressOf(c.Cid, net.JoinHostPort(c.IP, strconv.Itoa(c.Port))),
			Name: c.Name, User: c.AuthorizedUser, Kind: c.Type, Language: c.Lang, Version: c.Version,
			Since: c.Start.UTC(), Subscriptions: int(c.NumSubs), In: c.InMsgs, Out: c.OutMsgs, Pending: c.Pending,
		})
	}

	if mqtt := d.listener.MQTTListener(); mqtt != nil {
		all := append(out.Connections, mqtt.Connections()...)
		slices.SortFunc(all, func(a, b api.NATSConnection) int { return cmp.Compare(a.ID, b.ID) })
		out.Connections = all[:min(len(all), maxConnections)]
		out.Truncated = out.Truncated || len(all) > maxConnections
	}
	return out, nil
}

// ClientAddresses returns the addresses of all connected clients.
func (d *Door) ClientAddresses() map[string]bool {
	addresses := map[string]bool{}
	if status, err := d.FullStatus(); err == nil {
		for i := range status.Connections {
			addresses[status.Connections[i].Address] = true
		}
	}
	return addresses
}

// Disconnect closes the client connections for which match returns true, and returns their
// number. Clients reconnect automatically, to another node if they know one.
func (d *Door) Disconnect(match func(c *api.NATSConnection) bool) (closed int) {
	srv := d.running.CurrentServer()
	status, err := d.FullStatus()
	if srv == nil || err != nil {
		return 0
	}
	mqtt := d.listener.MQTTListener()
	for i := range status.Connections {
		if c := &status.Connections[i]; match(c) && (srv.DisconnectClientByID(c.ID) == nil || (mqtt != nil && mqtt.Disconnect(c.ID))) {
			closed++
		}
	}
	return closed
}

// maxListedConnections limits the connections that Status returns.
const maxListedConnections = 1000

// readyTimeout limits the start of the embedded server, which normally takes milliseconds.
const readyTimeout = 20 * time.Second
