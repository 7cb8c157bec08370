package link

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"nekoq/internal/endpoints"
)

// lookupTimeout limits the lookup of a name whose earlier addresses can be used instead.
const lookupTimeout = time.Second

// dialNode connects to node. If that is a name, each call starts at the address that has waited longest for its
// turn. A [net.Dialer] always starts at the first, so an agent would never get past a node that is frozen or cut off.
func (l *Link) dialNode(ctx context.Context, node string) (net.Conn, error) {
	var dialer net.Dialer
	host, port, isName := endpoints.SplitName(node)
	if !isName {
		return dialer.DialContext(ctx, "tcp", node)
	}

	ips, err := l.resolve(ctx, host)
	if err != nil {
		return nil, err
	}

	for i, ip := range ips {
		l.mu.Lock()
		l.resolved[host] = slices.Concat(ips[i+1:], ips[:i+1])
		l.mu.Unlock()

		// A dead machine must leave time for the other addresses.
		if deadline, ok := ctx.Deadline(); ok {
			dialer.Timeout = time.Until(deadline) / time.Duration(len(ips)-i)
		}

		var conn net.Conn
		if conn, err = dialer.DialContext(ctx, "tcp", net.JoinHostPort(ip.String(), port)); err == nil {
			return conn, nil
		}
	}
	return nil, err
}

// resolve returns the addresses of host in the order of their turns. If the resolver fails, it returns the earlier ones.
func (l *Link) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	l.mu.Lock()
	known := l.resolved[host]
	l.mu.Unlock()
	if len(known) == 0 {
		return l.lookUp(ctx, host)
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := l.lookUp(ctx, host)
	if err != nil {
		return known, nil
	}

	// New addresses come first.
	slices.SortStableFunc(ips, func(a, b netip.Addr) int { return slices.Index(known, a) - slices.Index(known, b) })
	return ips, nil
}

// hasOtherNode reports whether the next dial can reach another node than the last. The caller holds l.mu.
func (l *Link) hasOtherNode() bool {
	host, _, _ := endpoints.SplitName(l.node)
	return len(l.addresses) > 1 || len(l.resolved[host]) > 1
}
