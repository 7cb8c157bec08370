package dns

import (
	"context"
	"encoding/binary"
	"iter"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/errs"
)

// Discovery is the part of the discovery service that the listener uses.
type Discovery interface {
	// Query returns the instances of a service, after checking the caller's permissions.
	Query(ctx context.Context, req *api.QueryRequest) (*api.Instances, error)
	// Version returns a number that changes whenever the instances of a service may have changed in any
	// area. It must be cheap, because it is called for every query.
	Version(service string) uint64
	// List returns a page of services.
	List(ctx context.Context, req *api.ListRequest) (*api.ServiceList, error)
}

// responder builds the responses for names in the local zones. It is safe for concurrent use.
type responder struct {
	cfg       Config
	discovery Discovery
	clock     clock.Clock
	zones     []*zone
	authz     auth.Authorizer // nil allows everything
	cache     *responseCache
	reverse   reverseIndex

	upstream *forwarder
	areas    iter.Seq[string] // nil means only the default area
	isBehind func() bool      // see Deps.IsBehind
}

func newResponder(cfg Config, datacenter string, discovery Discovery, authz auth.Authorizer, clk clock.Clock) *responder {
	rs := &responder{
		cfg:       cfg,
		discovery: discovery,
		clock:     clk,
		authz:     authz,
		cache:     newResponseCache(cfg.KeptBytes),
		reverse:   reverseIndex{discovery: discovery, clock: clk},
		upstream:  newForwarder(cfg),
	}
	rs.zones = append(rs.zones, &zone{name: strings.ToLower(cfg.Domain) + ".", marker: "svc"})
	if cfg.ConsulDomain != "" {
		rs.zones = append(rs.zones, &zone{name: strings.ToLower(cfg.ConsulDomain) + ".", marker: "service", datacenter: datacenter})
	}
	return rs
}

// appendResponse appends the response to req to dst. It returns false if this server is not authoritative
// for the name, which the caller should then forward.
func (rs *responder) appendResponse(ctx context.Context, dst []byte, req *dns.Msg, tcp bool) ([]byte, bool) {
	if rcode := rs.checkQuery(req); rcode != dns.RcodeSuccess {
		return appendError(dst, req, rcode, nil), true
	}

	q := &req.Question[0]
	key := cacheKey{strings.ToLower(q.Name), q.Qtype}
	p := rs.cache.get(key, rs.discovery, rs.clock.Now())
	if p != nil && rs.authEnabled() {
		// The cached response was built for another client, so authorize this one.
		if err := auth.Ask(ctx, rs.authz, p.needs); err != nil {
			return appendError(dst, req, dns.RcodeRefused, err), true
		}
	}
	if p == nil {
		n := parseName(key.name, rs.zones)
		if n.kind == kindForeign {
			return dst, false
		}
		version := rs.discovery.Version(n.service) // read first, so that a concurrent change invalidates the response
		walk := &aliasWalk{recursive: req.RecursionDesired}
		m, err := rs.build(ctx, key, n, walk)
		switch {
		case errs.Has(err, errs.Forbidden) || errs.Has(err, errs.Unauthenticated):
			return appendError(dst, req, dns.RcodeRefused, err), true
		case err != nil:
			return appendError(dst, req, dns.RcodeServerFailure, err), true
		case m == nil:
			return dst, false
		}
		if p, err = pack(m); err != nil {
			return appendError(dst, req, dns.RcodeServerFailure, err), true
		}
		if n.service != "" && n.kind != kindNode && len(m.Answer) > 0 && walk.lookups == 0 {
			p.needs = api.Query.Needs(n.request())
			p.service, p.version, p.expires = n.service, version, rs.clock.Now().Add(maxCacheAge)
			rs.cache.put(key, p)
		}
	}
	return p.appendTo(dst, rs.paramsOf(req, tcp)), true
}

// readAllServices is the permission for queries that reveal more than one service, such as reverse lookups.
var readAllServices = []auth.Demand{{Action: auth.Read, Resource: auth.Resource{Service: "naming", Kind: "service", End: "\xff"}}}

func (rs *responder) isStale() bool { return rs.isBehind != nil && rs.isBehind() }

// authEnabled reports whether queries must be authorized.
func (rs *responder) authEnabled() bool { return !auth.AllowsAll(rs.authz) }

