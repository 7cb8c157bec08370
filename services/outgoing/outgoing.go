// Package outgoing protects requests to user-supplied addresses, such as webhooks, HTTP jobs, alerts and
// health checks. It prevents server-side request forgery, and redacts their secrets.
//
// A Guard restricts the networks that these requests may reach. It checks the resolved IP address of each
// new connection, which also covers redirects and DNS rebinding. test/archtest checks that code which
// sends such requests imports this package.
//
// A Guard is safe for concurrent use. A nil Guard, as in tests of a single service, blocks only
// link-local and cloud metadata addresses.
package outgoing

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"nekoq/internal/ipnet"
	"nekoq/services/errs"
)

// Config is the [outgoing] section.
type Config struct {
	Deny  []string `koanf:"deny" live:"true" doc:"Networks that webhooks, HTTP jobs, alerts and health checks may not reach, such as 10.0.0.0/8. Link-local and cloud metadata addresses are always blocked."`
	Allow []string `koanf:"allow" live:"true" doc:"Networks that outgoing requests may reach even though outgoing.deny covers them. With deny = [\"0.0.0.0/0\", \"::/0\"], only these are reachable."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config { return Config{Deny: []string{}, Allow: []string{}} }

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	for field, texts := range map[string][]string{"deny": c.Deny, "allow": c.Allow} {
		for _, text := range texts {
			_, err := ipnet.Parse(text)
			problems.Want(err == nil, field, text, "networks such as 10.0.0.0/8 or fd00::/8, or single addresses")
		}
	}
	return problems
}

// alwaysBlocked lists the networks that no setting can allow, because services there trust every process
// on the machine. They are the link-local ranges, and the other metadata addresses at which clouds issue
// credentials: AWS and Google over IPv6, Alibaba, Oracle and Azure.
var alwaysBlocked = parseNetworks(
	"169.254.0.0/16", "fe80::/10", "fd00:ec2::/32", "fd20:ce::254", "100.100.100.200", "192.0.0.192", "168.63.129.16",
)

func parseNetworks(texts ...string) (out []netip.Prefix) {
	for _, text := range texts {
		if p, err := ipnet.Parse(text); err == nil { // Validate has already rejected invalid entries
			out = append(out, p)
		}
	}
	return out
}

type rules struct{ deny, allow []netip.Prefix }

// Guard restricts the networks that outgoing connections may reach.
type Guard struct {
	// Connect replaces TCP, for tests. It gets only IP addresses that the rules allow. Set it before
	// the first Dial.
	Connect func(ctx context.Context, address string) (net.Conn, error)

	rules    atomic.Pointer[rules]
	resolver *net.Resolver // nil uses the system resolver
}

// New returns a guard with the rules of cfg.
func New(cfg Config) *Guard {
	g := &Guard{}
	g.SetConfig(cfg)
	return g
}

// SetConfig replaces the rules. Open connections are not affected.
func (g *Guard) SetConfig(cfg Config) {
	g.rules.Store(&rules{deny: parseNetworks(cfg.Deny...), allow: parseNetworks(cfg.Allow...)})
}

// Dial opens a connection. For a blocked address, it fails with errs.Forbidden before it sends any packet there.
func (g *Guard) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if g != nil && g.Connect != nil {
		if err := g.checkDial(network, address, nil); err != nil {
			return nil, err
		}
		return g.Connect(ctx, address)
	}

	d := net.Dialer{Timeout: 30 * time.Second, KeepAlive: 30 * time.Second, Control: g.checkDial}
	if g != nil {
		d.Resolver = g.resolver
	}
	return d.DialContext(ctx, network, address)
}

// Transport makes t dial through the guard, and returns t. It disables proxies, because the guard would
// see only the proxy's address.
func (g *Guard) Transport(t *http.Transport) *http.Transport {
	t.Proxy, t.DialContext = nil, g.Dial
	return t
}

// checkDial is the net.Dialer.Control hook, which runs after name resolution and before connecting.
func (g *Guard) checkDial(_, address string, _ syscall.RawConn) error {
	target, err := netip.ParseAddrPort(address)
	if err != nil {
		return errs.New(errs.Forbidden, "%s is not an IP address and port", address)
	}
	return g.Check(target.Addr())
}

// Check returns an errs.Forbidden error if the address is blocked.
func (g *Guard) Check(a netip.Addr) error {
	var r rules
	if g != nil {
		r = *g.rules.Load()
	}
	for _, a := range equivalentAddrs(a) {
		containsAddr := func(p netip.Prefix) bool { return p.Contains(a) }
		if slices.ContainsFunc(alwaysBlocked, containsAddr) {
			return errs.New(errs.Forbidden, "%s is a link-local or cloud metadata address, which user-supplied targets may never reach", a)
		}
		if i := slices.IndexFunc(r.deny, containsAddr); i >= 0 && !slices.ContainsFunc(r.allow, containsAddr) {
			return errs.New(errs.Forbidden, "%s is in %s, which outgoing.deny blocks; add it to outgoing.allow to permit it", a, r.deny[i])
		}
	}
	return nil
}

var (
	nat64          = netip.MustParsePrefix("64:ff9b::/96")
	sixToFour      = netip.MustParsePrefix("2002::/16")
	ipv4Compatible = netip.MustParsePrefix("::/96")
)

// CheckURL rejects a URL whose host is a blocked IP address, so that callers can fail before they store
// it. Host names are checked only when a connection is opened.
func (g *Guard) CheckURL(u *url.URL) error {
	a, err := netip.ParseAddr(u.Hostname())
	if err != nil {
		return nil
	}
	return g.Check(a)
}

// equivalentAddrs returns the addresses that a connection to a may reach, all of which must be allowed: a
// without its zone, and any IPv4 address embedded in it. The unspecified address (0.0.0.0 or ::) reaches
// the loopback addresses.
func equivalentAddrs(a netip.Addr) []netip.Addr {
	a = a.Unmap().WithZone("")
	if a.IsUnspecified() {
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}
	}

	b := a.As16()
	switch {
	case a.Is4() || a.IsLoopback():
	case nat64.Contains(a), ipv4Compatible.Contains(a):
		return []netip.Addr{a, netip.AddrFrom4([4]byte(b[12:]))}
	case sixToFour.Contains(a):
		return []netip.Addr{a, netip.AddrFrom4([4]byte(b[2:6]))}
	}
	return []netip.Addr{a}
}
