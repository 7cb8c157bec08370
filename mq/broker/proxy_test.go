package broker_test

import (
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	audit "nekoq/services/audit/api"
	"nekoq/services/testkit/wait"
)

// elsewhere dials from another host than the nodes have.
var elsewhere = &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}

func TestWebSocketClientsKeepTheirAddress(t *testing.T) {
	t.Parallel()
	web := freeAddr(t)
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.WebSocket.Listen = web })
	browser, err := dialNATS("ws://"+web, nats.SetCustomDialer(elsewhere))
	require.NoError(t, err)
	defer browser.Close()
	require.Equal(t, browser.LocalAddr(), n.nats().Connections[0].Address)

	js, err := jetstream.New(browser, patientAPI)
	require.NoError(t, err)
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "own"})
	require.NoError(t, err)
	wait.For(t, "the audit has the address", func() bool {
		found := call(n, &audit.List, &audit.ListRequest{Filter: audit.Filter{Kind: "topic", Name: "own"}})
		return len(found.Lines) == 1 && found.Lines[0].From == "127.0.0.2"
	})
}

// It is not parallel, because the flood must end before a silent connection times out.
func TestRoutePortFloodDoesNotEvictMembers(t *testing.T) {
	routes := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: startThree(t)[0].nats().RoutesPort}

	// A silent connection also times out, so a slow flood is repeated.
	wait.For(t, "the oldest connection, which is from a member's host, reaches the server", func() bool {
		var conns []net.Conn
		for _, from := range append([]*net.Dialer{{}}, slices.Repeat([]*net.Dialer{elsewhere}, 300)...) {
			conn, err := from.Dial("tcp", routes.String())
			require.NoError(t, err)
			defer conn.Close()
			conns = append(conns, conn)
		}
		member, evicted := conns[0], conns[1]
		response, _ := io.ReadAll(evicted)
		require.Empty(t, response)

		_, _ = member.Write([]byte(`CONNECT {"user":"nekoq","pass":"another cluster"}` + "\r\n"))
		response, _ = io.ReadAll(member)
		return strings.Contains(string(response), "Authorization Violation")
	})
}

func TestWebSocketAllowsConfiguredOrigins(t *testing.T) {
	t.Parallel()
	web := freeAddr(t)
	startNode(t, server.Deps{}, func(cfg *configs.Config) {
		cfg.WebSocket.Listen, cfg.WebSocket.Origins = web, []string{"https://shop.example"}
	})
	connect := func(origin string) (*nats.Conn, error) {
		return dialNATS("ws://"+web, nats.WebSocketConnectionHeaders(map[string][]string{"Origin": {origin}}))
	}

	page, err := connect("https://shop.example")
	require.NoError(t, err)
	page.Close()
	_, err = connect("https://other.example")
	require.Error(t, err)
}
