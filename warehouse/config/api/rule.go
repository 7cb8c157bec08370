package api

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"nekoq/services/errs"
)

// Rule selects clients for a canary release or a scope. A client must match all fields that are set. An
// empty rule matches no client.
type Rule struct {
	IPs     []string            `json:"ips,omitempty" maxCount:"256" maxBytes:"128" doc:"Client addresses or ranges, such as 10.1.2.3, 10.0.0.0/8 or 10.0.0.1-10.0.0.9. The client must match one of them."`
	Labels  map[string][]string `json:"labels,omitempty" maxCount:"256" maxKeyBytes:"128" maxBytes:"256" doc:"Required labels. For each label, the client must have one of the listed values."`
	Percent float64             `json:"percent,omitempty" doc:"Percentage of clients to select, from 0.01 to 100, by a stable hash of the client name. Default: all that match the other fields."`
}

// Check validates the rule. field names the request field in the error.
func (r *Rule) Check(field string) error {
	if len(r.IPs) == 0 && len(r.Labels) == 0 && r.Percent == 0 {
		return errs.Invalid(field, "", "at least one of ips, labels and percent")
	}
	if !(r.Percent == 0 || (r.Percent >= 0.01 && r.Percent <= 100)) {
		return errs.Invalid(field+".percent", r.Percent, "0.01 to 100")
	}

	for _, s := range r.IPs {
		if _, ok := parseRange(s); !ok {
			return errs.Invalid(field+".ips", s, "an address, a prefix such as 10.0.0.0/8, or a range such as 10.0.0.1-10.0.0.9")
		}
	}

	n := len(r.IPs)
	for _, name := range slices.Sorted(maps.Keys(r.Labels)) {
		if name == "" || len(name) > MaxGroup || len(r.Labels[name]) == 0 {
			return errs.Invalid(field+".labels", name, "names of 1 to 128 bytes, each with at least one value")
		}
		for _, v := range r.Labels[name] {
			if len(v) > MaxKey {
				return errs.Invalid(field+".labels."+name, v, "values of up to 256 bytes")
			}
		}
		n += len(r.Labels[name])
	}

	if n > MaxRuleEntries {
		return errs.Invalid(field, n, "at most "+strconv.Itoa(MaxRuleEntries)+" addresses and values")
	}
	return nil
}

// Client holds the attributes of a client that rules are matched against.
type Client struct {
	Name   string
	IP     netip.Addr // zero if unknown, which matches no range
	Labels map[string]string
}

// Fits reports whether c matches the rule. salt makes the percentages of different rules select clients
// independently. With the same salt, a larger percentage includes all clients of a smaller one.
func (r *Rule) Fits(c *Client, salt string) bool {
	if len(r.IPs) == 0 && len(r.Labels) == 0 && r.Percent == 0 {
		return false
	}
	if len(r.IPs) > 0 && !slices.ContainsFunc(r.IPs, func(s string) bool {
		x, ok := parseRange(s)
		return ok && x.contains(c.IP)
	}) {
		return false
	}
	for name, values := range r.Labels {
		v, ok := c.Labels[name]
		if !ok || !slices.Contains(values, v) {
			return false
		}
	}
	return r.Percent == 0 || hashBucket(c, salt) < r.Percent*100
}

// hashBucket maps a client to one of 10,000 buckets by its name, or by its address if it has no name.
func hashBucket(c *Client, salt string) float64 {
	name := c.Name
	if name == "" {
		name = c.IP.String()
	}
	return float64(xxh3.HashString(salt+"\x00"+name) % 10_000)
}

// Ranges returns the first and the last address of each valid entry of IPs.
func (r *Rule) Ranges() (ranges [][2]netip.Addr) {
	for _, s := range r.IPs {
		if x, ok := parseRange(s); ok {
			ranges = append(ranges, [2]netip.Addr{x.from, x.to})
		}
	}
	return ranges
}

// ipRange is an inclusive range of addresses of one IP family.
type ipRange struct{ from, to netip.Addr }

// parseRange parses an address, a CIDR prefix, or two addresses separated by a hyphen.
func parseRange(s string) (r ipRange, ok bool) {
	if p, err := netip.ParsePrefix(s); err == nil {
		if a := p.Addr(); a.Is4In6() && p.Bits() >= 96 {
			p = netip.PrefixFrom(a.Unmap(), p.Bits()-96)
		}
		return ipRange{p.Masked().Addr(), lastAddr(p)}, true
	}
	low, high, isRange := strings.Cut(s, "-")
	from, err := netip.ParseAddr(strings.TrimSpace(low))
	if err != nil || from.Zone() != "" {
		return r, false
	}
	from = from.Unmap() // client addresses are unmapped too
	if !isRange {
		return ipRange{from, from}, true
	}
	to, err := netip.ParseAddr(strings.TrimSpace(high))
	to = to.Unmap()
	return ipRange{from, to}, err == nil && to.Zone() == "" && from.Is4() == to.Is4() && !to.Less(from)
}

// lastAddr returns the highest address in a prefix.
func lastAddr(p netip.Prefix) netip.Addr {
	b := p.Addr().AsSlice()
	for i := p.Bits(); i < 8*len(b); i++ {
		b[i/8] |= 1 << (7 - i%8)
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}

func (r ipRange) contains(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	return a.IsValid() && a.Is4() == r.from.Is4() && !a.Less(r.from) && !r.to.Less(a)
}
