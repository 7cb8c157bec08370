package portal_test

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

func TestConfigUnsavedTextInTwoTabs(t *testing.T) {
	t.Parallel()
	const greeting = "/portal/config/shop/greeting?area=default"
	server := shopServer(t)
	b := server.Open(greeting)
	a := b.OpenTab(greeting)
	write(a, " A")
	a.WaitText("Unsaved changes")
	write(b, " B")
	b.Click("Review and publish …")
	b.Click("Publish")
	b.WaitText("Release 2 is live")
	require.Equal(t, "Welcome! B", published(server, "default/shop/greeting"))

	a.Close()
	a = b.OpenTab(greeting)
	waitValue(a, "Welcome! A")
	waitIn(a, ".conflict", "Welcome! B")

	// A saves a draft while B has other text.
	write(b, "B")
	a.Click("Continue with my changes")
	a.Click("Save as draft")
	waitIn(b, ".conflict", "Welcome! A")
	b.Click("Continue with my changes")
	b.Click("Review and publish …")
	waitIn(b, "dialog", "The saved draft is discarded.")
	waitIn(b, "dialog", "Welcome! A")
	b.Picture("config-replaced-draft")
	b.Expect("which=draft") // the page may still ask for the draft that ends
	b.Click("Publish")
	b.WaitText("Release 3 is live")
	require.Equal(t, "Welcome! BB", published(server, "default/shop/greeting"))
	require.NotContains(t, server.Do("GET", configAPI+"/items/default/shop/greeting", ""), `"draft"`)
}

// The user has rights to some keys of a group, and may only draft.
func TestConfigRejectedReleaseKeepsTheDraft(t *testing.T) {
	t.Parallel()
	const item = configAPI + "/items/default/shop/greeting"
	server := shopServer(t)
	server.EnableAuth()
	server.AddUser("ann", "allow read,draft config/default/shop/greet*")
	page := server.OpenAs("ann", "/portal/config/shop/greeting?area=default")
	page.Expect("403")
	write(page, " One")
	page.Click("Save as draft")
	page.WaitText("Draft by")

	write(page, " Two")
	page.Click("Review and publish …")
	page.Click("Publish")
	waitIn(page, "dialog [role=alert]", "may not write config/")
	require.Contains(t, server.Do("GET", item+"?which=draft", ""), `"content":"Welcome! One"`)
}

// The user may not run a transaction.
func TestConfigReleaseEndsDraftAndCanaryWithRightsToOneGroup(t *testing.T) {
	t.Parallel()
	const item = configAPI + "/items/default/shop/motto"
	server := portaltest.Start(t)
	server.EnableAuth()
	server.AddUser("ann", "allow read,write config/default/shop/*")
	server.Do("PUT", item+"/gray/beta", `{"content":"beta","rule":{"percent":5}}`)

	page := server.OpenAs("ann", "/portal/config/shop/motto?area=default")
	write(page, "one")
	page.Click("Save as draft")
	page.WaitText("Draft by")
	write(page, " two")
	page.Click("Review and publish …")
	page.Click("End the canary release, so that its clients also receive this")
	page.ExpectRecovery("/v1/txn")
	page.Expect("/v1/txn")
	page.Expect("which=draft") // the page may still ask for the draft that ends
	page.Click("Publish")
	page.WaitText("default/shop/motto was published.")

	require.Equal(t, "one two", published(server, "default/shop/motto"))
	require.NotRegexp(t, `"draft":|"beta"`, server.Do("GET", item, ""))
}

func TestConfigEditOfAStaleDraftNeedsForce(t *testing.T) {
	t.Parallel()
	const item = configAPI + "/items/default/shop/motto"
	server := portaltest.Start(t)
	server.Do("PUT", item+"/draft", `{"content":"old"}`)
	server.Do("POST", item+"/publish", `{"content":"hotfix"}`)

	page := server.Open("/portal/config/shop/motto?area=default")
	write(page, " and new")
	page.Click("Review and publish …")
	page.Click("Some clients (canary release)")
	require.False(t, portaltest.Eval[bool](page, canConfirm), "an edit of a stale draft should need force")
	page.ClickOn(forceOption)
	page.Expect("which=draft") // the page may still ask for the draft that ends
	page.Click("Start canary release")
	page.WaitFor(noDialog)
	require.Contains(t, server.Do("GET", item+"?which=gray:first", ""), `"content":"old and new"`)
}

