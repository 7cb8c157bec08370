package httpsink

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
)

// lossyConn discards what is written once it is broken, like a proxy that has stopped forwarding.
type lossyConn struct {
	net.Conn
	broken atomic.Bool
}

func (c *lossyConn) Write(data []byte) (int, error) {
	if c.broken.Load() {
		return len(data), nil
	}
	return c.Conn.Write(data)
}

func TestSilentHTTP2ConnectionIsReplaced(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		handler := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		server := &httptest.Server{Listener: loopback.Listen(t), Config: &http.Server{Handler: handler}, EnableHTTP2: true}
		server.StartTLS()
		defer server.Close()

		conns, dial := make(chan *lossyConn, 10), loopback.Transport(t).DialContext
		spec := &api.HTTPSink{URL: api.Credential{Value: server.URL}, Timeout: operation.Duration(pingTimeout * 3 / 4)}
		env := connector.Env{Task: api.Task{Spec: api.Spec{Sink: api.Sink{HTTP: spec}}}}
		env.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			lossy := &lossyConn{Conn: conn}
			conns <- lossy
			return lossy, nil
		}
		s := mustOpen(t, env)
		s.endpoint.Client.Transport.(*http.Transport).TLSClientConfig = server.Client().Transport.(*http.Transport).TLSClientConfig
		write := func() error {
			_, err := s.Write(t.Context(), connector.Batch{Records: []connector.Record{{Data: []byte("{}")}}})
			return err
		}
		require.NoError(t, write())

		// Timeouts leave the connection open. The ping closes it during the third request.
		(<-conns).broken.Store(true)
		for range 3 {
			require.Error(t, write())
			require.Empty(t, conns)
		}
		require.NoError(t, write())
		require.Len(t, conns, 1)
	})
}
