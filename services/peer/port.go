package peer

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/wire"
)

// raftListener hands the accepted Raft streams to the Raft transport.
type raftListener struct {
	id     string
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

func newRaftListener(id string) *raftListener {
	return &raftListener{id: id, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *raftListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *raftListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr is the node's id, which is also its address in the Raft configuration.
func (l *raftListener) Addr() net.Addr { return nodeAddr(l.id) }

// hand waits until the transport takes the connection.
func (l *raftListener) hand(ctx context.Context, c net.Conn) bool {
	select {
	case l.conns <- c:
		return true
	case <-l.closed:
	case <-ctx.Done():
	}
	return false
}

type nodeAddr string

func (nodeAddr) Network() string  { return "nekoq" }
func (a nodeAddr) String() string { return string(a) }

// remote is the node at the other end of a connection, and what that is for.
type remote struct {
	handshake.Hello
	kind handshake.Kind
}

// conns is the set of open connections, so that those of a removed node can be
// cut and all of them closed at the end.
type conns struct {
	mu     sync.Mutex
	all    map[net.Conn]remote
	closed bool
}

// add returns false when the set is closed.
func (s *conns) add(c net.Conn, r remote) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	if s.all == nil {
		s.all = map[net.Conn]remote{}
	}
	s.all[c] = r
	return true
}

// count gives the number of connections of which is says so.
func (s *conns) count(is func(remote) bool) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.all {
		if is(r) {
			n++
		}
	}
	return n
}

// node gives the id of the node at the other end.
func (s *conns) node(c net.Conn) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[c].NodeID
}

func (s *conns) remove(c net.Conn) {
	s.mu.Lock()
	delete(s.all, c)
	s.mu.Unlock()
}

// forget leaves out connections that need no cut any more.
func (s *conns) forget(done func(net.Conn) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.all {
		if done(c) {
			delete(s.all, c)
		}
	}
}

// cut closes the connections to peers of which bad says so.
func (s *conns) cut(bad func(remote) bool) {
	s.mu.Lock()
	var out []net.Conn
	for c, r := range s.all {
		if bad(r) {
			delete(s.all, c) // its owner may keep it in a pool, and not notice for long
			out = append(out, c)
		}
	}
	s.mu.Unlock()
	for _, c := range out {
		c.Close()
	}
}

func (s *conns) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cut(func(remote) bool { return true })
}

// raftConn leaves the set when it is closed.
type raftConn struct {
	net.Conn
	set *conns
}

func (c *raftConn) Close() error {
	c.set.remove(c.Conn)
	return c.Conn.Close()
}

func (s *Service) listen() error {
	if s.ln != nil {
		return nil
	}
	ln, err := s.deps.Door.Listen("cluster.listen", s.cfg.Listen)
	s.ln = ln
	return err
}

// acceptLoop runs until the listener is closed.
func (s *Service) acceptLoop() {
	members := make(chan struct{}, s.cfg.MaxConnections)
	for {
		c, err := s.ln.Accept()
		if err != nil {
			if s.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			s.log.Warn("accepting a node-to-node connection failed", "error", err)
			if !sleep.On(s.ctx, s.clock, 50*time.Millisecond) { // out of file descriptors, most likely
				return
			}
			continue
		}

		leave, crowded := s.strangers.enter(c)
		if crowded && s.health.shouldLog("strangers", s.clock.Now()) {
			s.metrics.refused("busy")
			s.log.Warn("too many unidentified connections to the node-to-node port; closed the oldest",
				"limit", s.cfg.MaxStrangers, "setting", "cluster.max_peer_strangers", "from", c.RemoteAddr().String())
		}
		if !s.goes(func() {
			defer leave()
			s.serve(c, leave, members)
		}) {
			leave()
			c.Close()
		}
	}
}

// serve judges one accepted connection and hands it to whom it is for. leave gives up its place among
// the strangers; members are the places of those who were recognized.
func (s *Service) serve(c net.Conn, leave func(), members chan struct{}) {
	// The time of the handshake begins now: who says nothing must not stay.
	until := time.Now().Add(s.cfg.HandshakeTimeout)
	_ = c.SetDeadline(until)
	secured, who, err := s.trust.Server(s.ctx, c)
	if err != nil {
		s.refusedStranger(c, err)
		c.Close()
		return
	}
	c = secured
	if who != nil && who.Joins {
		s.serveJoin(c)
		return
	}

	// Close the connection when the service stops in the middle of the handshake.
	kind, h, err := handshake.Accept(s.ctx, c, func() handshake.Hello { return s.hello("") }, s.judgeAs(who), time.Until(until))
	h = certified(h, who)
	if err == nil {
		err = s.met(kind, h)
	}
	if err != nil {
		s.refusedAccept(c, kind, h, err)
		c.Close()
		return
	}

	if kind != handshake.Guest {
		leave()
		select {
		case members <- struct{}{}:
			defer func() { <-members }()
		default:
			s.metrics.refused("busy")
			s.log.Warn("too many node-to-node connections; closed one",
				"limit", s.cfg.MaxConnections, "setting", "cluster.max_peer_connections", "node", h.NodeID, "from", c.RemoteAddr().String())
			c.Close()
			return
		}
	}
	if !s.conns.add(c, remote{h, kind}) {
		c.Close()
		return
	}

	switch kind {
	case handshake.Raft:
		if !s.raftLn.hand(s.ctx, &raftConn{Conn: c, set: &s.conns}) {
			s.conns.remove(c)
			c.Close()
		}
	case handshake.Calls, handshake.Bulk:
		s.peerKnocked(h)
		s.calls.ServeConn(c)
		s.conns.remove(c)
	default:
		s.guests.ServeConn(c)
		s.conns.remove(c)
	}
}

// refusedAccept logs why an accepted connection was given up. What the other
// side refused concerns this node; what this node refused is the other's matter,
// but people look here too.
func (s *Service) refusedAccept(c net.Conn, kind handshake.Kind, h handshake.Hello, err error) {
	if r, ok := errors.AsType[*handshake.Refused](err); ok {
		s.handleRejection(r)
		return
	}
	if s.ctx.Err() != nil {
		return
	}
	s.log.Debug("a node-to-node connection ended during the handshake",
		"from", c.RemoteAddr().String(), "kind", kind.String(), "node", h.NodeID, "error", err)
}

// wireLimits: a connection to a node that is gone without a word must not
// outlive the verdict that it is dead.
func (s *Service) wireLimits() wire.Limits {
	return wire.Limits{PingInterval: s.cfg.PingInterval, PingTimeout: s.cfg.DeadAfter, Handshake: s.cfg.HandshakeTimeout}
}

// newServers makes the two call servers of the port: for members, and for nodes
// that want to become one.
func (s *Service) newServers() {
	opts := wire.ServerOptions{
		Door:   "peer",
		Logger: s.log,
		Limits: s.wireLimits(),
		Room:   s.deps.Door.Memory,
		Authenticate: func(_ context.Context, c net.Conn, _ []byte) (auth.Principal, error) {
			return auth.Principal{Name: s.conns.node(c), Door: "peer"}, nil
		},
	}
	s.calls = wire.NewServer(s.mux, opts)
	s.guests = wire.NewServer(s.guestMux, opts)
}
