package backup

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/recovery"
	"nekoq/services/backup/api"
	"nekoq/services/datafile"
)

func TestTheMonitorRespondsAsTheStatusDoes(t *testing.T) {
	dir := t.TempDir()
	handler := monitorHandler(dir)
	request := func(method, path string) *httptest.ResponseRecorder {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequest(method, path, nil))
		return response
	}

	require.Equal(t, http.StatusServiceUnavailable, request("GET", "/healthz").Code)
	require.Contains(t, request("GET", "/metrics").Body.String(), "\nnekoq_standby_failing 1\n")
	require.Equal(t, http.StatusMethodNotAllowed, request("POST", "/healthz").Code)

	// A promoted standby passes the check without a follower.
	require.NoError(t, datafile.SaveJSON(filepath.Join(dir, "standby.json"), recovery.Standby{Promoted: &api.Restored{}}))
	require.Equal(t, http.StatusOK, request("GET", "/healthz").Code)
	require.Contains(t, request("GET", "/metrics").Body.String(), "\nnekoq_standby_failing 0\n")
}
