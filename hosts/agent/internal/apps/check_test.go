package apps

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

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
