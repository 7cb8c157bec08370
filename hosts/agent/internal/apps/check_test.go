package apps

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

func TestFailedCheckDoesNotQuoteTheResponse(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = io.WriteString(conn, "password=hunter2\r\n\r\n")
			_ = conn.Close()
		}
	}))
	defer server.Close()

	err := probe(t.Context(), server.Listener.Addr().String(), api.CheckSpec{HTTP: "/", Timeout: operation.Duration(wait.Timeout)})
	require.EqualError(t, err, "GET /: the app sent no valid HTTP response")
}

func TestCheckWithHostAndTLS(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "shop.test:8443" || (r.TLS != nil && r.TLS.ServerName != "shop.test") {
			w.WriteHeader(http.StatusMisdirectedRequest)
		}
	})
	plain, secure := httptest.NewServer(handler), httptest.NewUnstartedServer(handler)
	defer plain.Close()
	secure.EnableHTTP2 = true
	secure.StartTLS()
	defer secure.Close()
	run := func(server *httptest.Server, check api.CheckSpec) error {
		check.Timeout = operation.Duration(wait.Timeout)
		return probe(t.Context(), server.Listener.Addr().String(), check)
	}

	require.NoError(t, run(plain, api.CheckSpec{HTTP: "/", Host: "shop.test:8443"}))
	require.NoError(t, run(secure, api.CheckSpec{HTTPS: "/", Host: "shop.test:8443"}))
	require.EqualError(t, run(secure, api.CheckSpec{HTTPS: "/"}), "GET /: status 421")
	require.Error(t, run(plain, api.CheckSpec{HTTPS: "/", Host: "shop.test:8443"}))
}

func TestCheckEndsAStalledHandshake(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		_ = probe(ctx, listener.Addr().String(), api.CheckSpec{HTTPS: "/", Timeout: operation.Duration(time.Hour)})
	}()

	conn, err := listener.Accept()
	cancel()
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(wait.Timeout)))
	_, err = io.ReadAll(conn)
	require.NoError(t, err)
}
