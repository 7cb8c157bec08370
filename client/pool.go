package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/endpoints"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// maxDiscovered is the number of endpoints at which discovery stops adding more.
const maxDiscovered = 64

// A connection without calls gives up on a silent server after the sum of these two. By default, a server pings
// all its idle connections together every 7.5 s. That costs it far less than their pings, so they wait as long.
const (
	idlePingInterval = 7500 * time.Millisecond
	idlePingTimeout  = 2500 * time.Millisecond
)

// pool holds a client's endpoints and selects one for each attempt.
type pool struct {
	c          *Client
	discovery  bool
	endpoints  atomic.Pointer[[]*endpoint]
	current    atomic.Uint32 // index of the preferred endpoint; with Spread, a round-robin counter
	mu         sync.Mutex    // serializes updates of endpoints
	lastInfo   atomic.Pointer[wire.ServerInfo]
	used       atomic.Bool // a request was made since followLeader last checked
	followOnce sync.Once
	onReplicas atomic.Bool // the first node that the client reached was a read replica
	search     nodeSearch
	lookUp     func(ctx context.Context, host string) ([]netip.Addr, error)
}

// newPool returns a pool of addrs. Unless dialsTCP is set, they have a meaning only for Config.Dialer.
func newPool(c *Client, addrs []string, dialsTCP bool) *pool {
	p := &pool{c: c, discovery: dialsTCP && !c.cfg.NoDiscovery, lookUp: endpoints.LookUp}
	p.search = nodeSearch{pool: p, watches: map[*stream]struct{}{}}

	var listed []*endpoint
	for _, a := range addrs {
		if slices.ContainsFunc(listed, func(e *endpoint) bool { return e.addr == a }) {
			continue
		}
		ep := newEndpoint(p, a)
		if dialsTCP {
			ep.followRecords()
		}
		listed = append(listed, ep)
	}

	p.endpoints.Store(&listed)
	p.current.Store(uint32(rand.IntN(len(listed))))
	return p
}

func (p *pool) add(ep *endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endpoints.Store(new(append(slices.Clone(*p.endpoints.Load()), ep)))
}

// prefer makes ep the first choice of later requests.
func (p *pool) prefer(ep *endpoint) {
	if !p.c.cfg.Spread {
		p.current.Store(uint32(slices.Index(*p.endpoints.Load(), ep)))
	}
}

// pick returns the endpoint for the next attempt. Starting at the preferred one, it selects the first
// that is not in backoff and that the request has not tried in this round. It returns nil if there is
// none. A client of read replicas uses a voter only while it cannot connect to any of them.
func (p *pool) pick(f *failures) *endpoint {
	if !p.used.Load() {
		p.used.Store(true)
	}
	endpoints := *p.endpoints.Load()
	start := int(p.current.Load())
	if p.c.cfg.Spread {
		start = int(p.current.Add(1))
	}

	var fallback, failed *endpoint
	for i := range endpoints {
		switch ep := endpoints[(start+i)%len(endpoints)]; {
		case !ep.ready() || f.tried(ep):
		case p.onReplicas.Load() && ep.lastErr.Load() != nil:
			_, _, _ = ep.getConn(p.c.ctx, time.Now()) // only starts the dial
			failed = cmp.Or(failed, ep)
		case ep.isFallback:
			fallback = cmp.Or(fallback, ep)
		default:
			if i > 0 && !p.c.cfg.Spread {
				p.current.Store(uint32((start + i) % len(endpoints)))
			}
			return ep
		}
	}
	return cmp.Or(fallback, failed)
}

// hasUntried reports whether pick would find an endpoint.
func (p *pool) hasUntried(f *failures) bool {
	return slices.ContainsFunc(*p.endpoints.Load(), func(ep *endpoint) bool { return ep.ready() && !f.tried(ep) })
}

// untilReady returns the time until some endpoint leaves its backoff.
func (p *pool) untilReady() time.Duration {
	earliest := int64(math.MaxInt64)
	for _, ep := range *p.endpoints.Load() {
		if !ep.isGone() {
			earliest = min(earliest, ep.notBefore.Load())
		}
	}
	return max(time.Until(time.Unix(0, earliest)), 0)
}

// recordUnreachable adds to f the endpoints whose last dial failed, unless f already has them.
func (p *pool) recordUnreachable(f *failures) {
	for _, ep := range *p.endpoints.Load() {
		if err := ep.lastErr.Load(); err != nil && !f.has(ep) && !ep.isGone() {
			f.record(ep, *err)
		}
	}
}

