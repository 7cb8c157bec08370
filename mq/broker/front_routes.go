package broker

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
)

// routesFront is the port for the other nodes. It always accepts, or members would wait behind
// strangers. Callers have a place in a lobby until the server knows them as routes. Those from the
// members' hosts have a lobby of their own, so that no flood from elsewhere takes their places.
type routesFront struct {
	front
	cluster Cluster
	log     *slog.Logger
	port    int
	server  atomic.Pointer[server.Server] // nil while none runs

	members, strangers lobby
	hosts              sync.Map // node → []net.IP
	warnings           logLimit
}

// How many places each of the two lobbies has, and the descriptors for one place in both.
const (
	fewestPlaces  = 4
	mostPlaces    = 256
	filesOfPlaces = 2 * filesOfCaller
)

// makeLobbies takes those of the door's descriptors that clients don't need, or else a quarter of
// them, and says how many.
func (r *routesFront) makeLobbies(files, forClients int) (taken int) {
	places := min(max(files/4/filesOfPlaces, (files-forClients)/filesOfPlaces, fewestPlaces), mostPlaces)
	r.members.turns, r.strangers.turns = make(chan struct{}, places), make(chan struct{}, places)
	return places * filesOfPlaces
}

// chooseRoutesPort finds the port that the other nodes are told. A given one is opened when there are
// other nodes; any free one, which is asked for by 0, has to be opened now.
func (d *Door) chooseRoutesPort() (err error) {
	if _, d.routes.port, err = splitAddress(d.cfg.Routes.Listen); err != nil || d.routes.port > 0 {
		return err
	}
	if err := d.openRoutes(); err != nil {
		return err
	}
	d.routes.port = d.routes.listener.Addr().(*net.TCPAddr).Port
	return nil
}

// openRoutes opens the port, if it is not open yet.
func (d *Door) openRoutes() error {
	if d.routes.listener != nil {
		return nil
	}
	listener, err := d.deps.Door.ListenToForward("mq.nats.routes.listen", d.cfg.Routes.Listen, 0)
	if err == nil {
		d.routes.open(listener, d.routes.enter)
	}
	return err
}

// expect notes the host from which a member will most likely call: the one at which it is reached.
func (r *routesFront) expect(ctx context.Context, node, address string) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	host, _, _ := net.SplitHostPort(address)
	if ips, err := net.DefaultResolver.LookupIP(ctx, "ip", host); err == nil {
		r.hosts.Store(node, ips)
	}
}

func (r *routesFront) lobbyOf(conn net.Conn) *lobby {
	from := conn.RemoteAddr().(*net.TCPAddr).IP
	for node, ips := range r.hosts.Range {
		if slices.ContainsFunc(ips.([]net.IP), from.Equal) && !r.cluster.WasRemoved(node.(string)) {
			return &r.members
		}
	}
	return &r.strangers
}

func (r *routesFront) enter(ctx context.Context, conn net.Conn) (serve func()) {
	ctx, cancel := context.WithCancel(ctx)
	lobby := r.lobbyOf(conn)
	leave, crowded := lobby.enter(func() {
		cancel()
		_ = conn.Close()
	})
	if crowded {
		r.warn("nats: too many unauthenticated connections on the route port; closed the oldest", conn)
	}

	return func() {
		defer cancel()
		defer leave()
		r.serve(ctx, conn, lobby, leave)
	}
}

// serve passes a connection on. ctx ends when it loses its place, which it gives up by leave.
func (r *routesFront) serve(ctx context.Context, conn net.Conn, lobby *lobby, leave func()) {
	greeting := readGreeting(conn)
	srv := r.server.Load()
	if len(greeting) == 0 || srv == nil {
		return
	}
	serverAddr := srv.ClusterAddr()
	if serverAddr == nil {
		return
	}

	select {
	case lobby.turns <- struct{}{}:
	case <-ctx.Done():
		return
	}
	endTurn := sync.OnceFunc(func() { <-lobby.turns })
	defer endTurn()

	var isRoute atomic.Bool
	admit := func(uint64) {
		isRoute.Store(true)
		leave()
		endTurn()
	}
	r.forward(&caller{Conn: conn, recognized: admit}, greeting, serverAddr.String())
	if !isRoute.Load() && ctx.Err() == nil && r.server.Load() == srv {
		r.warn("nats: a connection on the route port failed to authenticate as a node of this cluster", conn)
	}
}

// warn names a caller, at most every 10 s. The server's own lines have the address of the front.
func (r *routesFront) warn(text string, conn net.Conn) {
	if r.warnings.allow(1, 10*time.Second) {
		r.log.Warn(text, "from", conn.RemoteAddr().String())
	}
}

// Check implements server.Authentication for routes. In a secure cluster they have shown a node's
// certificate before. The id of the cluster keeps the doors of another one out.
func (r *routesFront) Check(c server.ClientAuthentication) bool {
	o := c.GetOpts()
	if o.Username != routeUser || subtle.ConstantTimeCompare([]byte(o.Password), []byte(r.cluster.ID())) != 1 {
		return false
	}
	r.recognize(c.RemoteAddress(), c.GetID())
	return true
}

// lobby has places for callers that have not shown yet who they are. When it is full, the one that
// came first loses its place: a node shows itself within milliseconds.
type lobby struct {
	// turns are the connections to the server, as many as there are places. A caller that has lost its
	// place keeps its turn until the server has noticed.
	turns chan struct{}

	mu      sync.Mutex
	waiting list.List // of the functions that evict them
}

// enter gives a caller a place until leave or evict is called. crowded tells that another one lost its own.
func (l *lobby) enter(evict func()) (leave func(), crowded bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	place := l.waiting.PushBack(evict)
	if crowded = l.waiting.Len() > cap(l.turns); crowded {
		l.waiting.Remove(l.waiting.Front()).(func())()
	}

	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.waiting.Remove(place) // nothing, if it has left or was evicted
	}, crowded
}
