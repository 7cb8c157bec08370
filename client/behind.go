package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backoff"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// A server tells its clients when its node is behind, or has no leader. Reads and watches then use a node that
// is current. If there is none they stay, because stale reads and discovery work without a quorum.

const (
	// Reads wait for connections to the other endpoints for searchWait, and only once in searchInterval.
	// Unreachable endpoints would otherwise delay every read of an outage.
	searchWait     = time.Second
	searchInterval = 30 * time.Second

	// Watches wait before each attempt to move, so most elections move none.
	moveDelayMin = time.Second
	moveDelayMax = 4 * time.Second
)

// firstServiceMethod follows the system methods, which concern the node that receives them.
const firstServiceMethod wire.Method = 0x0100

var errBehind = errs.New(errs.NotReady, "the server has no leader or lags far behind it, and no other endpoint is current")

// isBehind reports whether conn is open, and leads to a node that is behind.
func isBehind(conn *wire.Conn) bool { return conn != nil && conn.Behind() && conn.Err() == nil }

// mayShareCluster is false for connections to different sites. A cluster that was still forming has named no ID.
func mayShareCluster(a, b *wire.Conn) bool {
	first, second := a.ServerInfo().ClusterID, b.ServerInfo().ClusterID
	return first == second || first == "" || second == ""
}

// nodeSearch finds a node that is current, for the reads and watches of one that is behind.
type nodeSearch struct {
	pool     *pool
	reported atomic.Bool // Config.OnBehind was called, and no current node has been used since

	mu      sync.Mutex
	began   time.Time // of the last search for which reads waited
	watches map[*stream]struct{}
	moving  bool // moveWatches is running
}

// avoidBehind connects to ep. If its node is behind, it returns an untried endpoint that is current, if there is one.
func (s *nodeSearch) avoidBehind(ctx context.Context, ep *endpoint, f *failures, deadline time.Time) (*endpoint, error) {
	conn := ep.slots[0].conn.Load()
	if conn == nil {
		var err error
		if conn, err = ep.slots[0].awaitConn(ctx, deadline); err != nil {
			return ep, err
		}
	}
	if !isBehind(conn) {
		return ep, nil
	}

	if other := findCurrent(ctx, conn, s.pool.candidates(f), s.waitUntil(deadline)); other != nil {
		return other, nil
	}
	return ep, nil
}

// noteUse records that ep serves a read or a watch, and reports the first in a row for which it is behind.
func (s *nodeSearch) noteUse(ep *endpoint) {
	switch behind := isBehind(ep.openConn()); {
	case behind && !s.reported.Swap(true):
		s.pool.c.cfg.OnBehind(ep.addr)
	case !behind && s.reported.Load():
		s.reported.Store(false)
	}
}

// waitUntil returns the time until which a request with the given deadline may wait for connections.
func (s *nodeSearch) waitUntil(deadline time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Sub(s.began) > searchInterval {
		s.began = now
	}
	return now.Add(min(s.began.Add(searchWait).Sub(now), deadline.Sub(now)/2))
}

// findCurrent returns a candidate that is current and in the same cluster as behind, or nil. It dials those
// without a connection, and waits for them until the given time.
func findCurrent(ctx context.Context, behind *wire.Conn, candidates []*endpoint, until time.Time) *endpoint {
	isCurrent := func(ep *endpoint) bool {
		conn := ep.openConn()
		return conn != nil && !conn.Behind() && mayShareCluster(conn, behind)
	}
	if i := slices.IndexFunc(candidates, isCurrent); i >= 0 {
		return candidates[i]
	}

	for _, ep := range candidates {
		ep.name.refresh()
		ep.startDial()
	}
	for _, ep := range candidates {
		if time.Now().Before(until) && ep.ready() {
			_, _ = ep.slots[0].awaitConn(ctx, until) // the endpoint records a failure
		}
		if isCurrent(ep) {
			return ep
		}
	}
	return nil
}

// candidates returns the endpoints that a request may still try, in the order of preference.
func (p *pool) candidates(f *failures) []*endpoint {
	endpoints, start := *p.endpoints.Load(), int(p.current.Load())
	var preferred, fallbacks []*endpoint
	for i := range endpoints {
		switch ep := endpoints[(start+i)%len(endpoints)]; {
		case !ep.ready() || f.tried(ep):
		case ep.isFallback:
			fallbacks = append(fallbacks, ep)
		default:
			preferred = append(preferred, ep)
		}
	}
	return append(preferred, fallbacks...)
}

// startDial connects to ep in the background, unless it has a usable connection.
func (ep *endpoint) startDial() {
	s := ep.slots[0]
	if conn := s.conn.Load(); conn != nil {
		_ = s.dropIfUnusable(conn, nil)
	}
	_, _ = s.awaitConn(ep.p.c.ctx, time.Now())
}

// addWatch makes w move when its node falls behind, until it ends.
func (s *nodeSearch) addWatch(w *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watches[w] = struct{}{}

	context.AfterFunc(w.ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.watches, w)
	})
}

// noteBehind starts moveWatches, unless it is running. It does not block.
func (s *nodeSearch) noteBehind() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.moving && len(s.watches) > 0 {
		s.moving = s.pool.c.spawn(s.moveWatches)
	}
}

// moveWatches runs until no watch is left on a node that is behind.
func (s *nodeSearch) moveWatches() {
	c := s.pool.c
	delay := backoff.Backoff{Min: moveDelayMin, Max: moveDelayMax}
	for c.sleep(c.ctx, backoff.Jitter(delay.Next())) == nil {
		stranded := s.strandedWatches()
		if len(stranded) == 0 {
			s.reported.Store(false)
			return
		}

		for conn, watches := range stranded {
			if findCurrent(c.ctx, conn, s.pool.candidates(&failures{}), time.Now().Add(searchWait)) == nil {
				s.noteUse(watches[0].endpoint.Load())
				continue
			}
			for _, w := range watches {
				w.leave(conn)
			}
		}
	}
}

// strandedWatches returns the watches on nodes that are behind, by connection. If there are none, moveWatches must end.
func (s *nodeSearch) strandedWatches() map[*wire.Conn][]*stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	stranded := map[*wire.Conn][]*stream{}
	for w := range s.watches {
		if conn := w.conn.Load(); isBehind(conn) {
			stranded[conn] = append(stranded[conn], w)
		}
	}

	s.moving = len(stranded) > 0
	return stranded
}

// leave makes the reader reopen the stream, if it is still open on conn.
func (s *stream) leave(conn *wire.Conn) {
	s.mu.Lock()
	cur := s.cur
	isOnConn := cur != nil && s.conn.Load() == conn
	if isOnConn {
		s.leaving = true
	}
	s.mu.Unlock()

	if isOnConn {
		cur.Close()
	}
}

// behindErr returns errBehind while the stream is on a node that is behind. s may be nil.
func (s *stream) behindErr() error {
	if s != nil && isBehind(s.conn.Load()) {
		return errBehind
	}
	return nil
}
