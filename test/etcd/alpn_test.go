package etcd_test

import (
	"crypto/tls"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/services/doors/tlsdoor"
)

func TestProxiesGetHTTP2(t *testing.T) {
	for grpcGo, want := range map[bool]string{false: "h2", true: "http/1.1"} {
		n := node(t, func(c *configs.Config) {
			c.TLS.Etcd, c.Etcd.GRPCGo, c.Node.DataDir = tlsdoor.Optional, grpcGo, t.TempDir()
		})
		succeeds(t)(client(t, n).Get(t.Context(), "k")) // gRPC is served from here on
		agreed := func(offered ...string) string {
			c, err := tls.Dial("tcp", n.EtcdAddr().String(), &tls.Config{NextProtos: offered, InsecureSkipVerify: true})
			require.NoError(t, err)
			defer c.Close()
			return c.ConnectionState().NegotiatedProtocol
		}
		require.Equal(t, want, agreed("h2", "http/1.1"))
		require.Equal(t, "http/1.1", agreed("http/1.1"), "as for a WebSocket")

		res, err := http.Post("http://"+n.EtcdAddr().String()+"/etcdserverpb.KV/Range", "application/grpc", nil)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, http.StatusServiceUnavailable, res.StatusCode)
		require.True(t, res.Close)
	}
}
