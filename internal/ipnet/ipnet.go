// Package ipnet parses the IP networks in settings and rules.
package ipnet

import "net/netip"

// Parse parses a network, such as 10.2.0.0/16, or a single address.
func Parse(text string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(text); err == nil {
		a = a.Unmap()
		return a.Prefix(a.BitLen())
	}
	p, err := netip.ParsePrefix(text)
	return p.Masked(), err
}
