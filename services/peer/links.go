package peer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/latency"
	"nekoq/internal/wake"
	"nekoq/services/errs"
	"nekoq/services/peer/internal/handshake"
	"nekoq/services/wire"
)

// link manages the outgoing connection of one kind to one peer. The first caller that needs the
// connection dials it, and concurrent callers wait for that dial.
type link struct {
	id        string
	kind      handshake.Kind
	lastHeard atomic.Int64 // Unix nanoseconds of the last response or new connection; 0 for never
	plain     atomic.Bool  // conn has no TLS
	conn      atomic.Pointer[wire.Conn]

	mu       sync.Mutex
	dialing  chan struct{} // closed when the dial in progress ends
	failures int
	retryAt  time.Time
	lastErr  error
}

// linkSet holds the links of one kind, by node ID.
type linkSet struct {
	kind handshake.Kind
	mu   sync.RWMutex
	m    map[string]*link
}

func (ls *linkSet) get(id string) *link {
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

// retain closes and removes the links for which keep returns false.
func (ls *linkSet) retain(keep func(id string) bool) {
	ls.mu.Lock()
	var dropped []*link
	for id, l := range ls.m {
		if !keep(id) {
			delete(ls.m, id)
			dropped = append(dropped, l)
		}
	}
	ls.mu.Unlock()
	for _, l := range dropped {
		if c := l.conn.Swap(nil); c != nil {
			c.Close()
		}
	}
}

// Call sends a unary request to another node. Errors are those of wire.Conn.Call: Unavailable means that
// the request was certainly not sent. That includes an unreachable node and a rejected handshake, which
// the message explains.
func (s *Service) Call(ctx context.Context, nodeID string, m wire.Method, req []byte) ([]byte, error) {
	return s.links.call(ctx, nodeID, m, req)
}

// linkPool holds the connections on which this node calls others: for each node, one for calls and one for
// bulk streams. It dials them on demand, and backs off after a failure.
type linkPool struct {
	env
	tasks *taskGroup
	dial  dialFunc

	listening atomic.Bool // this node's own port is open
	calls     linkSet
	bulk      linkSet
}

// dialFunc connects to a node and runs the handshake.
type dialFunc func(ctx context.Context, id string, kind handshake.Kind) (net.Conn, handshake.Hello, error)

func newLinkPool(e env, tasks *taskGroup, dial dialFunc) *linkPool {
	return &linkPool{
		env:   e,
		tasks: tasks,
		dial:  dial,
		calls: linkSet{kind: handshake.Calls},
		bulk:  linkSet{kind: handshake.Bulk},
	}
}

// call implements Service.Call.
func (p *linkPool) call(ctx context.Context, nodeID string, m wire.Method, req []byte) ([]byte, error) {
	l := p.calls.get(nodeID)
	start := p.clock.Now()
	var out []byte
	err := p.withConn(ctx, l, func(c *wire.Conn) (err error) {
		out, err = c.Call(ctx, m, req)
		return err
	})

	now := p.clock.Now()
	if err == nil {
		l.lastHeard.Store(now.UnixNano())
	}
	p.metrics.observeCall(err, now.Sub(start), latency.WaitOf(ctx).HasBegun())
	return out, err
}

// Stream opens a stream from another node. ctx applies only to opening it; the stream lasts until Close.
// Errors of the remote handler are returned by Recv.
func (s *Service) Stream(ctx context.Context, nodeID string, m wire.Method, req []byte) (*wire.Stream, error) {
	return s.links.stream(ctx, s.links.calls.get(nodeID), m, req)
}

// StreamBulk is Stream for large transfers. It uses a separate connection, so that it does not delay calls.
func (s *Service) StreamBulk(ctx context.Context, nodeID string, m wire.Method, req []byte) (*wire.Stream, error) {
	return s.links.stream(ctx, s.links.bulk.get(nodeID), m, req)
}

func (p *linkPool) stream(ctx context.Context, l *link, m wire.Method, req []byte) (out *wire.Stream, err error) {
	err = p.withConn(ctx, l, func(c *wire.Conn) (err error) {
		out, err = c.Stream(context.WithoutCancel(ctx), m, req)
		return err
	})
	return out, err
}

// withConn calls send with the link's connection. It retries once, and only if the connection ended
// before the request was sent.
func (p *linkPool) withConn(ctx context.Context, l *link, send func(c *wire.Conn) error) error {
	for retried := false; ; retried = true {
		c, err := p.connect(ctx, l)
		if err != nil {
			return err
		}
		err = send(c)
		if err == nil || retried || !wake.IsClosed(c.Done()) || !errs.Has(err, errs.Unavailable) {
			return err
		}
		l.conn.CompareAndSwap(c, nil)
	}
}

// connect returns the link's connection, dialling if necessary. During the backoff after a failed dial,
// it returns that dial's error at once.
func (p *linkPool) connect(ctx context.Context, l *link) (*wire.Conn, error) {
	if !p.listening.Load() { // the hello needs this node's own address
		return nil, errs.New(errs.Unavailable, "this node is starting")
	}

	for {
		current := l.conn.Load()
		if current != nil && !wake.IsClosed(current.Done()) && !current.Draining() {
			return current, nil
		}

		l.mu.Lock()
		if l.conn.Load() != current { // a dial has just ended; another would close its connection
			l.mu.Unlock()
			continue
		}
		if l.dialing == nil {
			if wait := l.retryAt.Sub(p.clock.Now()); wait > 0 {
				err := l.lastErr
				l.mu.Unlock()
				return nil, err
			}
			done := make(chan struct{})
			l.dialing = done
			if !p.tasks.spawn(func() { p.dialLink(l, done) }) {
				l.dialing = nil
				l.mu.Unlock()
				return nil, errs.New(errs.ShuttingDown, "this node is stopping")
			}
		}

		wait := l.dialing
		l.mu.Unlock()
		if !wake.Wait(ctx, wait) {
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

// dialLink dials the link's connection, records the result and the backoff, and closes done.
func (p *linkPool) dialLink(l *link, done chan struct{}) {
	ctx, cancel := context.WithTimeout(p.tasks.ctx, p.cfg.DialTimeout+p.cfg.HandshakeTimeout)
	defer cancel()
	conn, plain, err := p.dialWireConn(ctx, l.id, l.kind)
	if r, ok := errors.AsType[*handshake.RejectedError](err); ok {
		err = errs.New(errs.Unavailable, "%s", r.Error()).Wrap(r)
	}

	// Publish the connection before clearing l.dialing, so that no caller starts another dial.
	if err == nil {
		l.lastHeard.Store(p.clock.Now().UnixNano())
		l.plain.Store(plain)
		if old := l.conn.Swap(conn); old != nil {
			old.Close()
		}
		p.watchConn(l, conn)
	} else {
		p.metrics.countDialFailure(l.id)
	}

	l.mu.Lock()
	l.dialing = nil
	l.lastErr = err
	if err != nil {
		delay := backoff.Delay(p.cfg.RedialMin, p.cfg.RedialMax, l.failures)
		l.failures++
		// Jitter, so that two nodes do not keep missing each other.
		l.retryAt = p.clock.Now().Add(backoff.Jitter(delay))
	} else {
		l.failures, l.retryAt = 0, time.Time{}
	}
	l.mu.Unlock()
	close(done)
}

// watchConn detaches c from the link and closes it when the connection ends or the service stops.
func (p *linkPool) watchConn(l *link, c *wire.Conn) {
	if !p.tasks.spawn(func() {
		wake.Wait(p.tasks.ctx, c.Done())
		l.conn.CompareAndSwap(c, nil)
		c.Close()
	}) {
		c.Close()
	}
}

// bulkWindow is the flow-control window of a bulk stream, in bytes.
const bulkWindow = 4 << 20

// dialWireConn opens a connection for calls and streams. plain is true if it has no TLS.
func (p *linkPool) dialWireConn(ctx context.Context, id string, kind handshake.Kind) (conn *wire.Conn, plain bool, err error) {
	c, h, err := p.dial(ctx, id, kind)
	if err != nil {
		return nil, false, err
	}
	limits := p.cfg.wireLimits()
	if kind == handshake.Bulk {
		limits.WindowBytes = bulkWindow
	}
	conn, err = wire.NewConn(ctx, c, wire.Options{Agent: "nekoq-node " + p.nodeID, Limits: limits})
	if err != nil {
		return nil, false, errs.New(errs.Unavailable, "node %s cannot be reached", id).Wrap(err)
	}
	return conn, h.Key.IsZero(), nil
}

// markReachable records that a peer has connected to this node, and resets the backoff for dialling it.
func (p *linkPool) markReachable(id string) {
	l := p.calls.get(id)
	l.lastHeard.Store(p.clock.Now().UnixNano())
	l.mu.Lock()
	l.failures, l.retryAt = 0, time.Time{}
	l.mu.Unlock()
}

// retain closes and removes the links to the nodes for which keep returns false.
func (p *linkPool) retain(keep func(id string) bool) {
	p.calls.retain(keep)
	p.bulk.retain(keep)
}

// countPlain returns the number of connections without TLS.
func (p *linkPool) countPlain() int {
	return len(p.calls.plain()) + len(p.bulk.plain())
}

// closePlain detaches the connections without TLS, and closes them once their calls have ended.
func (p *linkPool) closePlain() {
	for _, ls := range []*linkSet{&p.calls, &p.bulk} {
		for _, l := range ls.plain() {
			old := l.conn.Swap(nil)
			if old == nil {
				continue
			}
			if !p.tasks.spawn(func() { p.drainAndClose(old) }) {
				old.Close()
			}
		}
	}
}

// DialRaft opens a Raft stream to a node. addr is a node ID, as in the Raft configuration, or a network address.
func (s *Service) DialRaft(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.DialTimeout+s.cfg.HandshakeTimeout)
	defer cancel()
	var c net.Conn
	var h handshake.Hello
	var err error
	if len(s.roster.addresses(addr)) > 0 || checkAddress("address", addr, false /* listen */) != nil {
		c, h, err = s.dialNode(ctx, addr, handshake.Raft)
	} else {
		c, h, err = s.dialAddress(ctx, addr, "", handshake.Raft)
	}
	if err != nil {
		return nil, err
	}
	if !s.conns.add(c, connInfo{Hello: h, kind: handshake.Raft}) {
		c.Close()
		return nil, errs.New(errs.ShuttingDown, "this node is stopping")
	}
	return &raftConn{Conn: c, set: &s.conns}, nil
}

// addresses returns the known addresses of a node in order of preference: from its latest hello, from the
// member table, and from cluster.peers.
func (r *roster) addresses(id string) []string {
	var out []string
	add := func(a string) {
		if a != "" && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	if h, ok := r.learnedAddrs.Load(id); ok {
		add(h.(string))
	}
	if m, ok := r.current().Members[id]; ok {
		add(m.Address)
	}
	add(r.staticPeers[id])
	return out
}

// dialNode tries the node's addresses in turn.
func (s *Service) dialNode(ctx context.Context, id string, kind handshake.Kind) (net.Conn, handshake.Hello, error) {
	addrs := s.roster.addresses(id)
	if len(addrs) == 0 {
		return nil, handshake.Hello{}, errs.New(errs.Unavailable, "node %s cannot be reached: its address is unknown", id)
	}
	var firstErr error
	for _, a := range addrs {
		c, h, err := s.dialAddress(ctx, a, id, kind)
		if err == nil {
			return c, h, nil
		}
		firstErr = cmp.Or(firstErr, err)
		if r, ok := errors.AsType[*handshake.RejectedError](err); ok && r.Verdict.Reason != handshake.WrongNode {
			return nil, h, err // the right node was reached, so other addresses will not help
		}
	}
	return nil, handshake.Hello{}, firstErr
}

// dialAddress connects to addr, sets up TLS if the cluster uses it, and runs the handshake. id is the
// expected node, or "" for any.
func (s *Service) dialAddress(ctx context.Context, addr, id string, kind handshake.Kind) (net.Conn, handshake.Hello, error) {
	fail := func(err error) (net.Conn, handshake.Hello, error) {
		s.stopIfRotationMissed(id, err)
		detail := ""
		if e, ok := errors.AsType[*errs.Error](err); ok {
			detail = ": " + e.Message
		}
		return nil, handshake.Hello{}, errs.New(errs.Unavailable, "node %s cannot be reached at %s%s", cmp.Or(id, addr), addr, detail).Wrap(err)
	}

	dctx, cancel := context.WithTimeout(ctx, s.cfg.DialTimeout)
	defer cancel()
	c, err := s.dialTCP(dctx, addr)
	if err != nil {
		return fail(err)
	}

	secured, certPeer, err := s.trust.Client(dctx, c, id)
	if err != nil {
		c.Close()
		return fail(err)
	}
	c = secured

	h, err := handshake.Dial(ctx, c, kind, s.hello(id), s.handshakeCheck(certPeer), s.cfg.HandshakeTimeout)
	h = withCertIdentity(h, certPeer)
	if err != nil && certPeer != nil {
		err = s.trust.Explain(err)
	}
	if errors.Is(err, io.EOF) && certPeer == nil && kind == handshake.Guest {
		err = errs.New(errs.Unavailable,
			"it closed the connection without a response, as a secure cluster does for nodes without a certificate; join with `nekoq cluster join TOKEN`").Wrap(err)
	}
	if err == nil && id != "" && h.NodeID != id {
		err = errs.New(errs.IdentityRefused, "the node at %s is %s, not %s", addr, h.NodeID, id)
	}
	if err == nil {
		err = s.recordPeer(kind, h)
	}
	if err == nil {
		return c, h, nil
	}

	c.Close()
	if r, ok := errors.AsType[*handshake.RejectedError](err); ok {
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
