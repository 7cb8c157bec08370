package endpoints

import (
	"context"
	"net"
	"net/netip"
	"slices"
)

// SplitName splits an endpoint of the form host:port. It returns false unless the host is a name.
func SplitName(endpoint string) (host, port string, ok bool) {
	host, port, err := net.SplitHostPort(endpoint)
	if err != nil || host == "" {
		return "", "", false
	}
	_, err = netip.ParseAddr(host)
	return host, port, err != nil
}

// LookUp returns the addresses of a name, of which there is at least one. IPv4 and IPv6 alternate, so that a
// network that drops one of them does not fail several attempts in a row.
func LookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	return alternateFamilies(ips), nil
}

// alternateFamilies keeps the first address and the order within each family. It drops duplicates.
func alternateFamilies(ips []netip.Addr) []netip.Addr {
	var preferred, others []netip.Addr
	for _, ip := range ips {
		switch ip = ip.Unmap(); {
		case slices.Contains(preferred, ip) || slices.Contains(others, ip):
		case ip.Is4() == ips[0].Unmap().Is4():
			preferred = append(preferred, ip)
		default:
			others = append(others, ip)
		}
	}

	for i, ip := range others {
		preferred = slices.Insert(preferred, min(2*i+1, len(preferred)), ip)
	}
	return preferred
}
