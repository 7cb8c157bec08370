package peer

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/latency"
	"nekoq/internal/sleep"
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

// plain returns the links whose connection has no TLS.
func (ls *linkSet) plain() (out []*link) {
	ls.mu.RLock()
	defer ls.mu.RUnlock()
	for _, l := range ls.m {
		if l.conn.Load() != nil && l.plain.Load() {
			out = append(out, l)
		}
	}
	return out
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
		l.failures = 0
		l.retryAt = time.Time{}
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
	l.failures = 0
	l.retryAt = time.Time{}
	l.mu.Unlock()
}

// lastSeen returns when a node last responded or connected, and false if it never has.
func (p *linkPool) lastSeen(id string) (time.Time, bool) {
	if id == p.nodeID {
		return p.clock.Now(), true
	}
	ns := p.calls.get(id).lastHeard.Load()
	return time.Unix(0, ns), ns != 0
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

// drainAndClose closes c once its pending calls have ended, or after call_timeout.
func (p *linkPool) drainAndClose(c *wire.Conn) {
	deadline := p.clock.Now().Add(p.cfg.CallTimeout)
	for c.Pending() > 0 && p.clock.Now().Before(deadline) {
		if !sleep.On(p.tasks.ctx, p.clock, p.cfg.RedialMin) {
			break
		}
	}
	c.Close()
}
