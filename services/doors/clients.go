package doors

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/auth"
	"nekoq/services/limits"
)

// disconnectGrace is how long Disconnect lets the listeners tell their clients the reason.
const disconnectGrace = 250 * time.Millisecond

// waitingRequest is a long poll or an event stream over HTTP.
type waitingRequest struct {
	listener, name, addr string // of the principal
	since                time.Time
	cancel               context.CancelCauseFunc
}

// waitingRequests is a set. The zero value is ready for concurrent use.
type waitingRequests struct {
	mu  sync.Mutex
	all map[*waitingRequest]struct{}
}

func (s *waitingRequests) list() []*waitingRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.all))
}

// BeginWait records that an HTTP request of p waits, until end is called. If the user is refused meanwhile, cancel
// is called with the error for the client.
func (d *Door) BeginWait(p *auth.Principal, cancel context.CancelCauseFunc) (end func()) {
	w := &waitingRequest{listener: p.Door, name: p.Name, addr: p.Addr, since: time.Now(), cancel: cancel}

	s := &d.guard.waiting
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[*waitingRequest]struct{}{}
	}
	s.all[w] = struct{}{}

	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.all, w)
	}
}

// HTTPClient is what one user has open on one listener from one host.
type HTTPClient struct {
	Listener, Name, Host string
	Since                time.Time // of the oldest connection
	Connections, Waiting int
}

// HTTPClients returns the users of all HTTP listeners, those that hold the most first.
func (g *Guard) HTTPClients() []*HTTPClient {
	type key struct{ listener, name, host string }
	clients := map[key]*HTTPClient{}
	clientOf := func(listener, name, addr string, since time.Time) *HTTPClient {
		k := key{listener, name, auth.Principal{Addr: addr}.Host()}
		if clients[k] == nil {
			clients[k] = &HTTPClient{Listener: listener, Name: name, Host: k.host, Since: since}
		}
		if since.Before(clients[k].Since) {
			clients[k].Since = since
		}
		return clients[k]
	}

	g.eachClient(func(c *limitedConn, id *identity) {
		if id.isHTTP {
			clientOf(id.listener, id.name, id.addr, c.since).Connections++
		}
	})
	for _, w := range g.waiting.list() {
		clientOf(w.listener, w.name, w.addr, w.since).Waiting++
	}

	return slices.SortedFunc(maps.Values(clients), func(a, b *HTTPClient) int {
		return cmp.Compare(b.Connections+b.Waiting, a.Connections+a.Waiting)
	})
}

// Disconnect ends the waiting requests and closes the connections of the matching clients, on all listeners.
// Other nodes and root's CLI keep theirs.
func (g *Guard) Disconnect(ctx context.Context, match func(name, addr string) bool) {
	for _, w := range g.waiting.list() {
		if match(w.name, w.addr) {
			w.cancel(limits.Banned)
		}
	}

	var conns []*limitedConn
	g.eachClient(func(c *limitedConn, id *identity) {
		if !id.isOperator && match(id.name, id.addr) {
			conns = append(conns, c)
		}
	})
	if len(conns) == 0 {
		return
	}

	sleep.For(ctx, disconnectGrace)
	for _, c := range conns {
		c.evict()
	}
}

// eachClient calls fn for each open connection of a client that has been identified.
func (g *Guard) eachClient(fn func(*limitedConn, *identity)) {
	g.mu.Lock()
	doors := slices.Collect(maps.Values(g.doors))
	g.mu.Unlock()

	for _, d := range doors {
		for open := range d.open.Range {
			c := open.(*limitedConn)
			if id := c.identity.Load(); id != nil && !id.isNode {
				fn(c, id)
			}
		}
	}
}
