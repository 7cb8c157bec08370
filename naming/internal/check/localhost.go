package check

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"strings"

	"nekoq/naming/api"
)

// resolveLocalhost returns the address to dial: a loopback host is replaced by c.Localhost, the client's
// machine. The Host header and the TLS server name are not affected.
func resolveLocalhost(c *api.Check, address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil || c.Localhost == "" || !isLocal(host) {
		return address
	}

	// If the client runs on this machine, keep its loopback target. The exception is a client with its
	// own loopback address, such as 127.0.0.2: it is treated as a separate machine, whose "localhost" is
	// that address.
	if isLocal(c.Localhost) && (isDefaultLocal(c.Localhost) || !isDefaultLocal(host)) {
		return address
	}
	return net.JoinHostPort(c.Localhost, port)
}

// IsNodeLocal reports whether a check targets a loopback address, and its client runs on the same machine
// as the node that received the registration. Only that node can run such a check.
func IsNodeLocal(c *api.Check, instanceAddr string) bool {
	if c.Localhost == "" || !isLocal(c.Localhost) {
		return false
	}

	if c.Type == "http" {
		if u, err := url.Parse(c.Target); err == nil && u.Host != "" {
			return isLocal(u.Hostname())
		}
	}
	address, _, _ := strings.Cut(c.Target, "/")
	host, _, err := net.SplitHostPort(cmp.Or(address, instanceAddr))
	return err == nil && isLocal(host)
}

// isLocal reports whether host refers to the local machine.
func isLocal(host string) bool {
	ip, err := netip.ParseAddr(host)
	return isDefaultLocal(host) || (err == nil && ip.Unmap().IsLoopback())
}

// isDefaultLocal is isLocal without the loopback addresses other than 127.0.0.1 and ::1.
func isDefaultLocal(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		ip = ip.Unmap()
		return ip.IsUnspecified() || ip == netip.IPv6Loopback() || ip == netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	return name == "" || name == "localhost" || name == "localhost.localdomain" || strings.HasSuffix(name, ".localhost")
}
