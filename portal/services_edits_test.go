package portal_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

const shopService = "/v1/naming/services/shop"

func TestServiceSettingsInTwoTabs(t *testing.T) {
	t.Parallel()
	const settings = "/portal/services/shop?area=default&show=settings"
	server := portaltest.Start(t)
	server.Do("PUT", shopService, `{"owner":"nobody","check":{"type":"http","target":"/up","headers":{"Authorization":["sesame"]}}}`)
	server.EnableAuth()
	server.AddUser("ann", "allow read,admin service/default/shop*")

	a := server.OpenAs("ann", settings)
	b := a.OpenTab(settings)
	b.Fill("Owner", "team b")
	a.Fill("Owner", "team a")
	a.Fill("Description", "sells things")
	a.Click("Save")
	a.WaitText("Saved")

	waitIn(b, ".conflict", "team a")
	b.WaitFor(`document.querySelector('form button.main').disabled`)
	b.Click("Continue with my changes")
	b.Click("Save")
	b.WaitText("Saved")
	require.Contains(t, server.Do("GET", "/v1/naming/services", ""), `"owner":"team b","description":"sells things"`)

	// The check still has its secret.
	headers := make(chan string, 1)
	instance := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case headers <- r.Header.Get("Authorization"):
		default:
		}
	}))
	defer instance.Close()
	port := instance.URL[len("http://127.0.0.1:"):]
	server.Do("POST", "/v1/naming/instances", `{"instances":[{"service":"shop","addresses":["127.0.0.1"],"port":`+port+`,"persistent":true}]}`)
	require.Equal(t, "sesame", <-headers)
}

func TestServiceInstanceIsEdited(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	register := func(zone string) {
		server.Do("POST", "/v1/naming/instances", `{"instances":[{"service":"shop","id":"db","addresses":["127.0.0.1"],"port":5432,
			"weight":3,"zone":"`+zone+`","metadata":{"role":"main"},"persistent":true,"checks":[{"type":"static"}]}]}`)
	}
	register("a")
	server.Do("PUT", shopService+"/instances/db/edit", `{"weight":0}`)

	page := server.Open("/portal/services/shop?area=default")
	page.Click("Select db")
	page.Click("Bring online …")
	page.WaitText("These have no such override, and stay as they are: db")
	page.Click("Cancel")

	page.Click("db")
	page.Click("Edit …")
	page.WaitText("Remove the override first.")
	page.Click("Cancel")
	page.Click("Remove override …")
	page.Click("Remove")
	page.WaitGone("Override by")

	page.Click("Edit …")
	page.Fill("Port", "5433")
	register("b")
	page.Click("Continue with my changes")
	page.Picture("services-edit")
	page.Click("Save")
	page.WaitText("db was saved.")
	require.Regexp(t, `"id":"db","addresses":\["127.0.0.1"\],"port":5433,"weight":3,"zone":"b","metadata":{"role":"main"},"persistent":true.*"static"`,
		server.Do("GET", shopService+"/instances", ""))
}
