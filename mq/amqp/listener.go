// Package amqp serves AMQP 0-9-1, as RabbitMQ speaks it, on the topics and queues of package mq.
//
// A Listener is safe for concurrent use. Only the server's wiring and configuration import the package.
package amqp

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/share"
	"nekoq/internal/sleep"
	"nekoq/mq"
	"nekoq/mq/amqp/internal/frame"
	"nekoq/mq/amqp/internal/replyto"
	"nekoq/mq/internal/flood"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/doors"
	"nekoq/services/owner"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Name identifies the listener in TLS settings, rules, the audit log and the list of clients.
const Name = "amqp"

// DrainTimeout bounds Drain, which closes the connections and then revokes the node's lease.
const DrainTimeout = shutdownGrace + 3*time.Second

const (
	// shutdownGrace is how long connections get to close.
	shutdownGrace    = 5 * time.Second
	acceptRetryDelay = 100 * time.Millisecond
)

var errShutdown = frame.ConnectionForced.Errorf("broker forced connection closure with reason 'shutdown'")

// Deps holds the dependencies of a Listener. All are required.
type Deps struct {
	Service *mq.Service
	Replica replica.Replica
	Events  watch.Source
	Peers   replyto.Peers // nil in LocalSwitch
	Door    *doors.Door
	Clock   clock.Clock  // the cluster's time; nil selects the system's
	Admit   func() error // fails while the node is in maintenance

	Auth   auth.Authorizer
	Owners owner.Checker
	// Identify authenticates the value of an Authorization header.
	Identify func(ctx context.Context, credentials, addr string) (auth.Principal, error)
	// ByPassword authenticates a user name with its password, or with an API token in place of that.
	ByPassword func(ctx context.Context, user, password, addr string) (auth.Principal, error)
	// ByCertificate authenticates the user that a client certificate names. Without one, the result has no name.
	ByCertificate func(ctx context.Context, state *tls.ConnectionState, addr string) (auth.Principal, error)

	Standalone      bool   // the node is a LocalSwitch
	Version         string // of the server
	MaxMessageBytes int64
	MemoryBytes     int64 // the budget of all listeners

	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// Listener is the AMQP listener of one node.
type Listener struct {
	deps     Deps
	policy   auth.Policy // deps.Auth, if its rules can change
	port     net.Listener
	sessions *session.Manager
	metrics  metrics

	ctx     context.Context // ends after the last connection
	stop    context.CancelFunc
	running sync.WaitGroup // the goroutines that end with ctx
	serving sync.WaitGroup // the accept loop and the connections

	mu           sync.Mutex
	open         map[*connection]struct{}
	draining     bool
	objectMemory atomic.Int64  // the part of the budget that channels and consumers use
	objects      share.Counter // those channels and consumers, by user

	replies   *replyto.Router
	heap      heapCheck
	consuming listenerConsuming
	floods    flood.Limiter
}

// Start opens the port and serves it.
func Start(d Deps, cfg Config) (*Listener, error) {
	port, err := d.Door.ListenToAll("mq.amqp.listen", cfg.Listen)
	if err != nil {
		return nil, err
	}

	if d.Clock == nil {
		d.Clock = clock.System()
	}
	l := &Listener{deps: d, port: port, open: map[*connection]struct{}{}, metrics: newMetrics(d.Metrics)}
	l.policy, _ = d.Auth.(auth.Policy)
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.sessions = session.New(session.Deps{Replica: d.Replica, Logger: d.Logger, Standalone: d.Standalone, LargeMessages: d.MaxMessageBytes > mq.LargeMessageBytes})
	l.replies = replyto.NewRouter(d.Replica.NodeID(), d.Peers, d.Logger)
	l.consuming.dispatchers = map[dispatcherKey]*dispatcher{}

	l.serving.Go(l.accept)
	l.running.Go(l.replaceLease)
	l.running.Go(l.closeDeletedHosts)
	return l, nil
}

// replaceLease ends the lease of a killed predecessor, so that its deliveries need not wait for the expiry.
func (l *Listener) replaceLease() {
	nodes, _ := replica.Read(l.ctx, l.deps.Replica, replica.Linearizable, func(v *state.View) map[uint64]string { return amqptable.ListenerNodes(v) })
	if slices.Contains(slices.Collect(maps.Values(nodes)), l.deps.Replica.NodeID()) {
		if s, err := l.sessions.Join(l.ctx); err == nil { // otherwise the lease expires
			s.Leave()
		}
	}
}

func (l *Listener) accept() {
	for {
		socket, err := l.port.Accept()
		switch {
		case err == nil:
			l.serving.Go(func() { l.serve(socket) })
		case errors.Is(err, net.ErrClosed):
			return
		default:
			l.deps.Logger.Warn("amqp: cannot accept a connection", "error", err)
			sleep.For(l.ctx, acceptRetryDelay)
		}
	}
}

func (l *Listener) serve(socket net.Conn) {
	c := newConnection(l, socket)
	l.mu.Lock()
	l.open[c] = struct{}{}
	if l.draining {
		c.abort(errShutdown)
	}
	l.mu.Unlock()

	l.metrics.connections.Inc()
	c.serve()
	l.metrics.connections.Dec()

	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.open, c)
}

func (l *Listener) connections() []*connection {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.open))
}

// Addr returns the listen address.
func (l *Listener) Addr() net.Addr { return l.port.Addr() }

// Clients calls fn for each connection.
func (l *Listener) Clients(fn func(p auth.Principal, since time.Time)) {
	for _, c := range l.connections() {
		fn(*c.caller.Load(), c.since)
	}
}

// Reconnect closes the matching connections with the code on which clients reconnect, and returns their number.
func (l *Listener) Reconnect(match func(p auth.Principal) bool) (n int) {
	for _, c := range l.connections() {
		if match(*c.caller.Load()) {
			c.fail(frame.ConnectionForced.Errorf("the server asks the client to connect again"))
			n++
		}
	}
	return n
}

// Failed returns nil, because the listener retries when it cannot accept a connection.
func (l *Listener) Failed() <-chan error { return nil }

// Drain closes the port, and closes each connection after the methods that it has already received.
func (l *Listener) Drain(ctx context.Context) error {
	l.mu.Lock()
	l.draining = true
	l.mu.Unlock()
	_ = l.port.Close()
	for _, c := range l.connections() {
		c.fail(errShutdown)
	}

	ctx, cancel := context.WithTimeout(ctx, shutdownGrace)
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		for _, c := range l.connections() {
			c.abort(errShutdown)
		}
		l.sessions.Close() // ends the commands that wait for a leader
	})()

	l.serving.Wait()
	l.sessions.Close()
	return nil
}

// Stop closes the port and all remaining connections.
func (l *Listener) Stop(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	err := l.Drain(ctx)

	l.stop()
	l.running.Wait()
	return err
}
