package dns

import (
	"encoding/hex"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// A zone is one of the two domains that the listener serves, NekoQ's and Consul's. Both have the same structure.
type zone struct {
	name   string // lower case with the trailing dot, such as "nekoq."
	marker string // the label between service and area: "svc", or "service" for Consul
	// datacenter is the name that Consul clients use for the default area. It is empty in NekoQ's zone.
	datacenter string
}

// kind classifies a queried name.
type kind byte

const (
	kindForeign     kind = iota // outside both zones
	kindInvalid                 // inside a zone, but cannot exist
	kindApex                    // the domain itself
	kindNonTerminal             // has no records, only names below it
	kindAreaParent              // eu.nekoq., which exists if an area's name ends in "eu"
	kindNameServer              // ns.nekoq.
	kindService                 // web.svc.nekoq.
	kindAddress                 // 0a010203.addr.nekoq.
	kindNode                    // n1.node.nekoq.
	kindReverse                 // 3.2.1.10.in-addr.arpa.
)

// name is a parsed query name.
type name struct {
	kind    kind
	zone    *zone
	service string
	tag     string // only instances with this tag
	port    string // a named port; "" selects the main port
	area    string // "" is the default area
	node    string
	addrs   []netip.Addr // at most one IPv4 and one IPv6 address
	prefix  netip.Prefix // set for kindReverse
	rfc2782 bool         // _service._tcp and the like
}

// parseName parses a lower-case name with a trailing dot.
//
// Area names may contain dots, so the area is everything between the marker and the domain:
// web.svc.eu.north.nekoq. is the service web in the area eu.north.
func parseName(text string, zones []*zone) name {
	if prefix, ok := parseReverse(text); ok {
		return name{kind: kindReverse, prefix: prefix}
	}

	// One domain may be below the other.
	var nearest *zone
	for _, z := range zones {
		if isAtOrBelow(text, z.name) && (nearest == nil || len(z.name) > len(nearest.name)) {
			nearest = z
		}
	}
	switch {
	case nearest == nil:
		return name{kind: kindForeign}
	case text == nearest.name:
		return name{kind: kindApex, zone: nearest}
	}
	return nearest.parse(strings.TrimSuffix(text, "."+nearest.name))
}

// isAtOrBelow reports whether a dotted name ends in the labels of parent, in any case.
func isAtOrBelow(name, parent string) bool {
	rest := len(name) - len(parent)
	return rest >= 0 && strings.EqualFold(name[rest:], parent) && (rest == 0 || name[rest-1] == '.')
}

func (z *zone) parse(relative string) name {
	invalid := name{kind: kindInvalid, zone: z}
	if strings.ContainsRune(relative, '\\') {
		return invalid // an escaped dot or special byte inside a label
	}

	labels := strings.Split(relative, ".")
	if relative == "ns" {
		return name{kind: kindNameServer, zone: z, service: clusterService}
	}

	// Split at the leftmost marker that is not the first label.
	for i, label := range labels[1:] {
		left, right := labels[:i+1], labels[i+2:]
		if label != z.marker && len(right) > 0 && right[0] == z.marker {
			continue // blue.node.svc is a tag of the service "node"
		}

		area := z.area(right)
		switch label {
		case z.marker:
			return z.parseService(left, area)
		case "addr":
			if addrs := decodeAddresses(strings.Join(left, ".")); addrs != nil {
				return name{kind: kindAddress, zone: z, addrs: addrs}
			}
			return invalid
		case "node":
			return name{kind: kindNode, zone: z, service: clusterService, node: strings.Join(left, "."), area: area}
		}
	}

	switch labels[0] {
	case z.marker, "addr", "node":
		return name{kind: kindNonTerminal, zone: z} // svc.eu.nekoq.
	}
	return name{kind: kindAreaParent, zone: z, area: relative}
}

const defaultArea = "default"

// isAreaSuffix reports whether labels, the part of a name before the domain, are the last labels of an
// area's name in any form that the zone accepts.
func (z *zone) isAreaSuffix(labels, area string) bool {
	if z.datacenter == "" {
		return isAtOrBelow(area, labels)
	}
	labels = strings.TrimSuffix(labels, ".dc")
	return labels == "dc" || isAtOrBelow(area, labels) || (area == defaultArea && isAtOrBelow(z.datacenter, labels))
}

func isProtocol(label string) bool { return label == "_tcp" || label == "_udp" }

// externalNodeService is the service under which the Consul listener stores nodes without an agent.
const externalNodeService = "_consul_nodes"

// clusterService is the service whose instances are the nodes of the cluster.
const clusterService = "nekoq"

// parseService parses the labels before the marker: [tag.]service, _service._tcp (RFC 2782),
// _service._tag (as in Consul), or _port._tcp.service for a named port.
func (z *zone) parseService(left []string, area string) name {
	last := len(left) - 1
	n := name{kind: kindService, zone: z, area: area, service: left[last]}
	underscored := len(left) >= 2 && strings.HasPrefix(left[0], "_") && strings.HasPrefix(left[1], "_")
	switch {
	case len(left) == 1 && isProtocol(left[0]):
		return name{kind: kindNonTerminal, zone: z}
	case underscored && len(left) == 2:
		n.service, n.rfc2782 = left[0][1:], true
		if !isProtocol(left[1]) {
			n.tag = left[1][1:]
		}
	case underscored && len(left) == 3 && isProtocol(left[1]):
		n.port, n.rfc2782 = left[0][1:], true
	default:
		n.tag = strings.Join(left[:last], ".")
	}
	if n.service == "" {
		return name{kind: kindInvalid, zone: z}
	}
	return n
}

// area returns the area named by the labels after a marker. Consul clients put a datacenter there,
// optionally followed by the label "dc".
func (z *zone) area(labels []string) string {
	if z.datacenter == "" {
		return strings.Join(labels, ".")
	}
	if n := len(labels) - 1; n > 0 && labels[n] == "dc" {
		labels = labels[:n]
	}
	area := strings.Join(labels, ".")
	if strings.EqualFold(area, z.datacenter) {
		return ""
	}
	return area
}

// targetName returns the SRV target for an instance. The name encodes the addresses, so it never goes
// stale and is unique to each host: 0a010203.addr.nekoq. is 10.1.2.3. An IPv4 and an IPv6 address are
// separated by "-".
func (z *zone) targetName(ipv4, ipv6 netip.Addr) string {
	label := hex.EncodeToString(ipv4.AsSlice()) + "-" + hex.EncodeToString(ipv6.AsSlice()) // a missing address is empty
	return strings.Trim(label, "-") + ".addr." + z.name
}

// decodeAddresses decodes the first label of a targetName. It returns nil if the label is invalid.
func decodeAddresses(label string) (out []netip.Addr) {
	for part := range strings.SplitSeq(label, "-") {
		raw, err := hex.DecodeString(part)
		addr, ok := netip.AddrFromSlice(raw)
		if err != nil || !ok {
			return nil
		}
		repeatsFamily := len(out) == 2 || (len(out) == 1 && out[0].Is4() == addr.Is4())
		if repeatsFamily {
			return nil
		}
		out = append(out, addr)
	}
	return out
}

// nodeAddress parses a node name that is an IP address written with dashes, such as 10-1-2-3.
func nodeAddress(label string) (netip.Addr, bool) {
	if addr, err := netip.ParseAddr(strings.ReplaceAll(label, "-", ".")); err == nil {
		return addr, true
	}
	addr, err := netip.ParseAddr(strings.ReplaceAll(label, "-", ":"))
	return addr, err == nil
}

// parseReverse parses a name below in-addr.arpa or ip6.arpa, which denotes an address or a network.
func parseReverse(text string) (netip.Prefix, bool) {
	size, bits, base := 4, 8, 10
	rest, ok := strings.CutSuffix(text, ".in-addr.arpa.")
	if !ok {
		size, bits, base = 16, 4, 16
		rest, ok = strings.CutSuffix(text, ".ip6.arpa.")
	}
	labels := strings.Split(rest, ".")
	if !ok || len(labels)*bits > size*8 {
		return netip.Prefix{}, false
	}

	slices.Reverse(labels)
	raw := make([]byte, size)
	for i, label := range labels {
		n, err := strconv.ParseUint(label, base, bits)
		if err != nil || strconv.FormatUint(n, base) != label {
			return netip.Prefix{}, false
		}
		raw[i*bits/8] |= byte(n) << (8 - bits - i*bits%8)
	}
	addr, _ := netip.AddrFromSlice(raw)
	return netip.PrefixFrom(addr, len(labels)*bits), true
}
