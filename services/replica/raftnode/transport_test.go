package raftnode

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// A follower whose disk hangs takes no request. The leader pauses its writes for as long as it waits for it.
func TestTimeoutNowDoesNotWaitForTheTransportTimeout(t *testing.T) {
	cfg := DefaultConfig()
	cfg.ElectionTimeout, cfg.TransportTimeout = 20*time.Millisecond, time.Hour
	open := func() *transport {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		return newTransport(tcpPeers{Listener: ln}, ln.Addr().String(), cfg, &hclogger{log: quiet()})
	}
	leader, stalled := open(), open()
	defer func() { require.NoError(t, errors.Join(leader.Close(), stalled.Close())) }()

	err := leader.TimeoutNow("stalled", stalled.LocalAddr(), new(raft.TimeoutNowRequest), new(raft.TimeoutNowResponse))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
}