// updateInfo stores a server's information and, if discovery is on, adds the endpoints that it advertises.
func (p *pool) updateInfo(info wire.ServerInfo) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lastInfo.Swap(&info) == nil {
		p.onReplicas.Store(info.ReadReplica)
	}
	if !p.discovery {
		return
	}

	addrs, onReplicas := slices.Concat(info.Endpoints, info.Voters), p.onReplicas.Load()
	if onReplicas { // so that the clients of a failed replica do not all move to the same node
		rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	}
	endpoints := slices.Clone(*p.endpoints.Load())
	for _, a := range addrs {
		known := slices.ContainsFunc(endpoints, func(e *endpoint) bool { return e.addr == a })
		if _, _, err := net.SplitHostPort(a); !known && err == nil && len(endpoints) < maxDiscovered {
			ep := newEndpoint(p, a)
			ep.isFallback = onReplicas && (!info.ReadReplica || slices.Contains(info.Voters, a))
			endpoints = append(endpoints, ep)
		}
	}
	p.endpoints.Store(&endpoints)
}

// info returns the most recently received server information.
func (p *pool) info() wire.ServerInfo {
	if i := p.lastInfo.Load(); i != nil {
		return *i
	}
	return wire.ServerInfo{}
}

func (p *pool) close() {
	for _, ep := range *p.endpoints.Load() {
		for _, s := range ep.slots {
			s.close()
		}
	}
}

// endpoint is one server's address with its connections and its health.
type endpoint struct {
	p            *pool
	addr         string
	isFallback   bool // a voter that a client of read replicas has discovered
	slots        []*slot
	nextSlot     atomic.Uint32
	notBefore    atomic.Int64          // end of the backoff in Unix ns; 0 if healthy
	dialFailures atomic.Int32          // consecutive
	lastErr      atomic.Pointer[error] // error of the last dial; nil if it succeeded
	warned       atomic.Bool           // an outage was logged; the endpoints of a name share that of the first

	name       *dnsName                   // nil unless the client resolves addr itself
	ip         atomic.Pointer[netip.Addr] // one address of name
	isObsolete atomic.Bool                // name no longer has that address
}

func newEndpoint(p *pool, addr string) *endpoint {
	ep := &endpoint{p: p, addr: addr}
	for range p.c.cfg.ConnsPerEndpoint {
		ep.slots = append(ep.slots, &slot{ep: ep})
	}
	return ep
}

func (ep *endpoint) ready() bool {
	at := ep.notBefore.Load()
	return !ep.isGone() && (at == 0 || time.Now().UnixNano() >= at)
}

// isGone reports whether ep's address has left its name, and may belong to another server by now. An open
// connection stays in use, since some resolvers return only a few addresses at a time.
func (ep *endpoint) isGone() bool { return ep.isObsolete.Load() && ep.openConn() == nil }

// getConn returns a connection and its slot, dialing if necessary.
func (ep *endpoint) getConn(ctx context.Context, deadline time.Time) (*slot, *wire.Conn, error) {
	s := ep.slots[0]
	if len(ep.slots) > 1 {
		s = ep.slots[int(ep.nextSlot.Add(1))%len(ep.slots)]
	}
	if c := s.conn.Load(); c != nil {
		return s, c, nil
	}
	c, err := s.awaitConn(ctx, deadline)
	return s, c, err
}

// markFailed records a failed dial and puts the endpoint into backoff.
func (ep *endpoint) markFailed(err error) {
	cfg := &ep.p.c.cfg
	ep.lastErr.Store(&err)
	n := min(ep.dialFailures.Add(1), 16)
	pause := backoff.Delay(cfg.BackoffMin, cfg.BackoffMax, int(n-1))
	ep.notBefore.Store(time.Now().Add(backoff.Jitter(pause)).UnixNano())

	// It is no outage if another address of the name works, as when a server listens on only one of localhost's.
	siblings := ep.siblings()
	mayWork := func(other *endpoint) bool { return other.lastErr.Load() == nil && !other.isGone() }
	if !slices.ContainsFunc(siblings, mayWork) && !siblings[0].warned.Swap(true) {
		cfg.Logger.Warn("cannot connect to a server", "endpoint", ep.addr, "error", err)
	}
}

// markHealthy records a successful dial. The first connection to a cluster also starts followLeader.
func (ep *endpoint) markHealthy(info wire.ServerInfo) {
	ep.notBefore.Store(0)
	ep.lastErr.Store(nil)
	ep.dialFailures.Store(0)
	if ep.siblings()[0].warned.Swap(false) {
		ep.p.c.cfg.Logger.Info("the server is reachable again", "endpoint", ep.addr)
	}
	ep.p.updateInfo(info)
	if info.ClusterID != "" && ep.p.c.cfg.followsLeader() {
		ep.p.followOnce.Do(func() { ep.p.c.spawn(ep.p.followLeader) })
	}
}

// slot holds one connection. Callers that find it empty share a single dial.
type slot struct {
	ep   *endpoint
	conn atomic.Pointer[wire.Conn]

	mu      sync.Mutex
	closed  bool
	dialing *dial
}

type dial struct {
	done chan struct{}
	conn *wire.Conn
	err  error
}