// checkQuery returns the response code for a malformed or unsupported query, or RcodeSuccess.
func (rs *responder) checkQuery(req *dns.Msg) int {
	opt := req.IsEdns0()
	switch {
	case req.Opcode != dns.OpcodeQuery:
		return dns.RcodeNotImplemented
	case len(req.Question) != 1:
		return dns.RcodeFormatError
	case opt != nil && opt.Version() != 0:
		return dns.RcodeBadVers
	}
	q := &req.Question[0]
	if (q.Qclass != dns.ClassINET && q.Qclass != dns.ClassANY) || q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR {
		return dns.RcodeRefused
	}
	return dns.RcodeSuccess
}

// maxResponseBytes returns the size of the largest response that may be sent to the client.
func (rs *responder) maxResponseBytes(req *dns.Msg, tcp bool) int {
	if tcp {
		return dns.MaxMsgSize
	}
	if opt := req.IsEdns0(); opt != nil {
		return min(max(int(opt.UDPSize()), dns.MinMsgSize), rs.cfg.MaxUDPBytes)
	}
	return dns.MinMsgSize
}

// build returns the response for a name, without the fields that depend on the request. It returns nil if
// the name belongs to another server. A temporary failure is returned as an error: after SERVFAIL clients
// keep their instances, while an empty response would make them drop all.
func (rs *responder) build(ctx context.Context, key cacheKey, n name, walk *aliasWalk) (*dns.Msg, error) {
	b := &builder{Msg: new(dns.Msg), zone: n.zone, owner: key.name, ttl: uint32(rs.cfg.TTL.Seconds()), seen: map[string]bool{}}
	b.Response, b.Authoritative, b.Compress, b.RecursionAvailable = true, true, true, rs.upstream.isEnabled()
	b.Question = []dns.Question{{Name: key.name, Qtype: key.qtype, Qclass: dns.ClassINET}}

	exists := true
	switch n.kind {
	case kindInvalid:
		exists = false
	case kindAreaParent:
		exists = rs.hasAreaBelow(ctx, n)
	case kindApex:
		rs.addApex(b, key.qtype)
	case kindAddress:
		for _, addr := range n.addrs {
			if rr := b.addressRecord(key.name, key.qtype, addr); rr != nil {
				b.Answer = append(b.Answer, rr)
			}
		}
	case kindReverse:
		return rs.buildReverse(ctx, b, key.qtype, n.prefix)
	case kindService, kindNode, kindNameServer:
		found, known, err := rs.lookupInstances(ctx, n)
		if err == nil && !known && n.kind == kindNode {
			found, known, err = rs.lookupExternalNode(ctx, n)
		}
		if err != nil {
			return nil, err
		}
		if host := aliasOf(n, found); host != "" && isAliased(key.qtype) {
			return b.Msg, rs.addAlias(ctx, b, host, key.qtype, walk)
		}

		exists = known
		b.addInstances(found, key.qtype, n.port, func(host string) (string, []dns.RR) { return rs.canonicalTarget(ctx, host, walk) })
	}

	if exists && key.qtype == dns.TypeANY && n.kind != kindApex {
		// RFC 8482: respond to ANY with one small record.
		b.Answer, b.Extra = []dns.RR{&dns.HINFO{Hdr: b.header(key.name, dns.TypeHINFO), Cpu: "RFC8482"}}, nil
	}
	if !exists {
		b.Rcode = dns.RcodeNameError
	}
	if len(b.Answer) == 0 {
		b.Ns = []dns.RR{b.soa(uint32(rs.clock.Now().Unix()))}
	}
	return b.Msg, nil
}

// hasAreaBelow reports whether a name without a marker is an ancestor of an area's names. It is always
// true for a client that may not list services, which therefore learns nothing about areas.
func (rs *responder) hasAreaBelow(ctx context.Context, n name) bool {
	if auth.Require(ctx, rs.authz, readAllServices) != nil || n.zone.isAreaSuffix(n.area, defaultArea) {
		return true
	}
	if rs.areas != nil {
		for area := range rs.areas {
			if n.zone.isAreaSuffix(n.area, area) {
				return true
			}
		}
	}
	return false
}

func (rs *responder) addApex(b *builder, qtype uint16) {
	if qtype == dns.TypeSOA || qtype == dns.TypeANY {
		b.Answer = append(b.Answer, b.soa(uint32(rs.clock.Now().Unix())))
	}
	if qtype == dns.TypeNS || qtype == dns.TypeANY {
		b.Answer = append(b.Answer, &dns.NS{Hdr: b.header(b.owner, dns.TypeNS), Ns: "ns." + b.zone.name})
	}
}

