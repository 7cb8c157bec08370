// Package portaltest drives the portal in a real browser, as a user would:
//
//	server := portaltest.Start(t)
//	server.Do("PUT", "/v1/warehouse/kv/greeting", "hello")
//	page := server.Open("/portal/keys/greeting")
//	page.Click("Delete …")
//	page.WaitText("Delete this key?")
//
// Every step waits for its target, and fails the test on a timeout. The test also fails if a page has
// logged an unexpected error, left a promise unhandled, kept quiet about a rejected write, or contacted
// another host.
package portaltest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/services/localswitch"
)

// Server is a NekoQ server whose HTTP listener is at URL.
type Server struct {
	URL   string
	t     testing.TB
	token string // root's, after EnableAuth
}

// Start runs a LocalSwitch for one test. change adjusts its settings. If $PORTAL_FILES is set, the pages
// are read from that directory, so that they can be edited without rebuilding the test.
func Start(t testing.TB, change ...func(*configs.Config)) *Server {
	t.Helper()
	sw, err := localswitch.Start(t.Context(), localswitch.Options{Change: func(c *configs.Config) {
		c.Portal.Files = os.Getenv("PORTAL_FILES")
		for _, f := range change {
			f(c)
		}
	}})
	require.NoError(t, err)
	httpServer := httptest.NewServer(sw.Handler())
	t.Cleanup(func() {
		httpServer.CloseClientConnections()
		_ = sw.Stop(t.Context())
		httpServer.Close()
	})
	return At(t, httpServer.URL)
}

// At returns the Server for a node that is already running at url.
func At(t testing.TB, url string) *Server { return &Server{URL: url, t: t} }

// Do sends a request that must succeed, and returns the response body.
func (s *Server) Do(method, path, body string) string {
	s.t.Helper()
	status, respBody := s.Try(method, path, body)
	require.Less(s.t, status, 300, "%s %s: %s", method, path, respBody)
	return respBody
}

// Try sends a request, and returns the status and body of the response.
func (s *Server) Try(method, path, body string) (status int, respBody string) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.URL+path, strings.NewReader(body))
	require.NoError(s.t, err)
	if body != "" && strings.HasPrefix(body, "{") && method != http.MethodPut {
		req.Header.Set("Content-Type", "application/json")
	}
	if s.token != "" {
		req.Header.Set("Authorization", "Bearer "+s.token)
	}
	resp, err := http.DefaultClient.Do(req)
	require.NoError(s.t, err)
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	require.NoError(s.t, err)
	return resp.StatusCode, string(data)
}
