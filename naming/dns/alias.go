package dns

import (
	"cmp"
	"context"
	"math/rand/v2"
	"strings"

	"github.com/miekg/dns"

	"nekoq/naming/api"
	"nekoq/services/errs"
)

const (
	maxAliasDepth   = 8   // CNAME records in one chain
	maxAliasLookups = 256 // alias targets resolved for one query
)

// aliasWalk bounds the resolution of alias targets for one query. A response that needed such a lookup
// depends on more than its own service, and is not cached.
type aliasWalk struct {
	recursive      bool // upstream servers may be queried
	depth, lookups int
}

var errAliasLoop = errs.New(errs.FailedPrecond,
	"the host names of instances form a loop, or a chain of more than %d aliases", maxAliasDepth)

// aliasOf returns the host name that a name is an alias for. There is none if any instance has an IP
// address, since a CNAME record excludes the records of both families (RFC 2181, 10.1).
func aliasOf(n name, instances []api.Instance) (host string) {
	if n.rfc2782 {
		return ""
	}
	for i := range instances {
		p := endpointOf(&instances[i])
		if p.hasAddress() {
			return ""
		}
		host = cmp.Or(host, p.host)
	}
	return host
}

// isAliased is false for the record types that describe the instances themselves. Consul's clients ask
// for them under the same name as for addresses.
func isAliased(qtype uint16) bool { return qtype != dns.TypeSRV && qtype != dns.TypeTXT }

// addAlias adds a CNAME record and the records of its target (RFC 1034, 4.3.2), with the target's
// response code (RFC 6604). If the target cannot be resolved here, the client's resolver follows the
// CNAME itself.
func (rs *responder) addAlias(ctx context.Context, b *builder, host string, qtype uint16, walk *aliasWalk) error {
	alias := &dns.CNAME{Hdr: b.header(b.owner, dns.TypeCNAME), Target: host}
	alias.Hdr.Ttl = 0 // in a cache it would hide the SRV and TXT records of the name
	b.Answer = append(b.Answer, alias)
	if qtype == dns.TypeCNAME || qtype == dns.TypeANY {
		return nil
	}

	target, err := rs.resolve(ctx, host, qtype, walk)
	if errs.Has(err, errs.Forbidden) || errs.Has(err, errs.Unauthenticated) {
		return nil
	}
	if err != nil || target == nil {
		return err
	}

	b.Answer, b.Rcode = append(b.Answer, target.Answer...), target.Rcode
	if _, addresses := splitAliases(b.Answer); len(addresses) > 0 {
		rand.Shuffle(len(addresses), func(i, k int) { addresses[i], addresses[k] = addresses[k], addresses[i] })
	} else {
		b.Ns = target.Ns
	}
	return nil
}

// resolve returns the response for the target of an alias, from a local zone or an upstream server. It
// returns nil if neither provides one.
func (rs *responder) resolve(ctx context.Context, host string, qtype uint16, walk *aliasWalk) (*dns.Msg, error) {
	key := cacheKey{strings.ToLower(host), qtype}
	n := parseName(key.name, rs.zones)
	if n.kind == kindForeign && !rs.upstream.isEnabled() {
		return nil, nil
	}

	walk.depth++
	defer func() { walk.depth-- }()
	switch walk.lookups++; {
	case walk.depth > maxAliasDepth:
		return nil, errAliasLoop
	case walk.lookups > maxAliasLookups:
		return nil, nil
	case n.kind != kindForeign:
		return rs.build(ctx, key, n, walk)
	case walk.recursive:
		return rs.upstream.lookup(ctx, host, qtype), nil
	}
	return nil, nil
}

// canonicalTarget follows a host name through the local zones, since the target of an SRV record must not
// be an alias (RFC 2782). The address records are optional, so a failure leaves the name unchanged.
func (rs *responder) canonicalTarget(ctx context.Context, host string, walk *aliasWalk) (target string, addresses []dns.RR) {
	if parseName(strings.ToLower(host), rs.zones).kind == kindForeign {
		return host, nil
	}

	target, walk.recursive = host, false
	for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA} {
		m, err := rs.resolve(ctx, host, qtype, walk)
		if err != nil || m == nil {
			break
		}
		aliases, records := splitAliases(m.Answer)
		if len(aliases) > 0 {
			target = aliases[len(aliases)-1].(*dns.CNAME).Target
		}
		addresses = append(addresses, records...)
	}
	return target, addresses
}

// splitAliases splits an answer section into its leading CNAME records and the rest.
func splitAliases(records []dns.RR) (aliases, rest []dns.RR) {
	n := 0
	for n < len(records) && records[n].Header().Rrtype == dns.TypeCNAME {
		n++
	}
	return records[:n], records[n:]
}
