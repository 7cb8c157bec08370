package server_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	numgen "nekoq/numgen/api"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func TestAGeneratorWaitsAfterARestoreUntilItIsSet(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		old, _ := startSwitch(t, "", nil)
		create := numgen.CreateRequest{Name: "invoices", Kind: "sequence", Options: numgen.Options{AfterRestore: "wait"}}
		_, err := old.Client().Numgen().Create(t.Context(), create)
		require.NoError(t, err)
		_, err = old.Client().Numgen().IDs(t.Context(), "invoices", 5)
		require.NoError(t, err)

		dir := t.TempDir()
		report, err := restoreBackup(t, takeBackup(t, old.Client()), dir)
		require.NoError(t, err)
		require.Len(t, report.Counters, 1)
		require.EqualValues(t, 5, report.Counters[0].Last)

		restored, _ := startSwitch(t, dir, nil)
		isReported := func() bool {
			return strings.Contains(serveBody(restored.App(), "GET", "/v1/system/attention", nil).Body.String(), "ids_waiting")
		}
		takeForOrder := func() string {
			request := httptest.NewRequest(http.MethodPost, "/v1/numgen/generators/invoices/ids", nil)
			request.Header.Set("Idempotency-Key", "order-17")
			response := httptest.NewRecorder()
			restored.App().Handler().ServeHTTP(response, request)
			return response.Body.String()
		}
		wait.For(t, "a notice names the generator", isReported)
		require.Contains(t, takeForOrder(), "its last known number is 5")

		_, err = restored.Client().Numgen().Set(t.Context(), numgen.SetRequest{Name: "invoices", Next: 9})
		require.NoError(t, err)
		require.Contains(t, takeForOrder(), `["9"]`, "the order's key must not keep the error")
		wait.For(t, "the notice is gone", func() bool { return !isReported() })
	})
}
