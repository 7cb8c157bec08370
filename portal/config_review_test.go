package portal_test

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// A second user requires review, and publishes a draft only as the page has shown it.
func TestConfigReview(t *testing.T) {
	t.Parallel()
	const item = configAPI + "/items/default/shop/greeting"
	server := portaltest.Start(t)
	server.Do("POST", item+"/publish", `{"content":"Welcome!"}`)
	server.Do("PUT", configAPI+"/groups/shop", `{"description":"The shop"}`)
	tokenOf := func(user string) string {
		server.Do("PUT", "/v1/auth/users/"+user, `{"roles":["root"]}`)
		return regexp.MustCompile(`nqt_\w+`).FindString(server.Do("POST", "/v1/auth/tokens", `{"name":"t","user":"`+user+`"}`))
	}
	asAnn, bob := "?access_token="+tokenOf("ann"), tokenOf("bob")
	server.Do("PUT", "/v1/auth/users/anonymous", `{"roles":["system:reader"]}`)
	server.Do("POST", "/v1/auth/enable", `{"password":"secret"}`)

	page := server.Open("/portal/config/shop?area=default")
	page.Click("Log in")
	page.Fill("Or an API token", bob)
	page.ClickOn("dialog button.main")
	page.WaitText("Log out")
	page.Click("Settings …")
	page.ClickOn("dialog input[type=checkbox]")
	page.Click("Save")
	page.WaitGone("Included groups")
	require.Contains(t, server.Do("GET", configAPI+"/groups", ""), `"description":"The shop","review":true`)

	server.Do("PUT", item+"/draft"+asAnn, `{"content":"Hello!"}`)
	page.Go("/portal/config?show=drafts")
	page.WaitText("+Hello!")
	page.WaitText("Draft by ann")
	page.Click("Publish …")
	server.Do("PUT", item+"/draft"+asAnn, `{"content":"Go away!"}`)
	page.Expect("409")
	page.Expect("412")
	page.ClickOn("dialog button.main")
	page.WaitText("Nothing was published")
	require.Equal(t, "Welcome!", published(server, "default/shop/greeting"))

	page.Click("Cancel")
	page.WaitText("+Go away!")
	page.Click("Publish …")
	page.ClickOn("dialog button.main")
	page.WaitText("No drafts are waiting.")
	require.Equal(t, "Go away!", published(server, "default/shop/greeting"))

	server.Do("PUT", item+"/draft"+asAnn, `{"content":"Bye\r\u202e!"}`)
	page.Go("/portal/config?show=drafts")
	page.WaitText(`+Bye\u000d\u202e!`)

	page.Go("/portal/config/shop/greeting?area=default")
	page.WaitText("Group shop requires review")
	page.Click("Delete …")
	page.WaitText("This change replaces the draft by ann.")
	page.Expect("greeting?which=draft") // the page may still ask for the draft that the deletion replaces
	page.ClickOn(forceOption)
	page.Click("Save as draft")
	page.WaitText("Deletion drafted by http:bob")
	page.Go("/portal/config?show=drafts")
	page.WaitText("Another user must publish your change.")
}
