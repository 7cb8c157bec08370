package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/wire"
)

// link is the one connection of its kind to a peer. The connection is dialled by the
// first caller that needs it; callers that come meanwhile wait for the same dial.
type link struct {
	id    string
	kind  handshake.Kind
	heard atomic.Int64 // Unix nanoseconds of the last answer or knock; 0 for never
	plain atomic.Bool  // conn has no TLS
	conn  atomic.Pointer[wire.Conn]

	mu      sync.Mutex
	dialing chan struct{} // closed when the dial under way has ended
	fails   int
	retryAt time.Time
	lastErr error
}

// links are all of one kind, by node id.
type links struct {
	kind handshake.Kind
	mu   sync.RWMutex
	m    map[string]*link
}

func (ls *links) get(id string) *link {
	ls.mu.RLock()
	l := ls.m[id]
	ls.mu.RUnlock()
	if l != nil {
		return l
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l = ls.m[id]; l == nil {
		if ls.m == nil {
			ls.m = map[string]*link{}
		}
		l = &link{id: id, kind: ls.kind}
		ls.m[id] = l
	}
	return l
}

// drop forgets the links to nodes that keep does not want, and closes them.
func (ls *links) drop(keep func(id string) bool) {
	ls.mu.Lock()
	var out []*link
	for id, l := range ls.m {
		if !keep(id) {
			delete(ls.m, id)
			out = append(out, l)
		}
	}
	ls.mu.Unlock()
	for _, l := range out {
		if c := l.conn.Swap(nil); c != nil {
			c.Close()
		}
	}
}

// Call sends one peer call. Errors are as those of wire.Conn.Call: unavailable
// when the request certainly was not sent, so also when the node cannot be
// reached or one of the two refuses the other, which the message then explains.
func (s *Service) Call(ctx context.Context, nodeID string, m wire.Method, req []byte) ([]byte, error) {
	l := s.links.get(nodeID)
	start := s.clock.Now()
	var out []byte
	err := s.onLink(ctx, l, func(c *wire.Conn) (err error) {
		out, err = c.Call(ctx, m, req)
		return err
	})

	now := s.clock.Now()
	if err == nil {
		l.heard.Store(now.UnixNano())
	}
	s.metrics.called(err, now.Sub(start))
	return out, err
}

// Stream opens a stream from another node. ctx bounds the opening alone: the stream goes on
// until its Close. What the node refuses comes from Recv.
func (s *Service) Stream(ctx context.Context, nodeID string, m wire.Method, req []byte) (*wire.Stream, error) {
	return s.stream(ctx, s.links.get(nodeID), m, req)
}

// StreamBulk is Stream for much data. It has a connection of its own, so that calls do not wait
// behind it.
func (s *Service) StreamBulk(ctx context.Context, nodeID string, m wire.Method, req []byte) (*wire.Stream, error) {
	return s.stream(ctx, s.bulk.get(nodeID), m, req)
}

func (s *Service) stream(ctx context.Context, l *link, m wire.Method, req []byte) (out *wire.Stream, err error) {
	err = s.onLink(ctx, l, func(c *wire.Conn) (err error) {
		out, err = c.Stream(context.WithoutCancel(ctx), m, req)
		return err
	})
	return out, err
}

// onLink sends a request over the connection to a node, and once more only if that was gone
// before the request went out.
func (s *Service) onLink(ctx context.Context, l *link, send func(c *wire.Conn) error) error {
	for again := false; ; again = true {
		c, err := s.connect(ctx, l)
		if err != nil {
			return err
		}
		err = send(c)
		if err == nil || again || !connEnded(c) || !errs.Has(err, errs.Unavailable) {
			return err
		}
		l.conn.CompareAndSwap(c, nil)
	}
}

func connEnded(c *wire.Conn) bool {
	select {
	case <-c.Done():
		return true
	default:
		return false
	}
}

// connect gives the live connection, or dials. Within the pause after a failure
// it fails at once with the reason of that failure.
func (s *Service) connect(ctx context.Context, l *link) (*wire.Conn, error) {
	if !s.listening.Load() { // it could not say yet where it is reached itself
		return nil, errs.New(errs.Unavailable, "this node is starting")
	}

	for {
		seen := l.conn.Load()
		if seen != nil && !connEnded(seen) && !seen.Draining() {
			return seen, nil
		}

		l.mu.Lock()
		if l.conn.Load() != seen { // a dial has just ended; another would close its connection
			l.mu.Unlock()
			continue
		}
		if l.dialing == nil {
			if wait := l.retryAt.Sub(s.clock.Now()); wait > 0 {
				err := l.lastErr
				l.mu.Unlock()
				return nil, err
			}
			done := make(chan struct{})
			l.dialing = done
			if !s.goes(func() { s.dialLink(l, done) }) {
				l.dialing = nil
				l.mu.Unlock()
				return nil, errs.New(errs.ShuttingDown, "this node is stopping")
			}
		}

		wait := l.dialing
		l.mu.Unlock()
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, errs.From(ctx.Err())
		}

		l.mu.Lock()
		err := l.lastErr
		l.mu.Unlock()
		if err != nil {
			return nil, err
		}
	}
}

