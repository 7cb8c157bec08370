package limits

import (
	"net/netip"

	"nekoq/services/auth"
)

// HolderOf returns the name under which a caller's connections and requests count towards a shared limit: its
// user, or "anonymous at ADDRESS".
func HolderOf(p *auth.Principal) string {
	if !isAnonymous(p) {
		return p.Name
	}
	if source := SourceOf(p.Addr); source != "" {
		return auth.Anonymous + " at " + source
	}
	return auth.Anonymous
}

// SourceOf returns what identifies the machine at a remote address, or "" if that is no IP address.
func SourceOf(addr string) string { return sourceOf(addressOf(addr)) }

// sourceOf groups IPv6 clients by /64, because one machine can use any address in it.
func sourceOf(from netip.Addr) string {
	switch {
	case !from.IsValid():
		return ""
	case from.Is6():
		network, _ := from.Prefix(64)
		return network.String()
	}
	return from.String()
}

func isAnonymous(p *auth.Principal) bool { return p.Name == auth.Anonymous || p.Name == "" }
