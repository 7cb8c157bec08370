package portal_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

const (
	noDialog     = `!document.querySelector('dialog')`
	secretOption = "dialog label.row input[type=checkbox]:not([name=force])"
)

// requireStoredSecret checks that a content of an item is secret, and has the given text.
func requireStoredSecret(t *testing.T, server *portaltest.Server, path, which, text string) {
	t.Helper()
	var item struct {
		Content string
		Secret  bool
	}
	require.NoError(t, json.Unmarshal([]byte(server.Do("GET", configAPI+"/items/"+path+"?reveal=true&which="+which, "")), &item))
	require.Equal(t, text, item.Content)
	require.True(t, item.Secret, "the %s of %s should be secret", which, path)
}

// A user who may not reveal a secret takes a new value through every stage, and is never told that the versions are equal.
func TestConfigSecretThroughEveryStage(t *testing.T) {
	t.Parallel()
	const path = "default/shop/db.json"
	server := portaltest.Start(t)
	server.Do("POST", configAPI+"/items/"+path+"/publish", `{"content":"[1]","secret":true}`)
	server.EnableAuth()
	server.AddUser("ann", "allow read,write config/default/shop/*")
	page := server.OpenAs("ann", "/portal/config/shop/db.json?area=default")
	saveDraft := func(text string) {
		page.WaitText("Clients do not see your changes")
		write(page, text)
		page.Click("Save as draft")
		page.WaitText("Draft by")
		page.Click("Review and publish …")
		waitIn(page, "dialog .sides", " differ.")
	}

	saveDraft("2")
	page.Click("Some clients (canary release)")
	page.Picture("config-secret-review")
	page.Click("Start canary release")
	page.WaitFor(noDialog)
	requireStoredSecret(t, server, path, "gray:first", "2")

	page.WaitText("Clients do not see your changes")
	page.Click("Promote …")
	waitIn(page, "dialog .sides", " differ.")
	page.Click("Publish")
	page.WaitText("Release 2 is live")
	requireStoredSecret(t, server, path, "release", "2")

	page.Click("Release 1")
	page.WaitText("The values may differ.")
	asRoot := server.OpenAs("root", portaltest.Eval[string](page, "location.pathname + location.search"))
	asRoot.WaitText("The values differ.")
	page.Click("Roll back to release 1 …")
	waitIn(page, "dialog .sides", " differ.")
	page.Click("Roll back")
	page.WaitText("Release 3 is live")
	requireStoredSecret(t, server, path, "release", "[1]")

	page.Click("Release 1")
	page.WaitText("The values are equal.")
	page.Click("← Back to the editor")

	saveDraft("4")
	page.Click("All clients, at a scheduled time")
	page.Click("Schedule release")
	page.WaitFor(noDialog)
	requireStoredSecret(t, server, path, "scheduled", "4")

	server.Do("PUT", configAPI+"/items/"+path+"/draft", `{"content":"5"}`)
	page.Go("/portal/config/shop?area=default")
	page.Click("Review and publish …")
	waitIn(page, "dialog .sides", " differ.")
	page.Click("Publish")
	page.WaitText("1 draft was published.")
	requireStoredSecret(t, server, path, "release", "5")
}

func TestConfigDraftBecomesSecret(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/config/shop/token?area=default")
	write(page, "one")
	page.Click("Save as draft")
	page.WaitText("Draft by")
	page.Click("Review and publish …")
	page.ClickOn(secretOption)
	page.Expect("which=draft") // the page may still ask for the draft that ends
	page.Click("Publish")
	page.WaitText("Release 1 is live")
	requireStoredSecret(t, server, "default/shop/token", "release", "one")
	require.NotContains(t, server.Do("GET", configAPI+"/items/default/shop/token", ""), `"draft"`)

	page.Go("/portal/config/shop/password?area=default")
	page.Click("Store as a secret")
	write(page, "two")
	page.Picture("config-secret-editor")
	page.Click("Save as draft")
	page.WaitText("Draft by")
	requireStoredSecret(t, server, "default/shop/password", "draft", "two")
}

// The user may read what eu inherits, but not the items of default.
func TestConfigOverridesWithRightsToOneArea(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	server.Do("POST", configAPI+"/items/default/shop/db.password/publish", `{"content":"sesame","secret":true}`)
	server.EnableAuth()
	server.AddUser("ann", "allow read,write config/eu/shop/*")

	page := server.OpenAs("ann", "/portal/config/shop/db.password?area=eu")
	write(page, "for Europe")
	page.Click("Save as draft")
	page.WaitText("Draft by")
	page.Click("Review and publish …")
	page.WaitFor(`document.querySelector('` + secretOption + `').checked`)
	page.Click("Publish")
	page.WaitText("Release 1 is live")
	requireStoredSecret(t, server, "eu/shop/db.password", "release", "for Europe")

	page.Click("greeting")
	waitValue(page, "Welcome!")

	page.Click("All items of shop")
	waitIn(page, ".levels", "Welcome!")
	page.Click("Export …")
	page.Expect("403")
	page.Click("Download")
	waitIn(page, "dialog [role=alert]", "may not")

	page = server.OpenAs("root", "/portal/config?show=compare&left_group=shop&right_area=eu")
	page.WaitText("The values differ.")
}

func TestConfigStoresOnlyTheTextOfPlainItems(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	server.Do("POST", configAPI+"/items/default/shop/db.password/publish", `{"content":"sesame","secret":true}`)
	page := server.Open("/portal/config/shop/db.password?area=default")
	page.Click("Reveal")
	waitValue(page, "sesame")
	write(page, "-classified")

	page.Click("flags.json")
	waitValue(page, "checkout")
	page.Click("Store as a secret")
	write(page, " classified")

	page.Click("greeting")
	waitValue(page, "Welcome!")
	write(page, " harmless")

	// The item is inherited here, so nobody has decided yet whether it is secret.
	page.Choose("Area", "us")
	page.WaitText("us inherits this value")
	write(page, " classified")
	page.WaitText("Unsaved changes")

	page.Go("/portal/ids")
	require.Equal(t, 1, page.LeaveWarnings())
	stored := portaltest.Eval[string](page, `JSON.stringify([{...localStorage}, {...sessionStorage}])`)
	require.Contains(t, stored, "harmless")
	require.NotContains(t, stored, "classified")
	require.NotContains(t, stored, "sesame")
}
