package portal_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/portal/portaltest"
)

// A user registers an instance manually, drains it with a reason, and sees the service's history and its consumers.
func TestServices(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t, func(c *configs.Config) { // web-2 sends no heartbeats
		c.Naming.UnhealthyAfter, c.Naming.RemoveAfter = time.Hour, time.Hour
	})
	page := server.Open("/portal/services")
	page.WaitText("No services are registered")
	page.Click("Register …")
	page.Fill("Service", "shop")
	page.Fill("Address", "10.0.0.1")
	page.Fill("Port", "8080")
	page.Choose("Health check", "none")
	page.Click("Register")
	page.WaitText("1 instance receives traffic.")

	// Changes by other clients appear live.
	server.Do("POST", "/v1/naming/instances", `{"instances": [{"service": "shop", "id": "web-2", "addresses": ["10.0.0.2"], "port": 8080, "zone": "b"}]}`)
	page.WaitText("All 2 instances receive traffic.")
	page.Click("10.0.0.1:8080")
	page.WaitText("persistent")
	page.Click("Drain …")
	page.Fill("Reason", "new kernel")
	page.Click("Drain")
	page.WaitText("– new kernel")
	page.CheckAccess()
	page.Picture("services-instance")
	page.Click("Close")
	page.WaitText("1 of 2 instances receive traffic.")
	require.Contains(t, server.Do("GET", "/v1/naming/services/shop/instances", ""), `"web-2"`)
	require.NotContains(t, server.Do("GET", "/v1/naming/services/shop/instances", ""), "10.0.0.1")

	server.Do("GET", "/v1/naming/services/shop/instances?subscriber=till", "")
	page.Go("/portal/services?show=callers")
	page.WaitText("till")
	page.CheckAccess()
	page.Picture("services-callers")
	page.Go("/portal/services/shop?area=default&show=history")
	page.WaitText("web-2")
	page.Picture("services-history")

	page.Click("Settings")
	page.Fill("Owner", "team web")
	page.Click("Save")
	page.WaitText("Saved")
	require.Contains(t, server.Do("GET", "/v1/naming/services", ""), "team web")
}
