package link

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/testkit/ports"
)

func TestMoveLeadsToTheNextAddressOfAName(t *testing.T) {
	_, port, err := net.SplitHostPort(ports.Addr(t))
	require.NoError(t, err)
	for _, ip := range []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"} {
		listener, err := net.Listen("tcp", net.JoinHostPort(ip, port))
		require.NoError(t, err)
		defer listener.Close()
	}

	cfg := client.Config{Endpoints: []string{"nekoq.test:" + port}}
	l := Take(&cfg, nil)
	var records []string
	l.lookUp = func(context.Context, string) (ips []netip.Addr, err error) {
		if records == nil {
			return nil, errors.New("the resolver is down")
		}
		for _, ip := range records {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		return ips, nil
	}
	visit := func(want string) {
		t.Helper()
		conn, err := cfg.Dialer(t.Context(), cfg.Endpoints[0])
		require.NoError(t, err)
		require.Equal(t, net.JoinHostPort(want, port), conn.RemoteAddr().String())

		l.Move()
		require.ErrorIs(t, conn.Close(), net.ErrClosed)
	}

	records = []string{"127.0.0.9", "127.0.0.2", "127.0.0.3"} // the first refuses connections
	visit("127.0.0.2")
	visit("127.0.0.3")

	records = nil
	visit("127.0.0.2")

	records = []string{"127.0.0.2", "127.0.0.4"}
	visit("127.0.0.4")
}
