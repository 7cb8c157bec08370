package portal_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/services/localswitch"
)

func TestFiles(t *testing.T) {
	door := localswitch.ForTest(t).Handler()
	get := func(path string, header ...string) *httptest.ResponseRecorder {
		req := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
		for i := 0; i < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		res := httptest.NewRecorder()
		door.ServeHTTP(res, req)
		return res
	}

	for _, path := range []string{"/", "/portal"} {
		res := get(path)
		require.Equal(t, http.StatusFound, res.Code)
		require.Equal(t, "/portal/", res.Header().Get("Location"))
	}

	// Any address that is no file is the page, which shows what the address names.
	require.Equal(t, get("/portal/").Body.String(), get("/portal/keys/app/x?filter=y").Body.String())
	require.Contains(t, get("/portal/").Header().Get("Content-Security-Policy"), "default-src 'none'")
	for _, path := range []string{"/portal/ui/no.js", "/portal/ui/../portal.go", "/portal/lib/packages.txt"} {
		require.Equal(t, http.StatusNotFound, get(path).Code, path)
	}

	plain, zipped := get("/portal/ui/shell.js"), get("/portal/ui/shell.js", "Accept-Encoding", "gzip")
	require.Equal(t, "text/javascript; charset=utf-8", plain.Header().Get("Content-Type"))
	require.Equal(t, "gzip", zipped.Header().Get("Content-Encoding"))
	require.Less(t, zipped.Body.Len(), plain.Body.Len()/2)
	require.Equal(t, http.StatusNotModified, get("/portal/ui/shell.js", "If-None-Match", plain.Header().Get("ETag")).Code)
}

func TestPortalCanBeDisabled(t *testing.T) {
	sw, err := localswitch.Start(t.Context(), localswitch.Options{Change: func(c *configs.Config) { c.Services.Portal = false }})
	require.NoError(t, err)
	defer func() { require.NoError(t, sw.Stop(t.Context())) }()

	for _, path := range []string{"/portal/", "/manual/"} {
		res := httptest.NewRecorder()
		sw.Handler().ServeHTTP(res, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
		require.Equal(t, http.StatusServiceUnavailable, res.Code, path)
		require.Contains(t, res.Body.String(), "services.portal = false")
	}
}
