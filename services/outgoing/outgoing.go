// Package outgoing sends requests to addresses that users gave: webhooks, HTTP jobs, alarms and
// checks of instances.
//
// It owns the rules which networks such requests may reach. They are judged when a connection is
// opened, by the address that it goes to. So a redirect is judged too, and a name that leads
// somewhere else the second time (DNS rebinding). Whoever sends such requests imports it; a test
// of the architecture finds those who don't.
//
// A Guard is safe for concurrent use. A nil one has no rules of its own, as in tests of one service.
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

	"nekoq/services/errs"
)

// Config is the section [outgoing].
type Config struct {
	Deny  []string `koanf:"deny" live:"true" doc:"Networks that webhooks, HTTP jobs, alerts and health checks may not reach, such as 10.0.0.0/8. Link-local and cloud metadata addresses are always blocked."`
	Allow []string `koanf:"allow" live:"true" doc:"Networks that outgoing requests may reach even though outgoing.deny covers them. With deny = [\"0.0.0.0/0\", \"::/0\"], only these are reachable."`
}

// DefaultConfig gives the values that are used where nothing is set.
func DefaultConfig() Config { return Config{Deny: []string{}, Allow: []string{}} }

// Validate gives every mistake, each with the path of the field relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	for field, networks := range map[string][]string{"deny": c.Deny, "allow": c.Allow} {
		for _, text := range networks {
			_, err := parseNetwork(text)
			bad.Want(err == nil, field, text, "networks such as 10.0.0.0/8 or fd00::/8, or single addresses")
		}
	}
	return bad
}

func parseNetwork(text string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(text); err == nil {
		a = a.Unmap()
		return a.Prefix(a.BitLen())
	}
	p, err := netip.ParsePrefix(text)
	return p.Masked(), err
}

// never are the networks that no setting opens: whoever answers there trusts every program of
// the machine. Beside link-local addresses they are those at which clouds tell a machine its
// credentials: AWS and Google over IPv6, Alibaba, Oracle and Azure.
var never = networks(
	"169.254.0.0/16", "fe80::/10", "fd00:ec2::/32", "fd20:ce::254", "100.100.100.200", "192.0.0.192", "168.63.129.16",
)

func networks(texts ...string) (out []netip.Prefix) {
	for _, text := range texts {
		if p, err := parseNetwork(text); err == nil { // Validate has refused the others
			out = append(out, p)
		}
	}
	return out
}

type rules struct{ deny, allow []netip.Prefix }

// Guard knows which networks may be reached.
type Guard struct {
	// Connect replaces TCP, for tests. It gets only IP addresses that the rules allow. Set it before
	// the first Dial.
	Connect func(ctx context.Context, address string) (net.Conn, error)

	rules    atomic.Pointer[rules]
	resolver *net.Resolver // nil is the system's
}

// New makes a guard with the rules of the settings.
func New(cfg Config) *Guard {
	g := &Guard{}
	g.SetConfig(cfg)
	return g
}

// SetConfig takes other rules over.
func (g *Guard) SetConfig(cfg Config) {
	g.rules.Store(&rules{deny: networks(cfg.Deny...), allow: networks(cfg.Allow...)})
}

// Dial opens a connection. To a network that may not be reached it gives Forbidden, and sends
// nothing there.
func (g *Guard) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if g != nil && g.Connect != nil {
		if err := g.control(network, address, nil); err != nil {
			return nil, err
		}
		return g.Connect(ctx, address)
	}

	d := net.Dialer{Timeout: 30 * time.Second, KeepAlive: 30 * time.Second, Control: g.control}
	if g != nil {
		d.Resolver = g.resolver
	}
	return d.DialContext(ctx, network, address)
}

// Transport gives t with connections that the guard opens. It uses no proxy: of a request that
// goes through one, only the proxy's address could be judged.
func (g *Guard) Transport(t *http.Transport) *http.Transport {
	t.Proxy, t.DialContext = nil, g.Dial
	return t
}

// control is called with the address that a name has led to, before anything is sent.
func (g *Guard) control(_, address string, _ syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return errs.New(errs.Forbidden, "%s is not an IP address and port", address)
	}
	return g.Check(to.Addr())
}

// Check tells whether an address may be reached.
func (g *Guard) Check(a netip.Addr) error {
	var r rules
	if g != nil {
		r = *g.rules.Load()
	}
	for _, a := range meanings(a) {
		in := func(p netip.Prefix) bool { return p.Contains(a) }
		if slices.ContainsFunc(never, in) {
			return errs.New(errs.Forbidden, "%s is a link-local or cloud metadata address, which user-supplied targets may never reach", a)
		}
		if i := slices.IndexFunc(r.deny, in); i >= 0 && !slices.ContainsFunc(r.allow, in) {
			return errs.New(errs.Forbidden, "%s is in %s, which outgoing.deny blocks; add it to outgoing.allow to permit it", a, r.deny[i])
		}
	}
	return nil
}

var (
	nat64      = netip.MustParsePrefix("64:ff9b::/96")
	sixToFour  = netip.MustParsePrefix("2002::/16")
	compatible = netip.MustParsePrefix("::/96")
)

// CheckURL refuses a URL that names an address which may not be reached, before anything is stored. What
// a host name leads to is seen when a connection is opened.
func (g *Guard) CheckURL(u *url.URL) error {
	a, err := netip.ParseAddr(u.Hostname())
	if err != nil {
		return nil
	}
	return g.Check(a)
}

// meanings gives an address in the forms in which rules can name it: without zone, and with the
// IPv4 address that stands inside some of IPv6. Nothing at all (0.0.0.0) leads to the machine itself.
func meanings(a netip.Addr) []netip.Addr {
	a = a.Unmap().WithZone("")
	if a.IsUnspecified() {
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}
	}

	b := a.As16()
	switch {
	case a.Is4() || a.IsLoopback():
	case nat64.Contains(a), compatible.Contains(a):
		return []netip.Addr{a, netip.AddrFrom4([4]byte(b[12:]))}
	case sixToFour.Contains(a):
		return []netip.Addr{a, netip.AddrFrom4([4]byte(b[2:6]))}
	}
	return []netip.Addr{a}
}