func (s *Service) dialLink(l *link, done chan struct{}) {
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.DialTimeout+s.cfg.HandshakeTimeout)
	defer cancel()
	conn, plain, err := s.openCalls(ctx, l.id, l.kind)
	if r, ok := errors.AsType[*handshake.Refused](err); ok {
		err = errs.New(errs.Unavailable, "%s", r.Error()).Wrap(r)
	}

	// Before the dial counts as ended, so that no caller starts another.
	if err == nil {
		l.heard.Store(s.clock.Now().UnixNano())
		l.plain.Store(plain)
		if old := l.conn.Swap(conn); old != nil {
			old.Close()
		}
		s.watchConn(l, conn)
	} else {
		s.metrics.dialFailed(l.id)
	}

	l.mu.Lock()
	l.dialing = nil
	l.lastErr = err
	if err != nil {
		delay := backoff.Delay(s.cfg.RedialMin, s.cfg.RedialMax, l.fails)
		l.fails++
		// Jitter, so that two nodes do not keep missing each other.
		l.retryAt = s.clock.Now().Add(backoff.Jitter(delay))
	} else {
		l.fails, l.retryAt = 0, time.Time{}
	}
	l.mu.Unlock()
	close(done)
}

// watchConn closes the connection with the service, and lets go of it when it ends.
func (s *Service) watchConn(l *link, c *wire.Conn) {
	if !s.goes(func() {
		select {
		case <-c.Done():
		case <-s.ctx.Done():
		}
		l.conn.CompareAndSwap(c, nil)
		c.Close()
	}) {
		c.Close()
	}
}

// bulkWindow is how many bytes of a bulk stream may be under way.
const bulkWindow = 4 << 20

// openCalls tells beside the connection whether it has no TLS.
func (s *Service) openCalls(ctx context.Context, id string, kind handshake.Kind) (conn *wire.Conn, plain bool, err error) {
	c, h, err := s.dialNode(ctx, id, kind)
	if err != nil {
		return nil, false, err
	}
	limits := s.wireLimits()
	if kind == handshake.Bulk {
		limits.WindowBytes = bulkWindow
	}
	conn, err = wire.NewConn(ctx, c, wire.Options{Agent: "nekoq-node " + s.nodeID, Limits: limits})
	if err != nil {
		return nil, false, errs.New(errs.Unavailable, "node %s cannot be reached", id).Wrap(err)
	}
	return conn, h.Key.IsZero(), nil
}

// peerKnocked: the peer lives and could dial this node, so do not wait out the
// pause before calling it.
func (s *Service) peerKnocked(h handshake.Hello) {
	l := s.links.get(h.NodeID)
	l.heard.Store(s.clock.Now().UnixNano())
	l.mu.Lock()
	l.fails, l.retryAt = 0, time.Time{}
	l.mu.Unlock()
}