// awaitConn starts a dial, or joins the one in progress, and waits for it. The dial continues if the caller gives up.
func (s *slot) awaitConn(ctx context.Context, deadline time.Time) (*wire.Conn, error) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil, errClosed
	}
	if c := s.conn.Load(); c != nil {
		s.mu.Unlock()
		return c, nil
	}

	d := s.dialing
	if d == nil {
		d = &dial{done: make(chan struct{})}
		if !s.ep.p.c.spawn(func() { s.dial(d) }) {
			s.mu.Unlock()
			return nil, errClosed
		}
		s.dialing = d
	}
	s.mu.Unlock()

	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-d.done:
		return d.conn, d.err
	case <-ctx.Done():
		return nil, errs.From(ctx.Err())
	case <-timer.C:
		if last := s.ep.lastErr.Load(); last != nil {
			return nil, *last // more informative than a timeout
		}
		return nil, errs.New(errs.Unavailable, "%s: no connection before the deadline", s.ep.label())
	}
}

func (s *slot) dial(d *dial) {
	c := s.ep.p.c
	ctx, cancel := context.WithTimeout(c.ctx, c.cfg.DialTimeout)
	defer cancel()

	d.conn, d.err = s.ep.connect(ctx)
	if d.err == nil {
		s.ep.markHealthy(d.conn.ServerInfo())
	} else if c.ctx.Err() == nil {
		s.ep.markFailed(d.err)
	}

	s.mu.Lock()
	s.dialing = nil
	if s.closed && d.conn != nil {
		_ = d.conn.Close()
		d.conn, d.err = nil, errClosed
	}
	if d.conn != nil {
		s.conn.Store(d.conn)
	}
	s.mu.Unlock()

	close(d.done)
}

// connect dials the endpoint and performs the TLS and protocol handshakes.
func (ep *endpoint) connect(ctx context.Context) (*wire.Conn, error) {
	cfg := &ep.p.c.cfg
	address, err := ep.dialAddress(ctx)
	if err != nil {
		return nil, ep.dialError(err)
	}

	nc, err := cfg.Dialer(ctx, address)
	if err != nil {
		return nil, ep.dialError(err)
	}

	if cfg.TLS != nil {
		if nc, err = ep.handshakeTLS(ctx, nc); err != nil {
			return nil, ep.dialError(err)
		}
	}

	opts := wire.Options{
		Token: []byte(cfg.Token),
		Agent: cfg.Name,
		Limits: wire.Limits{
			MaxFrameBytes: cfg.MaxFrameBytes, Handshake: cfg.DialTimeout,
			PingInterval: idlePingInterval, PingTimeout: idlePingTimeout,
		},

		OnBehind: ep.p.search.noteBehind,
	}
	conn, err := wire.NewConn(ctx, nc, opts)
	switch code := errs.CodeOf(err); {
	case err == nil:
		return conn, nil
	case cfg.TLS != nil && explainTLS(err) != "": // TLS 1.3 rejects a client only after the handshake
		return nil, ep.dialError(err)
	case errors.Is(ctx.Err(), context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded):
		// The server is frozen, or this is another listener, such as HTTP, that is waiting for a request.
		return nil, errs.New(errs.Unavailable, "%s: connected, but no handshake within %s; check that this is the client port (native.listen)",
			ep.label(), cfg.DialTimeout)
	case ctx.Err() != nil:
		return nil, ep.dialError(ctx.Err())
	case code == errs.Unauthenticated || code == errs.Forbidden ||
		code == errs.Unavailable || code == errs.ShuttingDown || code == errs.NoLeader:
		return nil, err
	}

	// The server is at its connection limit, has an incompatible version, or is not NekoQ. Another endpoint may work.
	return nil, errs.New(errs.Unavailable, "%s: %s", ep.label(), errs.From(err).Message).Wrap(err)
}

// dialError converts a connection failure into a concise unavailable error.
func (ep *endpoint) dialError(err error) error {
	reason := err.Error()
	switch op, isOp := errors.AsType[*net.OpError](err); {
	case explainTLS(err) != "":
		reason = explainTLS(err)
	case errors.Is(err, context.DeadlineExceeded):
		reason = "no connection within " + ep.p.c.cfg.DialTimeout.String()
	case isConnRefused(err):
		reason = "connection refused"
	case isOp && op.Err != nil:
		reason = op.Err.Error()
	}
	// Do not wrap a context error: it comes from the dial's own context, and would be mistaken for the caller's.
	e := errs.New(errs.Unavailable, "%s: %s", ep.label(), reason)
	if isConnRefused(err) {
		e = e.Wrap(err)
	}
	return e
}

func isConnRefused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// dropIfUnusable removes conn from the slot if it accepts no more requests. It returns the request's
// error err, converted to shutting_down if the server asked for the connection to be closed.
func (s *slot) dropIfUnusable(conn *wire.Conn, err error) error {
	draining := conn.Draining()
	if draining || conn.Err() != nil {
		s.conn.CompareAndSwap(conn, nil)
	}
	if draining && errs.Has(err, errs.Unavailable) {
		return errs.New(errs.ShuttingDown, "%s", errs.From(err).Message).Wrap(err)
	}
	return err
}

func (s *slot) close() {
	s.mu.Lock()
	s.closed = true
	c := s.conn.Swap(nil)
	s.mu.Unlock()
	if c != nil {
		_ = c.Close()
	}
}