func TestConfigDeletionNamesWhatIsLost(t *testing.T) {
	t.Parallel()
	const item = configAPI + "/items/default/mailer/smtp.toml"
	server := shopServer(t)
	server.Do("PUT", item+"/gray/beta", `{"rule":{"percent":5},"content":"port = 26"}`)
	page := server.Open("/portal/config/mailer/smtp.toml?area=default")
	requireNamed := func() {
		waitIn(page, "dialog", "The release scheduled for")
		waitIn(page, "dialog", "The canary release beta (5% of clients)")
		require.False(t, portaltest.Eval[bool](page, canConfirm), "losing the scheduled release should need force")
	}
	page.Click("Delete …")
	requireNamed()
	page.Picture("config-delete")

	server.Do("PUT", item+"/draft/deletion", `{}`)
	page.Go("/portal/config?show=drafts")
	page.Click("Delete …")
	requireNamed()
	page.ClickOn(forceOption)
	page.Click("Delete")
	page.WaitText("default/mailer/smtp.toml was deleted.")
	require.Contains(t, server.Do("GET", configAPI+"/items?group=mailer&has=deleted", ""), "smtp.toml")
}

// Each dialog keeps what somebody else changes while it is open, and what it does not show.
func TestConfigDialogsShowConflicts(t *testing.T) {
	t.Parallel()
	const item = configAPI + "/items/eu/shop/app.yaml"
	const labels = `"labels":{"team":["data platform, north"]}`
	server := shopServer(t)
	server.Do("PUT", configAPI+"/scopes/office", `{"area":"eu","priority":7,"rule":{"percent":5}}`)
	page := server.Open("/portal/config/shop/app.yaml?area=eu")
	saveAfter := func(method, path, body string) {
		server.Do(method, path, body)
		page.Click("Continue with my changes")
		page.Click("Save")
		page.WaitFor(noDialog)
	}

	page.Click("Edit rule …")
	page.Fill("Labels", "gold")
	page.WaitText(`"gold" is not a label`)
	page.Click("Save")
	page.Fill("Labels", "tier=gold")
	page.Fill("Percentage of clients", "20")
	saveAfter("PUT", item+"/gray/canary", `{"rule":{"percent":10,`+labels+`}}`)
	require.Contains(t, server.Do("GET", item, ""), `"rule":{`+labels+`,"percent":20`)

	page.Click("Settings …")
	page.Fill("Description", "mine")
	saveAfter("PATCH", item, `{"schema":"{}"}`)
	require.Regexp(t, `"description":"mine".*"content":"{}"`, server.Do("GET", item+"?which=schema", ""))

	page.Click("All items of shop")
	page.WaitText("Effective configuration")
	page.Click("Settings …")
	page.Fill("Description", "mine")
	saveAfter("PUT", configAPI+"/groups/shop", `{"quotes":["mailer"]}`)
	require.Contains(t, server.Do("GET", configAPI+"/groups", ""), `"description":"mine","quotes":["mailer"]`)

	page.Go("/portal/config?show=areas")
	page.Click("Edit us")
	page.Fill("Description", "mine")
	saveAfter("PATCH", "/v1/warehouse/areas/us", `{"parent":"eu"}`)
	require.Regexp(t, `"parent":"eu".*"description":"mine"`, server.Do("GET", "/v1/warehouse/areas/us", ""))

	page.Click("Edit office")
	page.Choose("Assigned area", "us")
	saveAfter("PUT", configAPI+"/scopes/office", `{"area":"eu","priority":7,"rule":{`+labels+`}}`)
	require.Regexp(t, `"priority":7,.*"data platform, north".*"area":"us"`, server.Do("GET", configAPI+"/scopes", ""))
}

func TestConfigImportDoesWhatItsPreviewSays(t *testing.T) {
	t.Parallel()
	const path = "default/shop/password"
	archive, err := os.Create(filepath.Join(t.TempDir(), "shop.zip"))
	require.NoError(t, err)
	entries := zip.NewWriter(archive)
	entry, err := entries.Create(path)
	require.NoError(t, err)
	_, err = entry.Write([]byte("imported"))
	require.NoError(t, err)
	require.NoError(t, entries.Close())
	require.NoError(t, archive.Close())

	server := portaltest.Start(t)
	page := server.Open("/portal/config")
	page.Click("Import …")
	page.Upload("Archive", archive.Name())
	page.Click("Preview")
	page.WaitText("1 item to import:")
	server.Do("POST", configAPI+"/items/"+path+"/publish", `{"content":"sesame","secret":true}`)
	page.Click("Publish all")
	page.WaitText("Nothing was imported")

	page.Choose("Existing items", "skip")
	page.Click("Preview")
	page.WaitText("No changes: the items exist already.")

	page.Choose("Existing items", "overwrite")
	page.Click("Save the items as drafts, and publish nothing")
	page.Click("Preview")
	page.Click("Import as drafts")
	page.WaitText("1 item was imported.")
	requireStoredSecret(t, server, path, "release", "sesame")
	requireStoredSecret(t, server, path, "draft", "imported")
}
