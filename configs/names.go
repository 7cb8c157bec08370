package configs

import (
	"net"
	"os"
)

// OwnNames returns the host names and IP addresses at which clients may reach this node.
func (c *Config) OwnNames() []string {
	names, allInterfaces := []string{c.Node.Advertise}, false
	if host, err := os.Hostname(); err == nil {
		names = append(names, host)
	}
	for _, l := range listeners {
		if l.clusterOnly || l.transport&udp != 0 {
			continue // these do not use the certificate for clients
		}
		host, _, err := net.SplitHostPort(c.ListenAddress(l.key))
		if ip := net.ParseIP(host); (err == nil && host == "") || ip.IsUnspecified() {
			allInterfaces = true
		} else {
			names = append(names, host)
		}
	}

	if allInterfaces {
		addresses, _ := net.InterfaceAddrs() // on failure, return the other names
		for _, addr := range addresses {
			if ipNet, ok := addr.(*net.IPNet); ok && !ipNet.IP.IsLinkLocalUnicast() {
				names = append(names, ipNet.IP.String())
			}
		}
	}
	return names
}
