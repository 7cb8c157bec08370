package broker

import (
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/filter"
)

func TestDisconnectReachesUnlistedClients(t *testing.T) {
	srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true})
	require.NoError(t, err)
	srv.Start()
	defer srv.Shutdown()
	require.True(t, srv.ReadyForConnections(time.Minute))
	for i := range maxListedConnections + 1 {
		conn, err := nats.Connect("", nats.InProcessServer(srv), nats.NoReconnect(), nats.Timeout(time.Minute), nats.Name(strconv.Itoa(i)))
		require.NoError(t, err)
		t.Cleanup(conn.Close)
	}

	d := &Door{parts: &parts{running: &bridge.Running{}, listener: &filter.Listener{}, supervisor: &supervisor{}}}
	b := &bridge.Bridge{}
	b.Instance = &embedded.Instance{Server: srv}
	d.running.SetBridge(b)
	require.Equal(t, 1, d.Disconnect(func(c *api.NATSConnection) bool { return c.Name == strconv.Itoa(maxListedConnections) }))
}