// DialRaft opens a Raft stream to a node, given its id (its address in the Raft
// configuration) or a network address.
func (s *Service) DialRaft(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.DialTimeout+s.cfg.HandshakeTimeout)
	defer cancel()
	var c net.Conn
	var h handshake.Hello
	var err error
	if len(s.addresses(addr)) > 0 || checkAddress("address", addr, false) != nil {
		c, h, err = s.dialNode(ctx, addr, handshake.Raft)
	} else {
		c, h, err = s.dialAddress(ctx, addr, "", handshake.Raft)
	}
	if err != nil {
		return nil, err
	}
	if !s.conns.add(c, remote{h, handshake.Raft}) {
		c.Close()
		return nil, errs.New(errs.ShuttingDown, "this node is stopping")
	}
	return &raftConn{Conn: c, set: &s.conns}, nil
}

// addresses are where the node may be, best first: as it said itself last, as
// the member table has it, as cluster.peers has it.
func (s *Service) addresses(id string) []string {
	var out []string
	add := func(a string) {
		if a != "" && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	if h, ok := s.learned.Load(id); ok {
		add(h.(string))
	}
	if m, ok := s.members().Members[id]; ok {
		add(m.Address)
	}
	add(s.static[id])
	return out
}

// dialNode tries the node's addresses in turn.
func (s *Service) dialNode(ctx context.Context, id string, kind handshake.Kind) (net.Conn, handshake.Hello, error) {
	addrs := s.addresses(id)
	if len(addrs) == 0 {
		return nil, handshake.Hello{}, errs.New(errs.Unavailable, "node %s cannot be reached: its address is unknown", id)
	}
	var first error
	for _, a := range addrs {
		c, h, err := s.dialAddress(ctx, a, id, kind)
		if err == nil {
			return c, h, nil
		}
		if first == nil {
			first = err
		}
		if r, ok := errors.AsType[*handshake.Refused](err); ok && r.Verdict.Reason != handshake.WrongNode {
			return nil, h, err // it is the right node, and it said no
		}
	}
	return nil, handshake.Hello{}, first
}

// dialAddress dials, secures and shakes hands. id is the node that is meant, ""
// for whoever answers.
func (s *Service) dialAddress(ctx context.Context, addr, id string, kind handshake.Kind) (net.Conn, handshake.Hello, error) {
	fail := func(err error) (net.Conn, handshake.Hello, error) {
		name := id
		if name == "" {
			name = addr
		}
		why := ""
		if e, ours := errors.AsType[*errs.Error](err); ours {
			why = ": " + e.Message
		}
		return nil, handshake.Hello{}, errs.New(errs.Unavailable, "node %s cannot be reached at %s%s", name, addr, why).Wrap(err)
	}

	dctx, cancel := context.WithTimeout(ctx, s.cfg.DialTimeout)
	defer cancel()
	c, err := s.dialTCP(dctx, addr)
	if err != nil {
		return fail(err)
	}

	secured, who, err := s.trust.Client(dctx, c, id)
	if err != nil {
		c.Close()
		return fail(err)
	}
	c = secured

	h, err := handshake.Dial(ctx, c, kind, s.hello(id), s.judgeAs(who), s.cfg.HandshakeTimeout)
	h = certified(h, who)
	if err != nil && who != nil {
		err = s.trust.Explain(err)
	}
	if errors.Is(err, io.EOF) && who == nil && kind == handshake.Guest {
		err = errs.New(errs.Unavailable, "it closed the connection without a response, as a secure cluster does for nodes without a certificate; join with `nekoq cluster join TOKEN`").Wrap(err)
	}
	if err == nil && id != "" && h.NodeID != id {
		err = errs.New(errs.IdentityRefused, "the node at %s is %s, not %s", addr, h.NodeID, id)
	}
	if err == nil {
		err = s.met(kind, h)
	}
	if err == nil {
		return c, h, nil
	}

	c.Close()
	if r, ok := errors.AsType[*handshake.Refused](err); ok {
		s.handleRejection(r)
		return nil, h, err
	}
	return fail(err)
}

func (s *Service) dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	if s.deps.Dial != nil {
		return s.deps.Dial(ctx, addr)
	}
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}
