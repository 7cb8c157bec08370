package doors

import (
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"

	"nekoq/internal/share"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
)

// ConnLimit is a listener's limit of authenticated connections, shared by user. At the limit, small users may go
// beyond it by the rule of package share. Where that rule does not help, a connection takes the place of the
// longest idle one of a user who has more, or is rejected. It is safe for concurrent use.
type ConnLimit struct {
	setting string
	limit   int64

	mu     sync.Mutex
	ledger ledger
}

// NewConnLimit returns the limit that a setting gives. Guard.ConnLimits lists it.
func (d *Door) NewConnLimit(setting string, limit int) *ConnLimit {
	l := &ConnLimit{setting: setting, limit: int64(limit)}

	g := d.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.connLimits == nil {
		g.connLimits = map[string]*ConnLimit{}
	}
	g.connLimits[setting] = l
	return l
}

// ConnLimits returns the connection limits of the listeners.
func (g *Guard) ConnLimits() []*ConnLimit {
	g.mu.Lock()
	defer g.mu.Unlock()

	var all []*ConnLimit
	for _, setting := range slices.Sorted(maps.Keys(g.connLimits)) {
		all = append(all, g.connLimits[setting])
	}
	return all
}

// Setting returns the key of the limit's setting.
func (l *ConnLimit) Setting() string { return l.setting }

// Usage returns the number of connections, and who has the most.
func (l *ConnLimit) Usage() share.Usage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return usageOf(l.limit, l.ledger.total, &l.ledger)
}

// Admit counts an authenticated connection, and identifies it as Identify does. The caller must call release when
// the connection has ended, and may do so more than once.
func (l *ConnLimit) Admit(conn net.Conn, p *auth.Principal) (release func(), err error) {
	id := identityOf(p)

	l.mu.Lock()
	var payer *holder
	if !l.allows(&id) {
		if payer = l.ledger.largerThan(id.holder, 1); payer == nil {
			defer l.mu.Unlock()
			return nil, l.reached()
		}
	}
	release = l.addAndUnlock(conn, &id, payer)

	if err := identifyConn(conn, &id); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// AdmitOperator is Admit for root's CLI, which is never rejected. Guard.Disconnect leaves it alone.
func (l *ConnLimit) AdmitOperator(conn net.Conn, p *auth.Principal) (release func()) {
	id := identityOf(p)
	id.isOperator = true
	_ = identifyConn(conn, &id) // an operator always gets a place

	l.mu.Lock()
	var payer *holder
	if !l.allows(&id) {
		payer = l.ledger.largest()
	}
	return l.addAndUnlock(conn, &id, payer)
}

// AdmitReplacement is Admit for a connection that takes over from another one. It adds nothing, so it is never rejected.
func (l *ConnLimit) AdmitReplacement(conn net.Conn, p *auth.Principal) (release func()) {
	id := identityOf(p)
	id.isReplacement = true
	_ = identifyConn(conn, &id) // a replacement needs no place

	l.mu.Lock()
	return l.addAndUnlock(conn, &id, nil /* payer */)
}

func (l *ConnLimit) allows(id *identity) bool {
	return share.Allows(l.limit, l.ledger.total, l.ledger.held(id.holder), 1)
}

// addAndUnlock counts a connection, and closes one of payer unless that is nil. The caller holds l.mu.
func (l *ConnLimit) addAndUnlock(conn net.Conn, id *identity, payer *holder) (release func()) {
	var victim *entry
	if payer != nil {
		victim = payer.longestIdle()
		l.ledger.remove(victim)
	}

	e := &entry{conn: inProcessConn{conn, link.Nano()}, amount: 1}
	if accepted := acceptedConn(conn); accepted != nil {
		e.conn = accepted
	}
	l.ledger.add(e, id.holder)
	l.mu.Unlock()

	if victim != nil {
		victim.conn.evict()
	}

	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.ledger.remove(e)
	}
}

func (l *ConnLimit) reached() error {
	const help = "close connections, raise the limit, or use another node"
	return errs.New(errs.TooManyRequests, "the server has reached its limit of %d connections (%s): %s; %s",
		l.limit, l.setting, usageOf(l.limit, l.ledger.total, &l.ledger), help).
		With(errs.Detail{Field: l.setting, Limit: strconv.FormatInt(l.limit, 10), Help: help})
}

// inProcessConn is a connection that no Door accepted. Its reads are not seen, so the oldest counts as the longest idle.
type inProcessConn struct {
	conn  net.Conn
	since int64
}

func (c inProcessConn) lastRead() int64 { return c.since }
func (c inProcessConn) evict()          { _ = c.conn.Close() }
