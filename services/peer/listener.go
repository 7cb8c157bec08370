package peer

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/peer/internal/table"
	"nekoq/services/wire"
)

// nodeAddr is a node ID, which is also the node's address in the Raft configuration.
type nodeAddr string

func (nodeAddr) Network() string  { return "nekoq" }
func (a nodeAddr) String() string { return string(a) }

// connInfo describes the remote node and the purpose of a connection.
type connInfo struct {
	handshake.Hello
	kind    handshake.Kind
	arrival uint64 // numbers the accepted connections from 1; 0 for a dialled one
}

// connSet tracks open connections, so that they can be closed when a node is removed or the service stops.
type connSet struct {
	mu     sync.Mutex
	all    map[net.Conn]connInfo
	closed bool
}

// add tracks c. It returns false if the set is closed.
func (s *connSet) add(c net.Conn, r connInfo) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	if s.all == nil {
		s.all = map[net.Conn]connInfo{}
	}
	s.all[c] = r
	return true
}

// count returns the number of matching connections.
func (s *connSet) count(match func(connInfo) bool) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.all {
		if match(r) {
			n++
		}
	}
	return n
}

// nodeID returns the ID of the node at the other end of c.
func (s *connSet) nodeID(c net.Conn) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[c].NodeID
}

func (s *connSet) remove(c net.Conn) {
	s.mu.Lock()
	delete(s.all, c)
	s.mu.Unlock()
}

// removeIf stops tracking the matching connections without closing them.
func (s *connSet) removeIf(match func(net.Conn) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.all, func(c net.Conn, _ connInfo) bool { return match(c) })
}

// closeIf closes and removes the matching connections.
func (s *connSet) closeIf(match func(connInfo) bool) {
	s.mu.Lock()
	var matched []net.Conn
	for c, r := range s.all {
		if match(r) {
			delete(s.all, c) // a pooled connection's owner may not notice the close for a long time
			matched = append(matched, c)
		}
	}
	s.mu.Unlock()
	for _, c := range matched {
		c.Close()
	}
}

// reservedConns is how many connections a member keeps whatever the limit. It needs about half of them.
const reservedConns = 16

// evict removes and returns a connection if nodes have opened more than limit: the oldest of the node that is
// furthest above its reserve. So neither a flood nor dead connections can lock a member out.
func (s *connSet) evict(limit int, members map[string]table.Member) (victim net.Conn, node string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	accepted := maps.Clone(s.all)
	surplus := map[string]int{}
	maps.DeleteFunc(accepted, func(_ net.Conn, r connInfo) bool { return r.arrival == 0 || r.kind == handshake.Guest })
	if len(accepted) <= limit {
		return nil, ""
	}
	for id := range members {
		surplus[id] = -reservedConns
	}
	for _, r := range accepted {
		surplus[r.NodeID]++
	}

	var worst connInfo
	for c, r := range accepted {
		if cmp.Or(cmp.Compare(surplus[r.NodeID], surplus[worst.NodeID]), cmp.Compare(worst.arrival, r.arrival)) > 0 {
			victim = c
			worst = r
		}
	}
	delete(s.all, victim)
	return victim, worst.NodeID
}

func (s *connSet) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.closeIf(func(connInfo) bool { return true })
}

// raftConn is a connection that removes itself from its set when it is closed.
type raftConn struct {
	net.Conn
	set *connSet
}

func (c *raftConn) Close() error {
	c.set.remove(c.Conn)
	return c.Conn.Close()
}

func (s *Service) listen() (err error) {
	if s.ln == nil {
		s.ln, err = s.deps.Door.Listen("cluster.listen", s.cfg.Listen)
	}
	s.links.listening.Store(err == nil)
	return err
}

// acceptLoop runs until the listener is closed.
func (s *Service) acceptLoop() {
	for arrival := uint64(1); ; arrival++ {
		c, err := s.ln.Accept()
		if err != nil {
			if s.tasks.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			s.log.Warn("accepting a node-to-node connection failed", "error", err)
			if !sleep.On(s.tasks.ctx, s.clock, 50*time.Millisecond) { // out of file descriptors, most likely
				return
			}
			continue
		}

		release, evicted := s.unidentified.add(c)
		if evicted && s.logLimit.allow("strangers") {
			s.metrics.countRejection("busy")
			s.log.Warn("too many unidentified connections to the node-to-node port; closed the oldest",
				"limit", s.cfg.MaxStrangers, "setting", "cluster.max_peer_strangers", "from", c.RemoteAddr().String())
		}
		if !s.tasks.spawn(func() {
			defer release()
			s.serveConn(c, release, arrival)
		}) {
			release()
			c.Close()
		}
	}
}

