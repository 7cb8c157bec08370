package consul

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
)

func TestALegacyTokenIsAwaitedForALimitedTime(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		upgraded := time.Now().Add(accessorTimeout * 3 / 2)
		server := loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/v1/acl/token/a":
				_, _ = io.WriteString(w, `"token"`)
			case r.URL.Path != "/v1/acl/tokens":
				http.Error(w, "Missing token ID", http.StatusBadRequest)
			case time.Now().Before(upgraded):
				_, _ = io.WriteString(w, `[{"AccessorID": ""}]`)
			default:
				_, _ = io.WriteString(w, `[{"AccessorID": "a"}]`)
			}
		}))
		c := &client{base: server.URL, http: loopback.Client(t)}
		var cache aclCache[string]

		_, _, err := cache.read(t.Context(), c, "acl/tokens", "acl/token/")
		require.Equal(t, errs.FailedPrecond, errs.CodeOf(err))
		require.ErrorContains(t, err, "no accessor ID after 30s")

		tokens, _, err := cache.read(t.Context(), c, "acl/tokens", "acl/token/")
		require.NoError(t, err)
		require.Equal(t, []string{"token"}, tokens)
	})
}
