package dns

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/miekg/dns"

	"nekoq/naming/api"
)

// maxRecords limits the instances in a response. It is more than fit into the largest DNS message.
const maxRecords = 4096

// builder adds the records of one response.
type builder struct {
	*dns.Msg
	zone  *zone
	owner string
	ttl   uint32
	seen  map[string]bool // for deduplication; see markNew
}

func (b *builder) header(owner string, qtype uint16) dns.RR_Header {
	return dns.RR_Header{Name: owner, Rrtype: qtype, Class: dns.ClassINET, Ttl: b.ttl}
}

// markNew records key, and reports whether it was new.
func (b *builder) markNew(key string) bool {
	if b.seen[key] {
		return false
	}
	b.seen[key] = true
	return true
}

// addressRecord returns the A or AAAA record of an address, or nil if the address family does not match qtype.
func (b *builder) addressRecord(owner string, qtype uint16, addr netip.Addr) dns.RR {
	switch {
	case !addr.IsValid():
	case qtype == dns.TypeA && addr.Is4():
		return &dns.A{Hdr: b.header(owner, qtype), A: addr.AsSlice()}
	case qtype == dns.TypeAAAA && addr.Is6():
		return &dns.AAAA{Hdr: b.header(owner, qtype), AAAA: addr.AsSlice()}
	}
	return nil
}

// endpoint is how an instance is reached: by one address of each family, or else by a host name.
type endpoint struct {
	ipv4, ipv6 netip.Addr
	host       string
}

func (p endpoint) hasAddress() bool { return p.ipv4.IsValid() || p.ipv6.IsValid() }

// endpointOf selects an instance's first address of each family, which is the preferred one.
func endpointOf(i *api.Instance) (p endpoint) {
	for _, text := range i.Addresses {
		addr, err := netip.ParseAddr(text)
		addr = addr.Unmap().WithZone("")
		switch {
		case err != nil:
			if p.host == "" && isHostName(text) {
				p.host = dns.Fqdn(text)
			}
		case addr.Is4() && !p.ipv4.IsValid():
			p.ipv4 = addr
		case addr.Is6() && !p.ipv6.IsValid():
			p.ipv6 = addr
		}
	}
	return p
}

func isHostName(text string) bool {
	text = strings.TrimSuffix(text, ".")
	return text != "" && len(text) <= 250 && !slices.ContainsFunc(strings.Split(text, "."), func(l string) bool { return !isHostLabel(l) })
}

// addAddresses adds the A or AAAA records of instances, without duplicates. It skips host names, because
// a CNAME cannot accompany addresses (see aliasOf).
func (b *builder) addAddresses(instances []api.Instance, qtype uint16) {
	for i := range instances {
		p := endpointOf(&instances[i])
		addr := p.ipv4
		if qtype == dns.TypeAAAA {
			addr = p.ipv6
		}
		if rr := b.addressRecord(b.owner, qtype, addr); rr != nil && b.markNew(addr.String()) {
			b.Answer = append(b.Answer, rr)
		}
	}
}

// targetResolver returns the SRV target for a host name, and the target's address records.
type targetResolver func(host string) (target string, addresses []dns.RR)

// addSRV adds an SRV record for each instance with a port, and the addresses of their targets.
func (b *builder) addSRV(instances []api.Instance, port string, resolve targetResolver) {
	weights := srvWeights(instances)
	for i := range instances {
		p, number := endpointOf(&instances[i]), portOf(&instances[i], port)
		var target string
		var addresses []dns.RR
		switch {
		case number == 0:
		case p.hasAddress():
			target = b.zone.targetName(p.ipv4, p.ipv6)
			addresses = []dns.RR{b.addressRecord(target, dns.TypeA, p.ipv4), b.addressRecord(target, dns.TypeAAAA, p.ipv6)}
		case p.host != "":
			target, addresses = resolve(p.host)
		}
		if target == "" || !b.markNew(net.JoinHostPort(target, strconv.Itoa(number))) {
			continue
		}

		b.Answer = append(b.Answer, &dns.SRV{
			Hdr:      b.header(b.owner, dns.TypeSRV),
			Priority: 1,
			Weight:   weights[i],
			Port:     uint16(number),
			Target:   target,
		})
		if b.markNew(target) {
			b.Extra = append(b.Extra, slices.DeleteFunc(addresses, func(rr dns.RR) bool { return rr == nil })...)
		}
	}
}

// portOf returns the named port, or 0 if there is none. An empty name selects the main port.
func portOf(i *api.Instance, name string) int {
	for _, p := range i.Ports {
		if strings.EqualFold(p.Name, name) || (name == "" && i.Port == 0) {
			return p.Port
		}
	}
	if name != "" {
		return 0
	}
	return i.Port
}

// addTXT adds a TXT record for each instance, with its ID, addresses, version, zone, tags and metadata.
func (b *builder) addTXT(instances []api.Instance) {
	for i := range instances {
		in := &instances[i]
		texts := []string{"id=" + in.ID, "address=" + strings.Join(in.Addresses, ",")}
		for _, pair := range [][2]string{{"version", in.Version}, {"zone", in.Zone}, {"tags", strings.Join(in.Tags, ",")}} {
			if pair[1] != "" {
				texts = append(texts, pair[0]+"="+pair[1])
			}
		}
		for _, key := range slices.Sorted(maps.Keys(in.Metadata)) {
			texts = append(texts, key+"="+in.Metadata[key])
		}
		for k, text := range texts {
			texts[k] = strings.ReplaceAll(text[:min(len(text), 255)], `\`, `\\`)
		}
		b.Answer = append(b.Answer, &dns.TXT{Hdr: b.header(b.owner, dns.TypeTXT), Txt: texts})
	}
}

// soa returns the zone's SOA record, which negative responses also carry.
func (b *builder) soa(serial uint32) dns.RR {
	return &dns.SOA{
		Hdr: b.header(b.zone.name, dns.TypeSOA), Ns: "ns." + b.zone.name, Mbox: "hostmaster." + b.zone.name,
		Serial: serial, Refresh: 3600, Retry: 600, Expire: 86400, Minttl: b.ttl,
	}
}
