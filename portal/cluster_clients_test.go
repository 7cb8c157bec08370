package portal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

func TestListAndUnblockClients(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("POST", "/v1/system/clients/refuse", `{"name":"shop","for":"10m"}`)

	page := server.Open("/portal/cluster/local/clients")
	page.WaitText("Blocked clients")
	page.WaitText("anonymous")
	page.CheckAccess()

	page.Click("Unblock …")
	page.Click("Unblock")
	page.WaitGone("Blocked clients")
	require.NotContains(t, server.Do("GET", "/v1/system/clients", ""), "shop")

	page.Click("Block …")
	page.WaitText("Block 127.0.0.1?")
}
