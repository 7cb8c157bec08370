package email

import (
	"net"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClientName(t *testing.T) {
	for _, c := range []struct{ hostname, local, want string }{
		{"nekoq-0.example.com", "192.0.2.1:1", "nekoq-0.example.com"},
		{"nekoq-0", "192.0.2.1:1", "[192.0.2.1]"},
		{"", "[::ffff:192.0.2.1]:1", "[192.0.2.1]"},
		{"my_host.example.com", "[2001:db8::1]:1", "[IPv6:2001:db8::1]"},
		{"192.0.2.7", "[fe80::1%eth0]:1", "[IPv6:fe80::1]"},
	} {
		local := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.local))
		require.Equal(t, c.want, clientName(c.hostname, local), c)
	}
}
