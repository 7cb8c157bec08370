package portal_test

import (
	"context"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/portal/portaltest"
	"nekoq/server"
	"nekoq/services/access/api"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/testkit/wait"
)

// Over TLS the portal uses HTTP/2, runs streams alongside requests, and keeps its session.
func TestOverTLS(t *testing.T) {
	t.Parallel()
	cfg := configs.Default()
	cfg.Node.DataDir = ""
	cfg.HTTP.Listen, cfg.Native.Listen, cfg.Etcd.Listen, cfg.NATS.Listen, cfg.DNS.Listen = "127.0.0.1:0", "127.0.0.1:0", "", "", ""
	cfg.TLS.HTTP = tlsdoor.Required
	a, err := server.New(cfg, server.Deps{Log: io.Discard})
	require.NoError(t, err)
	require.NoError(t, a.Start(t.Context()))
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
		defer cancel()
		require.NoError(t, a.Stop(ctx))
	})

	c, err := client.New(client.Config{Endpoints: []string{"in-process"}, Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return a.Dial(ctx) }})
	require.NoError(t, err)
	defer c.Close()

	page := portaltest.At(t, "https://"+a.HTTPAddr().String()).Open("/portal/keys/greeting")
	page.Expect("401")
	overwrite(page, "hello")
	page.HoldResponsesUntil("/kv/greeting") // or a background read asks for the login first
	_, err = client.Call(t.Context(), c, &api.Enable, &api.EnableRequest{Password: "secret"})
	require.NoError(t, err)
	page.Click("Create")
	page.WaitText("Authentication is required")
	page.Fill("User", "root")
	page.Fill("Password", "secret")
	page.ClickOn("dialog button.main")
	page.WaitText("revision 2")
	page.Go("/portal/keys/greeting")
	page.WaitText("revision 2")
	require.Equal(t, "h2", portaltest.Eval[string](page, "performance.getEntriesByType('navigation')[0].nextHopProtocol"))
}
