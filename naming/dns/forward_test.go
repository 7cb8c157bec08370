package dns

import (
	"net"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"
)

func TestTheLimitOfForwardsLeavesRoomForOtherClients(t *testing.T) {
	f := newForwarder(DefaultConfig()) // without servers, so an admitted query ends at once
	f.pending.Add("127.0.0.1", f.maxPending)
	forwardFor := func(ip string) error {
		ctx := withClient(t.Context(), &net.UDPAddr{IP: net.ParseIP(ip), Port: 5353})
		_, err := f.exchange(ctx, new(dns.Msg), false)
		return err
	}

	require.ErrorContains(t, forwardFor("127.0.0.1"), "address 127.0.0.1 has 1,000 of 1,000")
	require.NoError(t, forwardFor("127.0.0.2"))
	require.Equal(t, f.maxPending, f.pending.Used())
}
