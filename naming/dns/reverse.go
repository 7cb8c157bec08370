package dns

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
)

// reverseIndex maps addresses to services. Reverse lookups are rare, so discovery maintains no such
// index, and this one is built on demand. It is reused for a second, or for 100 times its build time if
// that is longer.
type reverseIndex struct {
	discovery Discovery
	clock     clock.Clock

	mu      sync.Mutex
	names   map[netip.Addr][]api.Service
	addrs   []netip.Addr // the keys of names, sorted
	expires time.Time
}

// maxReverseAddrs bounds the size of the index.
const maxReverseAddrs = 100_000

// buildReverse builds the response for an address that has instances, or for a network that contains one.
// It returns nil for other names, and for SOA queries if there are upstream servers, which own the
// reverse zones.
func (rs *responder) buildReverse(ctx context.Context, b *builder, qtype uint16, prefix netip.Prefix) (*dns.Msg, error) {
	if err := auth.Require(ctx, rs.authz, readAllServices); err != nil { // the index is shared by all clients
		return nil, err
	}
	services, known, err := rs.reverse.servicesAt(ctx, prefix)
	if err != nil || !known || (qtype == dns.TypeSOA && rs.upstream.isEnabled()) {
		return nil, err
	}

	if qtype == dns.TypePTR || qtype == dns.TypeANY {
		b.zone = rs.zones[0]
		b.addPTR(services)
	}
	return b.Msg, nil
}

// addPTR adds a PTR record for each service whose name can be expressed in DNS.
func (b *builder) addPTR(services []api.Service) {
	for _, s := range services {
		relative := strings.ToLower(s.Name) + "." + b.zone.marker
		if s.Area != "" && s.Area != defaultArea {
			relative += "." + s.Area
		}
		if isHostName(relative+"."+b.zone.name) && !strings.Contains(s.Name, ".") {
			b.Answer = append(b.Answer, &dns.PTR{Hdr: b.header(b.owner, dns.TypePTR), Ptr: relative + "." + b.zone.name})
		}
	}
}

// servicesAt reports whether a prefix has instances. For a single address it also returns their services,
// sorted by name.
func (r *reverseIndex) servicesAt(ctx context.Context, prefix netip.Prefix) (_ []api.Service, known bool, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if start := r.clock.Now(); start.After(r.expires) {
		names, err := r.scan(ctx)
		if err != nil {
			return nil, false, err
		}
		r.names, r.addrs = names, slices.SortedFunc(maps.Keys(names), netip.Addr.Compare)
		now := r.clock.Now()
		r.expires = now.Add(max(time.Second, 100*now.Sub(start)))
	}

	at, _ := slices.BinarySearchFunc(r.addrs, prefix.Addr(), netip.Addr.Compare)
	known = at < len(r.addrs) && prefix.Contains(r.addrs[at])
	if !prefix.IsSingleIP() {
		return nil, known, nil
	}
	return r.names[prefix.Addr()], known, nil
}

// scan queries all services and groups them by the addresses of their instances.
func (r *reverseIndex) scan(ctx context.Context) (map[netip.Addr][]api.Service, error) {
	names := map[netip.Addr][]api.Service{}
	page := api.ListRequest{}
	page.Limit = 100
	for len(names) < maxReverseAddrs {
		list, err := r.discovery.List(ctx, &page)
		if err != nil {
			return nil, err
		}

		for i := range list.Services {
			s := &list.Services[i]
			found, err := r.discovery.Query(ctx, &api.QueryRequest{Service: s.Name, Filter: api.Filter{Area: s.Area, Exact: true}})
			if err != nil {
				return nil, err
			}
			for k := range found.Instances {
				ep := endpointOf(&found.Instances[k])
				for _, addr := range []netip.Addr{ep.ipv4, ep.ipv6} {
					known := slices.ContainsFunc(names[addr], func(o api.Service) bool { return o.Area == s.Area && strings.EqualFold(o.Name, s.Name) })
					if addr.IsValid() && !known {
						names[addr] = append(names[addr], api.Service{Name: s.Name, Area: s.Area})
					}
				}
			}
		}

		if list.NextPageToken == "" {
			break
		}
		page.PageToken = list.NextPageToken
	}
	return names, nil
}
