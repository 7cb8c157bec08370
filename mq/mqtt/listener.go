package mqtt

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/internal/session"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/topology"
	"nekoq/mq/mqtt/internal/order"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/watch"
)

// DrainTimeout bounds Drain, which closes the connections and then revokes the node's lease.
const DrainTimeout = shutdownGrace + 3*time.Second

const (
	// shutdownGrace is how long connections get to close.
	shutdownGrace    = 5 * time.Second
	acceptRetryDelay = 100 * time.Millisecond
	// extraPacketBytes is what a packet may have beyond mq.max_message_bytes, as in NATS.
	extraPacketBytes = 64 << 10
	// firstConnectionID keeps the IDs of connections apart from those of NATS clients.
	firstConnectionID = 1 << 40
)

var errShutdown = packet.ShuttingDown.Errorf("the server is shutting down; try another node")

// ListenerDeps holds the dependencies of a Listener. All are required.
type ListenerDeps struct {
	Door  *doors.Door
	TLS   *tlsdoor.Keeper
	Admit func() error // fails while the node is in maintenance

	// Identify authenticates the value of an Authorization header.
	Identify func(ctx context.Context, credentials, addr string) (auth.Principal, error)
	// ByPassword authenticates a user name with its password, or with an API token in place of that.
	ByPassword func(ctx context.Context, user, password, addr string) (auth.Principal, error)
	// ByCertificate authenticates the user that a client certificate names. Without one, the result has no name.
	ByCertificate func(ctx context.Context, state *tls.ConnectionState, addr string) (auth.Principal, error)

	Standalone      bool // the node is a LocalSwitch
	MaxMessageBytes int64
	MemoryBytes     int64 // the budget of all listeners
}

// Listener is the MQTT listener of one node.
type Listener struct {
	service  *Service
	deps     ListenerDeps
	port     net.Listener
	limit    *doors.ConnLimit
	sessions *session.Manager
	batcher  *batcher
	live     *liveSubscriptions
	bypass   *bypass
	witness  witness
	progress order.Progress
	stepping sync.Mutex // held while the subscribers may have a message whose position progress lacks
	transit  transit

	ctx     context.Context // ends after the last connection
	stop    context.CancelFunc
	running sync.WaitGroup // the goroutines that end with ctx
	serving sync.WaitGroup // the accept loop and the connections

	mu       sync.Mutex
	lastID   uint64
	open     map[uint64]*connection
	byClient map[topology.Client]*connection // those that have logged in
	draining bool
}

// Listen opens the port and serves it. UseBroker must have been called, if the node has a NATS listener.
func (s *Service) Listen(d ListenerDeps) (*Listener, error) {
	port, err := d.Door.Listen("mq.mqtt.listen", s.cfg.Listen)
	if err != nil {
		return nil, err
	}

	l := &Listener{
		service: s, deps: d, port: port, lastID: firstConnectionID,
		sessions: session.New(session.Deps{Replica: s.deps.Replica, Logger: s.deps.Logger, Standalone: d.Standalone, Protocol: Name}),
		open:     map[uint64]*connection{}, byClient: map[topology.Client]*connection{},
	}
	l.limit = d.Door.NewConnLimit("mq.mqtt.max_connections", s.cfg.MaxConnections)
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.live = newLiveSubscriptions(l)
	l.bypass = newBypass(l)
	l.witness = witness{listener: l, willTopics: map[string]*willTopic{}}
	l.transit.memory.Init(d.Door, nil /* owner */)
	l.batcher = startBatcher(l)
	s.bus.receiver = l.bypass
	s.listener.Store(l)

	changes := watch.Follow(s.deps.Events, watch.Filter{Topic: mqtttable.TopicChanges}, 0)
	l.running.Go(func() { l.follow(changes) })
	l.serving.Go(l.accept)
	if broker := s.bus.link(); broker != nil {
		broker.Attach(l)
	}
	return l, nil
}

func (l *Listener) accept() {
	for {
		socket, err := l.port.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			go l.Serve(socket)
		} else {
			l.service.deps.Logger.Warn("mqtt: cannot accept a connection", "error", err)
			sleep.For(l.ctx, acceptRetryDelay)
		}
	}
}

// Serve serves a connection until it has closed.
func (l *Listener) Serve(socket net.Conn) {
	c := newConnection(l, socket)
	if !l.add(c) {
		_ = socket.Close()
		return
	}
	defer l.remove(c)
	c.serve()
}

func (l *Listener) add(c *connection) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.draining {
		return false
	}

	l.lastID++
	c.id = l.lastID
	l.open[l.lastID] = c
	l.serving.Add(1)
	l.service.metrics.connections.Inc()
	return true
}

func (l *Listener) remove(c *connection) {
	if c.freePlace != nil {
		c.freePlace()
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	delete(l.open, c.id)
	if c.session != nil {
		delete(l.byClient, c.session.Client())
	}
	l.service.metrics.connections.Dec()
	l.serving.Done()
}

// admit counts a connection that has logged in. One that replaces another is never rejected.
func (l *Listener) admit(c *connection, replaces bool) (err error) {
	if replaces {
		c.freePlace = l.limit.AdmitReplacement(c.socket, &c.caller)
	} else if c.freePlace, err = l.limit.Admit(c.socket, &c.caller); err != nil {
		return packet.QuotaExceeded.Errorf("%s", errs.From(err).Message)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.byClient[c.session.Client()] = c
	return nil
}

// find returns nil unless a client is connected to this node.
func (l *Listener) find(client topology.Client) *connection {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byClient[client]
}

// findAll returns those of the clients that are connected to this node.
func (l *Listener) findAll(clients []topology.Client) (found []*connection) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, client := range clients {
		if c := l.byClient[client]; c != nil {
			found = append(found, c)
		}
	}
	return found
}

// anyClient returns an open connection that has a session, or nil.
func (l *Listener) anyClient() *connection {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, c := range l.byClient {
		if c.loggedIn.Load() && c.ctx.Err() == nil {
			return c
		}
	}
	return nil
}

func (l *Listener) connections() []*connection {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.open))
}

// Addr returns the listen address.
func (l *Listener) Addr() net.Addr { return l.port.Addr() }

// Connections describes the clients that have logged in.
func (l *Listener) Connections() (all []api.NATSConnection) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, c := range l.byClient {
		if c.ctx.Err() != nil { // its successor may be here already
			continue
		}
		all = append(all, api.NATSConnection{
			ID: c.id, Kind: Name, Address: c.caller.Addr, Name: c.clientID, User: c.caller.Name, Since: c.since.UTC(),
			Subscriptions: int(c.subscribed.Load()), In: c.received.Load(), Out: c.sent.Load(), Pending: c.out.pendingBytes(),
		})
	}
	return all
}

// Disconnect closes the connection with an ID from Connections, and reports whether it was open.
func (l *Listener) Disconnect(id uint64) bool {
	l.mu.Lock()
	c := l.open[id]
	l.mu.Unlock()

	if c != nil {
		c.fail(packet.UseAnotherServer.Errorf("the server asks the client to connect again"))
	}
	return c != nil
}

// Failed returns nil, because the listener retries when it cannot accept a connection.
func (l *Listener) Failed() <-chan error { return nil }

// Drain closes the port, and closes each connection after the requests that it has already read.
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
		l.sessions.Close() // ends the commands that wait for a leader
		for _, c := range l.connections() {
			go c.socket.Close() // TLS may block to send an alert
		}
	})()

	l.serving.Wait()
	l.sessions.Close()
	l.service.bus.flush()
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