// lookupInstances returns the healthy instances that a name selects. known reports whether the name
// exists, even without healthy instances; it decides between an empty response and NXDOMAIN.
func (rs *responder) lookupInstances(ctx context.Context, n name) (found []api.Instance, known bool, err error) {
	if addr, ok := nodeAddress(n.node); ok {
		return []api.Instance{{InstanceSpec: api.InstanceSpec{Addresses: []string{addr.String()}}}}, true, nil
	}

	req := n.request()
	for {
		resp, err := rs.discovery.Query(ctx, req)
		switch errs.CodeOf(err) {
		case "":
		case errs.NotFound, errs.InvalidArgument:
			return nil, false, nil // unknown area or invalid service name
		default:
			return nil, false, err
		}

		if !req.Healthy {
			return nil, n.isServiceParent() || slices.ContainsFunc(resp.Instances, n.coversInstance), nil
		}
		if found = n.filterInstances(resp.Instances); len(found) > 0 {
			return found, true, nil
		}
		req.Healthy = false
	}
}

// lookupExternalNode is lookupInstances for a node that a Consul client has put into the catalog. It
// resolves whatever its health, and does not exist for a client that may not read nodes.
func (rs *responder) lookupExternalNode(ctx context.Context, n name) (found []api.Instance, known bool, err error) {
	resp, err := rs.discovery.Query(ctx, &api.QueryRequest{Service: externalNodeService, Filter: api.Filter{Area: n.area, Disabled: true}})
	switch errs.CodeOf(err) {
	case "":
		return n.filterInstances(resp.Instances), slices.ContainsFunc(resp.Instances, n.coversInstance), nil
	case errs.NotFound, errs.InvalidArgument, errs.Forbidden, errs.Unauthenticated:
		return nil, false, nil
	}
	return nil, false, err
}

// isServiceParent reports whether a name may be the _tag of _service._tag.
func (n *name) isServiceParent() bool { return n.tag == "" && strings.HasPrefix(n.service, "_") }

// coversInstance reports whether an instance has this name or one below it. Tags and IDs may contain dots.
func (n *name) coversInstance(i api.Instance) bool {
	switch {
	case n.node != "":
		return isAtOrBelow(i.ID, n.node)
	case n.tag == "" || isProtocol(n.tag):
		return true
	}
	return slices.ContainsFunc(i.Tags, func(tag string) bool { return isAtOrBelow(tag, n.tag) })
}

// request returns the query for the healthy instances of the name's service.
func (n *name) request() *api.QueryRequest {
	return &api.QueryRequest{Service: n.service, Filter: api.Filter{Area: n.area, Healthy: true}}
}

// filterInstances returns up to maxRecords instances that match the name's tag or node. DNS is
// case-insensitive, so the match is too.
func (n *name) filterInstances(all []api.Instance) []api.Instance {
	if n.tag == "" && n.node == "" {
		return all[:min(len(all), maxRecords)]
	}
	var out []api.Instance
	for _, i := range all {
		if len(out) == maxRecords {
			break
		}
		if n.node != "" && !strings.EqualFold(i.ID, n.node) {
			continue
		}
		if n.tag != "" && !hasTag(i.Tags, n.tag) {
			continue
		}
		out = append(out, i)
	}
	return out
}

func hasTag(tags []string, want string) bool {
	return slices.ContainsFunc(tags, func(tag string) bool { return strings.EqualFold(tag, want) })
}

func (b *builder) addInstances(found []api.Instance, qtype uint16, port string, resolve targetResolver) {
	switch qtype {
	case dns.TypeA, dns.TypeAAAA:
		b.addAddresses(found, qtype)
	case dns.TypeSRV:
		b.addSRV(found, port, resolve)
	case dns.TypeTXT:
		b.addTXT(found)
	}
}

// appendError appends a response without records. EDNS clients get the reason as an extended DNS error.
func appendError(dst []byte, req *dns.Msg, rcode int, reason error) []byte {
	m := new(dns.Msg)
	m.SetRcode(req, rcode)

	if req.IsEdns0() != nil {
		m.SetEdns0(ednsSize, false /* dnssecOK */)
		if reason != nil {
			opt := m.IsEdns0()
			code := dns.ExtendedErrorCodeNotReady
			if rcode == dns.RcodeRefused {
				code = dns.ExtendedErrorCodeProhibited
			}
			opt.Option = append(opt.Option, &dns.EDNS0_EDE{InfoCode: code, ExtraText: truncate(errs.From(reason).Message, 200)})
		}
	}

	out, err := m.PackBuffer(nil)
	if err != nil { // the question cannot be encoded; send only a header
		out = binary.BigEndian.AppendUint16(make([]byte, 0, 12), req.Id)
		out = append(out, 1<<7, byte(rcode&0xf), 0, 0, 0, 0, 0, 0, 0, 0)
	}
	return append(dst, out...)
}

func truncate(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes], "") + "…"
}
