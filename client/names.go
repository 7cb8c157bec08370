package client

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"nekoq/internal/endpoints"
	"nekoq/services/errs"
)

// A name in Config.Endpoints may stand for several nodes, as a headless service in Kubernetes does. The pool gets
// one endpoint for each address of the name, so it fails over between them as it does between listed nodes.

const (
	// lookupWait is how long a dial waits for a lookup if it could also use the result of an earlier one.
	lookupWait = 100 * time.Millisecond
	// refreshInterval limits the lookups that failed requests cause.
	refreshInterval = time.Second
	// dialStagger is the head start of each address over the next, as in [net.Dialer].
	dialStagger = 300 * time.Millisecond
)

// dnsName keeps the endpoints of one name in step with its records.
type dnsName struct {
	pool       *pool
	host, port string

	mu        sync.Mutex
	endpoints []*endpoint   // until a lookup has succeeded, a single one without an IP address
	began     time.Time     // of the last lookup
	lookup    chan struct{} // closed when the running lookup ends; nil if none runs
	err       error         // of the last lookup
}

// followRecords makes ep the first endpoint of its name, unless its host is an IP address.
func (ep *endpoint) followRecords() {
	if host, port, ok := endpoints.SplitName(ep.addr); ok {
		ep.name = &dnsName{pool: ep.p, host: host, port: port, endpoints: []*endpoint{ep}}
	}
}

// siblings returns the endpoints of ep's name, including ep.
func (ep *endpoint) siblings() []*endpoint {
	if ep.name == nil {
		return []*endpoint{ep}
	}
	ep.name.mu.Lock()
	defer ep.name.mu.Unlock()
	return ep.name.endpoints
}

// label names ep in errors. It includes the IP address if the name has several.
func (ep *endpoint) label() string {
	if ip := ep.ip.Load(); ip != nil && len(ep.siblings()) > 1 {
		return ep.addr + " (" + ip.String() + ")"
	}
	return ep.addr
}

// dialAddress returns the address to connect to. It looks a name up again, but a slow or failing resolver
// holds up only an endpoint that has no IP address yet.
func (ep *endpoint) dialAddress(ctx context.Context) (string, error) {
	n := ep.name
	if n == nil {
		return ep.addr, nil
	}

	n.mu.Lock()
	done := n.startLookup()
	var impatient <-chan time.Time
	if ep.ip.Load() != nil {
		impatient = time.After(time.Until(n.began.Add(lookupWait)))
	}
	n.mu.Unlock()

	select {
	case <-done:
	case <-impatient:
	case <-ctx.Done():
		return "", ctx.Err()
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	ip := ep.ip.Load()
	if ip == nil {
		return "", n.err
	}
	return net.JoinHostPort(ip.String(), n.port), nil
}

// refresh looks the name up in the background. Without it, a client whose connection to a useless node stays
// open would never learn of new records. n may be nil.
func (n *dnsName) refresh() {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Since(n.began) >= refreshInterval {
		n.startLookup()
	}
}

// startLookup starts a lookup unless one is running, and returns a channel that is closed at its end. The
// caller holds n.mu.
func (n *dnsName) startLookup() <-chan struct{} {
	if n.lookup != nil {
		return n.lookup
	}

	c := n.pool.c
	n.began, n.lookup = time.Now(), make(chan struct{})
	c.spawn(func() {
		ips, err := n.pool.lookUp(c.ctx, n.host)

		n.mu.Lock()
		defer n.mu.Unlock()
		if err == nil {
			n.assign(ips)
		}
		close(n.lookup)
		n.lookup, n.err = nil, err
	})
	return n.lookup
}

// assign gives each address an endpoint, and marks the other endpoints as obsolete. The caller holds n.mu.
func (n *dnsName) assign(ips []netip.Addr) {
	fresh := slices.Clone(ips[:min(len(ips), maxDiscovered)])
	var unused []*endpoint
	for _, ep := range n.endpoints {
		ip := ep.ip.Load()
		if ip != nil && slices.Contains(ips, *ip) {
			fresh = slices.DeleteFunc(fresh, func(other netip.Addr) bool { return other == *ip })
			ep.isObsolete.Store(false)
		} else if ep.openConn() != nil {
			ep.isObsolete.Store(true)
		} else {
			unused = append(unused, ep)
		}
	}

	// The pool never removes an endpoint, so it would grow with each replaced pod unless they were reused.
	for _, ip := range fresh {
		if len(unused) == 0 {
			ep := newEndpoint(n.pool, n.endpoints[0].addr)
			ep.name = n
			ep.ip.Store(&ip)
			n.endpoints = append(n.endpoints, ep)
			n.pool.add(ep)
			continue
		}

		unused[0].moveTo(ip)
		unused = unused[1:]
	}

	for _, ep := range unused {
		ep.isObsolete.Store(true)
	}
}

// moveTo gives ep another IP address, and forgets the failures of the previous one.
func (ep *endpoint) moveTo(ip netip.Addr) {
	ep.ip.Store(&ip)
	ep.notBefore.Store(0)
	ep.dialFailures.Store(0)
	ep.lastErr.Store(nil)
	ep.isObsolete.Store(false)
}

// connectToName connects to ep, or to a better address of its name, and returns the endpoint that it chose. It does
// nothing if ep has a connection or no name.
func (ep *endpoint) connectToName(ctx context.Context, f *failures, deadline time.Time) (*endpoint, error) {
	if ep.name == nil || ep.slots[0].conn.Load() != nil {
		return ep, nil
	}

	chosen, err := ep.dialStaggered(ctx, f, deadline)
	if err != nil {
		return chosen, err
	}

	// A node that is cut off would keep a write waiting for a leader until its time is almost up.
	if conn := chosen.openConn(); isBehind(conn) {
		candidates := slices.DeleteFunc(ep.p.candidates(f), func(other *endpoint) bool { return other.name != ep.name })
		if current := findCurrent(ctx, conn, candidates, ep.p.search.waitUntil(deadline)); current != nil {
			chosen = current
		}
	}

	if chosen != ep {
		ep.p.prefer(chosen)
	}
	return chosen, nil
}

// dialStaggered dials ep. While that takes long, it also dials the other untried addresses of its name, one after
// another. It returns the endpoint whose dial ends first, with its error.
//
// If it waited for each dial in turn, two dead addresses would use up a short timeout, and a network that drops
// IPv6 would delay every start.
func (ep *endpoint) dialStaggered(ctx context.Context, f *failures, deadline time.Time) (*endpoint, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the waits, but not the dials

	ended := make(chan failure)
	var started []*endpoint
	start := func(next *endpoint) {
		started = append(started, next)
		go func() {
			_, err := next.slots[0].awaitConn(ctx, deadline)
			select {
			case ended <- failure{ep: next, err: err}:
			case <-ctx.Done():
			}
		}()
	}

	start(ep)
	stagger := time.NewTimer(dialStagger)
	defer stagger.Stop()
	if ep.lastErr.Load() != nil {
		stagger.Reset(0) // it will probably fail again
	}

	for {
		select {
		case first := <-ended:
			return first.ep, first.err
		case <-ctx.Done():
			return ep, errs.From(ctx.Err())
		case <-stagger.C:
			stagger.Reset(dialStagger)
		}

		for _, next := range ep.siblings() {
			if next.ready() && !f.tried(next) && !slices.Contains(started, next) {
				start(next)
				break
			}
		}
	}
}
