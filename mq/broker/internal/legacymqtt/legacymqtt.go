// Package legacymqtt serves MQTT through nats-server while a cluster is below version 4, and then imports the
// streams in which that kept its state. The serving files can be deleted when rolling upgrades from version 3
// end. The import stays for old backups.
package legacymqtt

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/clusterversion"
	"nekoq/internal/natsserver"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

const (
	requestTimeout = 5 * time.Second
	pollInterval   = 100 * time.Millisecond
)

var errNotStarted = errs.New(errs.Unavailable, "the NATS listener of this node is not running")

// Deps is what the package needs of the NATS listener.
type Deps struct {
	Ctx     context.Context // canceled when the broker drains
	Current func() *Server  // nil while no server runs
	Service *mq.Service
	Auth    auth.Authorizer
	Clock   clock.Clock
	Log     *slog.Logger

	HasListener    bool // the node has an MQTT port
	MaxPacketBytes int

	IsEnforced  func() bool // the authorizer can deny something
	HasUnmoved  func() bool // the node has streams from before it joined the cluster
	Replicas    func() int  // of a new stream
	AwaitHolds  func()      // blocks while any stream is gaining replicas
	HeadersOf   func(nats.Header) api.Headers
	IsRejection func(error) bool
}

// Hooks adds to nats-server's MQTT: the relay into topics, the owners of client IDs, the wait for retained
// messages, and the import. It is safe for concurrent use.
type Hooks struct {
	Deps
	published chan struct{} // see WakeRelay
	closing   chan struct{} // closed when the cluster has reached version 4
	imported  atomic.Bool
}

// Server is the embedded server with an internal connection.
type Server struct {
	Server    *server.Server
	Conn      *nats.Conn
	JetStream jetstream.JetStream
	Ctx       context.Context // ends with the connection
	Hooks     *Hooks
	IsMoving  func() bool // some node is moving streams of MQTT into the cluster

	retained retainedIndex
}

// New returns the hooks of a node.
func New(d Deps) *Hooks {
	return &Hooks{Deps: d, published: make(chan struct{}, 1), closing: make(chan struct{})}
}

// Run does the background work until the broker drains.
func (h *Hooks) Run() {
	var running sync.WaitGroup
	running.Go(h.relay)
	if h.HasListener {
		h.upgrade()
	}
	running.Wait()
}

// progress returns what this node knows of the cluster version and of the import.
func (h *Hooks) progress(c replica.Consistency) (p mqtttable.Progress, isUpgraded bool, _ error) {
	ctx, cancel := context.WithTimeout(h.Ctx, requestTimeout)
	defer cancel()
	view, _, err := h.Service.Streams().View(ctx, c)
	if err != nil {
		return p, false, err
	}
	defer view.Release()

	p, err = mqtttable.ReadProgress(view)
	return p, view.ClusterVersion() >= clusterversion.MQTT, err
}

// IsServing reports whether nats-server may have to serve MQTT clients.
func (h *Hooks) IsServing() bool {
	_, isUpgraded, _ := h.progress(replica.Stale)
	return h.HasListener && !isUpgraded
}

// NeedsStreams reports whether this node's server may have stored MQTT's state, and that is not imported yet.
func (h *Hooks) NeedsStreams() bool { return h.HasListener && !h.imported.Load() }

// MustResubscribe reports whether, according to a log line, a client has missed retained messages or a subscription.
func MustResubscribe(line natsserver.LogLine) bool {
	return clientWithoutRetained(line) || clientWithoutConsumer(line)
}
