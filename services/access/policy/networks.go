package policy

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"nekoq/internal/ipnet"
	"nekoq/services/errs"
)

// MaxNetworks limits the length of a user's network list.
const MaxNetworks = 100

// Networks lists the networks from which a user may or may not connect.
type Networks struct {
	allowed, denied []netip.Prefix
}

// ParseNetworks parses a list of networks and addresses. A leading ! denies an entry. A list without
// allowed entries allows every address that is not denied.
func ParseNetworks(field string, list []string) (n Networks, err error) {
	if len(list) > MaxNetworks {
		return n, errs.Invalid(field, len(list), "up to "+strconv.Itoa(MaxNetworks)+" networks")
	}
	for _, text := range list {
		network, denied := strings.CutPrefix(text, "!")
		prefix, err := ipnet.Parse(network)
		switch {
		case err != nil:
			return n, errs.Invalid(field, text, "a network such as 10.0.0.0/8 or an address, with a leading ! to deny it")
		case denied:
			n.denied = append(n.denied, prefix)
		default:
			n.allowed = append(n.allowed, prefix)
		}
	}
	return n, nil
}

// AddressOf parses an IP address with or without a port. It returns the zero Addr on failure.
func AddressOf(hostPort string) netip.Addr {
	if addrPort, err := netip.ParseAddrPort(hostPort); err == nil {
		return addrPort.Addr().Unmap()
	}
	addr, _ := netip.ParseAddr(strings.Trim(hostPort, "[]"))
	return addr.Unmap()
}

// Has reports whether connections from addr are allowed. The zero Addr matches no entry.
func (n *Networks) Has(addr netip.Addr) bool {
	containsAddr := func(p netip.Prefix) bool { return addr.IsValid() && p.Contains(addr) }
	return !slices.ContainsFunc(n.denied, containsAddr) && (len(n.allowed) == 0 || slices.ContainsFunc(n.allowed, containsAddr))
}