// serveConn authenticates an accepted connection and dispatches it by kind. release frees its slot among
// the unidentified connections.
func (s *Service) serveConn(c net.Conn, release func(), arrival uint64) {
	// The handshake timeout starts before TLS, so that a silent client cannot hold the connection.
	deadline := time.Now().Add(s.cfg.HandshakeTimeout)
	_ = c.SetDeadline(deadline)
	secured, certPeer, err := s.trust.Server(s.tasks.ctx, c)
	if err != nil {
		s.logTLSRejection(c, err)
		c.Close()
		return
	}
	accepted := c
	c = secured
	if certPeer != nil && certPeer.Joins {
		s.serveJoin(c)
		return
	}

	// s.tasks.ctx aborts the handshake if the service stops.
	kind, h, err := handshake.Accept(s.tasks.ctx, c, func() handshake.Hello { return s.hello("") }, s.handshakeCheck(certPeer), time.Until(deadline))
	h = withCertIdentity(h, certPeer)
	if err == nil {
		err = s.recordPeer(kind, h)
	}
	if err != nil {
		s.handleHandshakeError(c, kind, h, err)
		c.Close()
		return
	}

	if !s.conns.add(c, connInfo{h, kind, arrival}) {
		c.Close()
		return
	}
	if kind != handshake.Guest {
		release()
		doors.IdentifyNode(accepted)
		if victim, node := s.conns.evict(s.cfg.MaxConnections, s.roster.refresh().Members); victim != nil {
			s.metrics.countRejection("busy")
			s.log.Warn("too many node-to-node connections; closed the oldest of the node with the most",
				"limit", s.cfg.MaxConnections, "setting", "cluster.max_peer_connections", "node", node, "from", victim.RemoteAddr().String())
			victim.Close()
		}
	}

	switch kind {
	case handshake.Raft:
		if !s.raftLn.Deliver(s.tasks.ctx, &raftConn{Conn: c, set: &s.conns}) {
			s.conns.remove(c)
			c.Close()
		}
	case handshake.Calls, handshake.Bulk:
		s.links.markReachable(h.NodeID)
		if !s.clocks.knowsTime() { // writes wait for it
			s.tasks.spawn(func() { s.pinger.pingOnce(h.NodeID) })
		}
		s.memberServer.ServeConn(c)
		s.conns.remove(c)
	default:
		s.guestServer.ServeConn(c)
		s.conns.remove(c)
	}
}

// handleHandshakeError logs why the handshake of an accepted connection failed. Rejections in both
// directions are logged, because operators may read either node's log.
func (s *Service) handleHandshakeError(c net.Conn, kind handshake.Kind, h handshake.Hello, err error) {
	if r, ok := errors.AsType[*handshake.RejectedError](err); ok {
		s.handleRejection(r)
		return
	}
	if s.tasks.ctx.Err() != nil {
		return
	}
	s.log.Debug("a node-to-node connection ended during the handshake",
		"from", c.RemoteAddr().String(), "kind", kind.String(), "node", h.NodeID, "error", err)
}

// maxFrameBytes has room for the largest command that a follower forwards.
const maxFrameBytes = 20 << 20

// wireLimits returns the limits of call connections. A connection to an unresponsive node must close by
// the time the node is reported as dead.
func (c Config) wireLimits() wire.Limits {
	return wire.Limits{
		MaxFrameBytes: maxFrameBytes,
		PingInterval:  c.PingInterval,
		PingTimeout:   c.DeadAfter,
		Handshake:     c.HandshakeTimeout,
	}
}

// initServers creates the two call servers: one for members, and one for guests, which are nodes that ask to join.
func (s *Service) initServers() {
	opts := wire.ServerOptions{
		Door:   "peer",
		Logger: s.log,
		Limits: s.cfg.wireLimits(),
		Room:   s.deps.Door.Memory,
		Authenticate: func(_ context.Context, c net.Conn, _ []byte) (auth.Principal, error) {
			return auth.Principal{Name: s.conns.nodeID(c), Door: "peer"}, nil
		},
	}
	s.guestServer = wire.NewServer(s.guestMux, opts)

	opts.KeepStalled = true // a member's connection carries the requests of all its clients
	s.memberServer = wire.NewServer(s.mux, opts)
}
