package proxy

import (
	"container/list"
	"context"
	"crypto/subtle"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/loglimit"
)

// Routes is the proxy for the route port, to which the other nodes connect. It never stops accepting,
// or members would queue behind unauthenticated connections. A connection occupies a slot in a
// handshakePool until the server has authenticated it. Connections from the members' hosts have a
// separate pool, so that a flood from other hosts cannot evict them.
type Routes struct {
	proxy   proxy
	cluster Cluster
	log     *slog.Logger
	running embedded.Locator

	memberPool, otherPool handshakePool
	hosts                 sync.Map // node → []net.IP
	warnings              loglimit.Limit
}

// Cluster is the proxy's view of the cluster.
type Cluster interface {
	ID() string
	WasRemoved(node string) bool
}

// NewRoutes returns a proxy without a port. Call InitPools before it gets one.
func NewRoutes(running embedded.Locator, cluster Cluster, log *slog.Logger) *Routes {
	return &Routes{running: running, cluster: cluster, log: log}
}

// Open accepts the connections of a port in the background.
func (r *Routes) Open(port net.Listener) { r.proxy.open(port, r.accept) }

// Addr returns the address of the port, or nil if it has not been opened.
func (r *Routes) Addr() net.Addr {
	if r.proxy.listener == nil {
		return nil
	}
	return r.proxy.listener.Addr()
}

// Close closes the port and its connections. The server must be stopped first.
func (r *Routes) Close() { r.proxy.close() }

// The size range of each handshake pool, and the file descriptors needed for one slot in both pools.
const (
	minPoolSlots   = 4
	maxPoolSlots   = 256
	fdsPerSlotPair = 2 * FDsPerConn
)

// MaxRouteFDs is the number of file descriptors that the largest pools use.
const MaxRouteFDs = maxPoolSlots * fdsPerSlotPair

// InitPools sizes the pools to use the file descriptors that clients do not need, or a quarter of fds if
// that is more. It returns the number of descriptors taken.
func (r *Routes) InitPools(fds, clientFDs int) (taken int) {
	slots := min(max(fds/4/fdsPerSlotPair, (fds-clientFDs)/fdsPerSlotPair, minPoolSlots), maxPoolSlots)
	r.memberPool.serverConns = make(chan struct{}, slots)
	r.otherPool.serverConns = make(chan struct{}, slots)
	return slots * fdsPerSlotPair
}

const lookupTimeout = 2 * time.Second

// RecordMemberHost resolves the host of a member's address, from which its connections will most likely come.
func (r *Routes) RecordMemberHost(ctx context.Context, node, address string) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	host, _, _ := net.SplitHostPort(address)
	if ips, err := net.DefaultResolver.LookupIP(ctx, "ip", host); err == nil {
		r.hosts.Store(node, ips)
	}
}

func (r *Routes) poolFor(conn net.Conn) *handshakePool {
	from := conn.RemoteAddr().(*net.TCPAddr).IP
	for node, ips := range r.hosts.Range {
		if slices.ContainsFunc(ips.([]net.IP), from.Equal) && !r.cluster.WasRemoved(node.(string)) {
			return &r.memberPool
		}
	}
	return &r.otherPool
}

func (r *Routes) accept(ctx context.Context, conn net.Conn) (serve func()) {
	ctx, cancel := context.WithCancel(ctx)
	pool := r.poolFor(conn)
	release, evicted := pool.add(func() {
		cancel()
		_ = conn.Close()
	})
	if evicted {
		r.warn("nats: too many unauthenticated connections on the route port; closed the oldest", conn)
	}

	return func() {
		defer cancel()
		defer release()
		r.serve(ctx, conn, pool, release)
	}
}

// serve forwards a connection to the server. ctx is canceled if the connection is evicted from the pool,
// and release frees its slot.
func (r *Routes) serve(ctx context.Context, conn net.Conn, pool *handshakePool, release func()) {
	greeting := ReadGreeting(conn)
	srv := r.running.StartedServer()
	if len(greeting) == 0 || srv == nil {
		return
	}
	serverAddr := srv.ClusterAddr()
	if serverAddr == nil {
		return
	}

	select {
	case pool.serverConns <- struct{}{}:
	case <-ctx.Done():
		return
	}
	releaseServerConn := sync.OnceFunc(func() { <-pool.serverConns })
	defer releaseServerConn()

	var isRoute atomic.Bool
	admit := func(uint64) {
		isRoute.Store(true)
		release()
		releaseServerConn()
	}
	r.proxy.forward(&proxiedConn{Conn: conn, onAuth: admit}, greeting, serverAddr.String())
	if !isRoute.Load() && ctx.Err() == nil && r.running.StartedServer() == srv {
		r.warn("nats: a connection on the route port failed to authenticate as a node of this cluster", conn)
	}
}

// warn logs text with the peer's address, at most every 10 s. The server's own log lines show only the
// proxy's address.
func (r *Routes) warn(text string, conn net.Conn) {
	if r.warnings.Allow(1, 10*time.Second) {
		r.log.Warn(text, "from", conn.RemoteAddr().String())
	}
}

// Check implements server.Authentication for routes. In a secure cluster the peer has already presented a
// node certificate. The password is the cluster ID, which keeps out the nodes of other clusters.
func (r *Routes) Check(c server.ClientAuthentication) bool {
	o := c.GetOpts()
	if o.Username != embedded.RouteUser || subtle.ConstantTimeCompare([]byte(o.Password), []byte(r.cluster.ID())) != 1 {
		return false
	}
	r.proxy.notifyAuth(c.RemoteAddress(), c.GetID())
	return true
}

// handshakePool limits the number of unauthenticated connections. When it is full, it evicts the oldest,
// because a real node authenticates within milliseconds.
type handshakePool struct {
	// serverConns is a semaphore for connections to the server, with the capacity of the pool. An evicted
	// connection holds its token until the server has closed its side.
	serverConns chan struct{}

	mu      sync.Mutex
	waiting list.List // the connections' evict functions, oldest first
}

// add gives a connection a slot until the caller calls release or the pool calls evict. evicted reports
// whether an older connection lost its slot.
func (p *handshakePool) add(evict func()) (release func(), evicted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	slot := p.waiting.PushBack(evict)
	if evicted = p.waiting.Len() > cap(p.serverConns); evicted {
		p.waiting.Remove(p.waiting.Front()).(func())()
	}

	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.waiting.Remove(slot) // a no-op if already released or evicted
	}, evicted
}
