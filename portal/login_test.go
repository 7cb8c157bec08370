package portal_test

import (
	"regexp"
	"testing"

	"nekoq/portal/portaltest"
)

// Enabling authentication while a user is typing does not lose the input.
func TestLogIn(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/keys/greeting")
	page.Expect("401")
	overwrite(page, "hello")
	page.HoldResponsesUntil("/kv/greeting") // or a background read asks for the login first
	server.Do("POST", "/v1/auth/enable", `{"password":"secret"}`)

	page.Click("Create")
	page.WaitText("Authentication is required")
	page.Fill("User", "root")
	page.Fill("Password", "wrong")
	page.ClickOn("dialog button.main")
	page.WaitText("wrong user name or password")
	page.Fill("Password", "secret")
	page.ClickOn("dialog button.main")
	page.WaitText("revision 2")
	page.WaitText("Log out")
}

// The root user of a new cluster has only a token, and anonymous access must not hide the login.
func TestTokenLoginWithAnonymousAccess(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/auth/roles/lookup", `{"rules":["allow read service via dns"]}`)
	server.Do("PUT", "/v1/auth/users/anonymous", `{"roles":["lookup"]}`)
	server.Do("PUT", "/v1/auth/users/ann", `{"roles":["root"]}`)
	token := regexp.MustCompile(`nqt_\w+`).FindString(server.Do("POST", "/v1/auth/tokens", `{"name":"t","user":"ann"}`))
	page := server.Open("/portal/keys/greeting")
	page.Expect("401")
	overwrite(page, "hello")
	page.HoldResponsesUntil("/kv/greeting") // or a background read asks for the login first
	server.Do("POST", "/v1/auth/enable", `{"password":"secret"}`)

	page.Click("Create")
	page.Fill("Or an API token", token)
	page.ClickOn("dialog button.main")
	page.WaitText("Log out")
}

// A user who may neither read the cluster's status nor watch changes still sees current figures.
func TestFiguresWithFewPermissions(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	for _, service := range []string{"shop", "hidden"} {
		server.Do("POST", "/v1/naming/instances", `{"forever":true,"instances":[{"service":"`+service+`","id":"a","addresses":["127.0.0.1"],"port":80}]}`)
	}
	server.Do("PUT", "/v1/auth/roles/shop", `{"rules":["allow * service/default/shop"]}`)
	server.Do("PUT", "/v1/auth/users/ann", `{"roles":["shop"]}`)
	server.Do("PUT", "/v1/auth/users/anonymous", `{"roles":["shop"]}`)
	token := regexp.MustCompile(`nqt_\w+`).FindString(server.Do("POST", "/v1/auth/tokens", `{"name":"t","user":"ann"}`))
	server.Do("POST", "/v1/auth/enable", `{"password":"secret"}`)

	page := server.Open("/portal/services")
	page.Expect("401")
	page.Expect("403")
	page.Click("Log in")
	page.Fill("Or an API token", token)
	page.ClickOn("dialog button.main")
	page.WaitFor(`performance.getEntriesByType('navigation')[0].type === 'reload'`)
	page.WaitText("1 service, healthy")

	server.Do("PUT", "/v1/naming/services/shop/instances/a/edit", `{"drain":true}`)
	page.WaitText("shop has no healthy instance")

	page.Go("/portal/")
	page.WaitText("1 service has no healthy instance")
	page.WaitText("some items hidden by permissions")

	page.Go("/portal/services")
	waitIn(page, "footer", "some items hidden by permissions")
}
