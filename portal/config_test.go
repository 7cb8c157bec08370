package portal_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

const configAPI = "/v1/warehouse/config"

// forceOption selects the checkbox that lets a change undo another, and canConfirm tells whether its dialog can go ahead.
const (
	forceOption = "dialog input[name=force]"
	canConfirm  = `!document.querySelector('dialog button.main').disabled`
)

// shopServer has a shop whose configuration is inherited over three levels, with a draft, a gray
// release and a publication to come.
func shopServer(t *testing.T) *portaltest.Server {
	t.Helper()
	server := portaltest.Start(t)
	for _, area := range []string{`{"name":"eu","description":"Europe"}`, `{"name":"eu.north","parent":"eu","description":"Stockholm and Helsinki"}`, `{"name":"us","description":"America"}`} {
		server.Do("POST", "/v1/warehouse/areas", area)
	}

	publish := func(path, content, comment string) {
		server.Do("POST", configAPI+"/items/"+path+"/publish", fmt.Sprintf(`{"content":%q,"comment":%q}`, content, comment))
	}
	publish("default/shop/app.yaml", "port: 8080\ntimeout: 3s\ncurrency: USD\nsearch:\n  engine: plain\n  limit: 20\n", "first one")
	publish("default/shop/app.yaml", "port: 8080\ntimeout: 5s\ncurrency: USD\nsearch:\n  engine: plain\n  limit: 50\n", "more results")
	publish("eu/shop/app.yaml", "port: 8080\ntimeout: 5s\ncurrency: EUR\nsearch:\n  engine: plain\n  limit: 50\n", "euros")
	publish("default/shop/flags.json", `{"checkout": "old", "wishlist": true}`, "")
	publish("default/shop/greeting", "Welcome!", "")
	publish("eu.north/shop/greeting", "Hej!", "")
	publish("default/global/support-mail", "help@example.com", "")
	publish("default/mailer/smtp.toml", "host = \"mail.internal\"\nport = 25\n", "")

	server.Do("PUT", configAPI+"/items/eu/shop/flags.json/draft", `{"content":"{\"checkout\": \"new\", \"wishlist\": true}","comment":"new checkout for Europe"}`)
	server.Do("PUT", configAPI+"/items/eu/shop/app.yaml/gray/canary",
		`{"rule":{"percent":10,"labels":{"tier":["gold"]}},"content":"port: 8080\ntimeout: 5s\ncurrency: EUR\nsearch:\n  engine: fancy\n  limit: 50\n"}`)
	server.Do("POST", configAPI+"/items/default/mailer/smtp.toml/publish", `{"content":"host = \"mail2.internal\"\nport = 25\n","at":"2030-01-01T03:00:00Z","comment":"the move"}`)
	return server
}

// published returns the live version of an item.
func published(s *portaltest.Server, path string) string {
	var item struct{ Content string }
	_ = json.Unmarshal([]byte(s.Do("GET", configAPI+"/items/"+path, "")), &item)
	return item.Content
}

// write puts the cursor at the end of the editor and types.
func write(page *portaltest.Page, text string) {
	page.ClickOn(".editor")
	page.Press(kb.End, chromedp.ModifierCtrl)
	page.Type(text)
}

// A first-time user creates a group with its first value.
func TestConfigFirstValue(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/config")
	page.WaitText("Create the first item")
	page.Picture("config-welcome")
	page.Fill("Group", "shop")
	page.Fill("Key", "app.yaml")
	page.Click("Open the editor")

	page.WaitText("This item does not exist yet")
	page.Settle()
	write(page, "port: [")
	page.WaitText("not valid yaml")
	page.WaitFor(`[...document.querySelectorAll('button')].find((b) => b.innerText === 'Review and publish …').disabled`)
	page.Type("80]")
	page.WaitGone("not valid yaml")
	page.Click("Review and publish …")
	page.WaitText("Current: none")
	page.Click("Publish")

	page.WaitText("Release 1 is live")
	page.WaitFor(`!document.querySelector('dialog')`)
	require.Equal(t, "port: [80]", published(server, "default/shop/app.yaml"))
	page.Click("Configuration")
	page.WaitText("1 item.")

	// A secret one is shown to who asks for it.
	server.Do("POST", configAPI+"/items/default/shop/db.password/publish", `{"content":"sesame","secret":true}`)
	server.Do("POST", configAPI+"/items/default/shop/_internal/publish", `{"content":"sesame","secret":true}`)
	page.Go("/portal/config/shop?area=default")
	page.WaitFor(`/db\.password\s+\(secret\)/.test(document.body.innerText) && /_internal\s+hidden from clients/.test(document.body.innerText)`)
	page.Go("/portal/config/shop/db.password?area=default")
	page.WaitText("This value is secret")
	page.Click("Reveal")
	page.WaitFor(editor + "?.querySelector('.cm-content').innerText === 'sesame'")
}

// Publishing first shows a diff, with the old value on the left and the new one on the right. Fields that
// the form does not show are preserved.
func TestConfigPublishShowsTheDifference(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	server.Do("PATCH", configAPI+"/items/default/shop/app.yaml", `{"description":"of the shop","schema":"{\"required\":[\"port\"]}"}`)
	page := server.Open("/portal/config/shop/app.yaml?area=default")
	write(page, "extra: 1")
	page.Press("s", chromedp.ModifierCtrl)
	page.WaitText("Publish this change?")

	page.WaitFor(`document.querySelector('dialog .sides .add')?.innerText.includes('extra: 1')`)
	side := func(text string) (left float64) {
		return portaltest.Eval[float64](page, `[...document.querySelectorAll('dialog .sides .head')].find((e) => e.innerText.includes('`+text+`')).getBoundingClientRect().x`)
	}
	require.Less(t, side("Current: release 2"), side("After publishing"))
	require.Equal(t, side("After publishing"), portaltest.Eval[float64](page, `document.querySelector('dialog .sides .add').getBoundingClientRect().x`))
	page.CheckAccess()
	page.Picture("config-publish")
	before := published(server, "default/shop/app.yaml")
	require.NotContains(t, before, "extra")

	page.Fill("Comment", "one more")
	page.Click("Publish")
	page.WaitText("Release 3 is live")
	require.Equal(t, before+"extra: 1", published(server, "default/shop/app.yaml"))
	require.Contains(t, server.Do("GET", configAPI+"/items/default/shop/app.yaml?which=schema", ""), `"description":"of the shop"`)
	page.WaitText("Validated by a schema.")
	page.WaitGone("Unsaved changes")
}

// Two users edit one value. The second sees the first one's change before overwriting it, even if it was
// made at the last moment.
func TestConfigConcurrentEdits(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	const path = "default/shop/greeting"
	publish := func(text string) { server.Do("POST", configAPI+"/items/"+path+"/publish", `{"content":"`+text+`"}`) }
	page := server.Open("/portal/config/shop/greeting?area=default")
	write(page, " And goodbye!")
	publish("Welcome, Anna!")
	waitIn(page, ".conflict", "Welcome, Anna!")
	page.Click("Continue with my changes")
	page.Click("Review and publish …")
	page.WaitFor(`document.querySelector('dialog .sides .del')?.innerText.includes('Anna')`)

	// From now on the page learns of nothing, until it sends its own change.
	page.Expect("409")
	page.HoldResponsesUntil("/publish")
	publish("Welcome, Bert!")
	page.Click("Publish")
	page.WaitText("another user has just changed this item")
	page.Click("Review the latest version")
	page.WaitFor(`document.querySelector('dialog .sides .del')?.innerText.includes('Bert')`)
	require.Equal(t, "Welcome, Bert!", published(server, path))

	page.Click("Publish")
	page.WaitFor(`!document.querySelector('dialog')`)
	require.Equal(t, "Welcome! And goodbye!", published(server, path))
}

// The editor fills the available space, and the other keys stay visible, even beside long content.
func TestConfigNavigationStaysVisible(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	server.Do("POST", configAPI+"/items/default/shop/long.yaml/publish", `{"content":"`+strings.Repeat(`- entry\n`, 5000)+`"}`)
	page := server.Open("/portal/config/shop/long.yaml?area=default")
	page.WaitFor(`document.querySelector('.editor')`)
	require.Greater(t, portaltest.Eval[float64](page, `document.querySelector('.editor').getBoundingClientRect().width / innerWidth`), 0.45)
	write(page, "x")
	page.WaitText("Unsaved changes")
	require.True(t, portaltest.Eval[bool](page, `(() => { const link = [...document.querySelectorAll('.tree a')].find((a) => a.innerText.includes('greeting')).getBoundingClientRect();
		return link.top >= 0 && link.bottom < innerHeight; })()`))

	// Links from search results lead here too.
	page.Go("/portal/config/shop?area=default&key=long.yaml")
	page.WaitText("long.yaml in")

	// Unsaved input survives a visit to another key, without a confirmation prompt.
	page.Click("greeting")
	page.WaitText("greeting in")
	page.Click("long.yaml")
	page.WaitText("Unsaved changes")
}

// A user releases a value to some clients, sees which ones get it, and stops the release.
func TestConfigCanaryRelease(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	page := server.Open("/portal/config/shop/greeting?area=default")
	write(page, " (new)")
	page.Click("Review and publish …")
	page.Click("Some clients (canary release)")
	page.Fill("Name", "vip")
	page.Fill("Percentage of clients", "")
	page.Press(kb.Delete)
	page.Fill("Labels", "tier=gold")
	page.Picture("config-gray")
	page.Click("Start canary release")
	page.WaitText("vip: tier is gold")
	require.Contains(t, server.Do("GET", configAPI+"/effective/shop/greeting?labels=tier=gold", ""), "(new)")
	require.Equal(t, "Welcome!", published(server, "default/shop/greeting"))

	// A client with that label listens.
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	go func() {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, server.URL+configAPI+"/effective/shop?client=anna&labels=tier=gold", nil)
		req.Header.Set("Accept", "text/event-stream")
		if res, err := http.DefaultClient.Do(req); err == nil {
			_, _ = io.Copy(io.Discard, res.Body)
			_ = res.Body.Close()
		}
	}()
	page.WaitText("Received by 1 of 1 listener: anna")

	page.Click("Stop …")
	page.WaitText("Current: Canary release vip")
	page.Click("Stop canary release")
	page.WaitGone("vip: tier is gold")
	require.NotContains(t, server.Do("GET", configAPI+"/effective/shop/greeting?labels=tier=gold", ""), "(new)")

	// Publishing to everyone excludes the clients of another canary release. The page says so and offers
	// to end that release, whose name is not reused by accident.
	server.Do("PUT", configAPI+"/items/default/shop/greeting/gray/first", `{"rule":{"percent":100},"content":"Hi!"}`)
	page.WaitText("first: 100% of clients")
	page.Go("/portal/config/shop/greeting?area=default") // the content's revision refreshes separately, and would interrupt the review
	write(page, " (all)")
	page.Click("Review and publish …")
	page.WaitText("Does not apply to clients of canary release first (100% of clients)")
	page.Click("Some clients (canary release)")
	page.WaitFor(`[...document.querySelectorAll('dialog input')].some((i) => i.value === 'second')`)
	page.Fill("Name", "first")
	page.WaitText("Its rule and content will be replaced.")
	page.WaitFor(`document.querySelector('dialog .sides .del')?.innerText && document.querySelector('dialog button.main').disabled`)
	page.Picture("config-gray-again")
	page.Click("All clients, now")
	page.Click("End the canary release, so that its clients also receive this")
	page.Picture("config-gray-ends")
	page.Click("Publish")
	page.WaitFor(`!document.querySelector('dialog')`)
	require.Contains(t, server.Do("GET", configAPI+"/effective/shop/greeting?client=anna", ""), "(all)")
}

func TestConfigHistoryAndRollback(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	page := server.Open("/portal/config/shop/app.yaml?area=default")
	page.Click("Release 1")
	page.WaitText("Roll back to release 1 …")
	page.WaitFor(`document.querySelector('.sides .del')?.innerText.includes('3s')`)
	page.Click("Roll back to release 1 …")
	page.WaitText("After rollback: release 1")
	page.Click("Roll back")
	page.WaitText("Release 3, live")
	require.Contains(t, published(server, "default/shop/app.yaml"), "timeout: 3s")
	waitValue(page, "timeout: 3s") // a delete names the revision of the content that is shown

	// A deleted value is found and brought back too.
	page.Expect("404") // the page may ask for it in the moment in which it goes
	page.Click("Delete …")
	page.WaitText("Delete this item in default?")
	page.Click("Delete")
	page.WaitText("This item was deleted.")
	page.Click("All items of shop")
	page.Click("Deleted items …")
	page.Click("default/shop/app.yaml")
	page.WaitText("This item was deleted.")
	page.Click("Release 3 rollback ← 1")
	page.Click("Roll back to release 3 …")
	page.WaitText("Current: none")
	page.Click("Roll back")
	page.WaitText("is live.")
	require.Contains(t, published(server, "default/shop/app.yaml"), "timeout: 3s")
}

// Drafts are reviewed and published together, immediately or at a scheduled time.
func TestConfigDrafts(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	page := server.Open("/portal/config?show=changes")
	page.Click("Select eu/shop/flags.json")
	page.Click("Review and publish …")
	page.WaitText("Current: inherited from default") // clients in eu would get that, not nothing
	page.WaitFor(`document.querySelector('dialog .sides .add')?.innerText.includes('new')`)
	page.CheckAccess()
	page.Picture("config-drafts")
	page.Click("Publish")
	page.WaitFor(`!document.querySelector('dialog')`)
	page.WaitGone("eu/shop/flags.json")
	require.Contains(t, published(server, "eu/shop/flags.json"), `"new"`)

	page.Go("/portal/config/shop/greeting?area=default")
	write(page, " Later.")
	page.Click("Review and publish …")
	page.Click("All clients, at a scheduled time")
	page.Click("Schedule release")
	page.WaitText("Scheduled")
	require.Equal(t, "Welcome!", published(server, "default/shop/greeting"))
	page.Click("Cancel release …")
	page.WaitText("Cancel this scheduled release?")
	page.Click("Cancel release")
	page.WaitText("Draft by")
	require.Contains(t, server.Do("GET", configAPI+"/items/default/shop/greeting?which=draft", ""), "Later.")
}

func TestConfigStaleDraftNeedsForce(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	server.Do("POST", configAPI+"/items/eu/shop/flags.json/publish", `{"content":"{\"hotfix\": true}"}`)

	page := server.Open("/portal/config/shop/flags.json?area=eu")
	page.WaitText("This was prepared before release 1.")
	page.WaitFor(`document.querySelector('.note.warn pre')?.textContent.includes('+{"hotfix": true}')`)

	page.Click("Review and publish …")
	page.WaitText("Force: go ahead")
	require.False(t, portaltest.Eval[bool](page, canConfirm), "a stale draft should need force")
	page.Expect("flags.json?which=draft") // the page may still ask for the draft that is published
	page.ClickOn(forceOption)
	page.Click("Publish")
	page.WaitText("Release 2 is live")
}

func TestConfigStaleCanaryNeedsForce(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	server.Do("POST", configAPI+"/items/eu/shop/app.yaml/publish", `{"content":"hotfix: true"}`)

	page := server.Open("/portal/config/shop/app.yaml?area=eu")
	page.Click("Promote …")
	page.WaitText("Force: go ahead")
	require.False(t, portaltest.Eval[bool](page, canConfirm), "a stale canary release should need force")
	page.Expect("404") // the page may still ask for the canary release that ends
	page.ClickOn(forceOption)
	page.Click("Publish")
	page.WaitText("Release 3 is live")
	require.Contains(t, published(server, "eu/shop/app.yaml"), "fancy")
}

func TestConfigOverrideOfASecretIsSecret(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	server.Do("POST", configAPI+"/items/default/shop/db.password/publish", `{"content":"sesame","secret":true}`)

	page := server.Open("/portal/config/shop/db.password?area=eu")
	page.WaitFor(editor)
	page.Settle()
	write(page, "for Europe")
	page.Click("Review and publish …")
	page.WaitFor(`[...document.querySelectorAll('dialog label')].find((l) => l.innerText.includes('Secret:'))?.querySelector('input').checked`)
	page.Click("Publish")
	page.WaitFor(`!document.querySelector('dialog')`)
	require.Contains(t, server.Do("GET", configAPI+"/items/eu/shop/db.password", ""), `"secret":true`)
}

func TestConfigListsMarkStaleContents(t *testing.T) {
	t.Parallel()
	const item = configAPI + "/items/default/shop/motto"
	server := shopServer(t)
	server.Do("PUT", item+"/draft", `{"content":"two"}`)
	server.Do("POST", item+"/publish", `{"content":"hotfix"}`)
	server.Do("PUT", item+"/gray/beta", `{"content":"two", "rule": {"percent": 5}, "force": true}`)

	page := server.Open("/portal/config/shop/motto?area=default")
	waitIn(page, ".side .note", "This was prepared before release 1.")
	for _, path := range []string{"/portal/config/shop?area=default", "/portal/config?show=changes"} {
		page := server.Open(path)
		page.WaitText("draft (stale)")
		page.WaitText("beta (stale)")
	}
}

func TestConfigGroupShowsTheProblemOfAValue(t *testing.T) {
	t.Parallel()
	const items = configAPI + "/items/default/db/"
	server := shopServer(t)
	server.Do("POST", items+"port/publish", `{"content":"1"}`)
	server.Do("POST", items+"ports.json/publish", `{"content":"[${db/port}]"}`)
	server.Do("POST", items+"port/publish", `{"content":"none", "force": true}`)

	server.Open("/portal/config/db?area=default").WaitText("not valid json")
}

func TestConfigForcedDeletion(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("POST", configAPI+"/items/default/shop/max/publish", `{"content":"1"}`)
	server.Do("POST", configAPI+"/items/default/shop/pool.json/publish", `{"content":"[${shop/max}]"}`)

	page := server.Open("/portal/config/shop/max?area=default")
	page.Click("Delete …")
	page.Expect("400")
	page.ClickOn("dialog button.main")
	page.WaitText("the dependant default/shop/pool.json")

	page.Expect("404") // the page may ask for the release in the moment in which it goes
	page.ClickOn(forceOption)
	page.ClickOn("dialog button.main")
	page.WaitText("This item was deleted.")
}

func TestConfigForcedUnschedule(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	const item = configAPI + "/items/default/shop/max"
	server.Do("POST", item+"/publish", `{"content":"1"}`)
	server.Do("POST", item+"/publish", fmt.Sprintf(`{"content":"2","at":%q}`, time.Now().Add(time.Hour).Format(time.RFC3339)))
	server.Do("PUT", item+"/draft", `{"content":"3"}`)

	page := server.Open("/portal/config/shop/max?area=default")
	page.Click("Cancel release …")
	page.Expect("409")
	page.ClickOn("dialog button.main")
	page.WaitText("already has a draft")

	page.ClickOn(forceOption)
	page.ClickOn("dialog button.main")
	page.WaitGone("Cancel release …")
}

func TestConfigAreas(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	page := server.Open("/portal/config?show=areas")
	page.Click("Add child to us")
	page.Fill("Name", "us.west")
	page.Fill("Description", "Oregon")
	page.Click("Create")
	page.WaitText("Oregon")

	page.Click("Edit us.west")
	page.Choose("Parent area", "eu")
	page.WaitText("Clients in us.west will inherit from eu instead of us.")
	page.Click("Save")
	page.WaitFor(`!document.querySelector('dialog')`)
	require.Contains(t, server.Do("GET", "/v1/warehouse/areas/us.west", ""), `"parent":"eu"`)

	page.Expect("409")
	page.Click("Delete eu.north")
	page.Fill("Type eu.north to confirm", "eu.north")
	page.Click("Delete")
	page.WaitText("config items")
	page.Click("Cancel")
	page.Click("Delete us.west")
	page.Fill("Type us.west to confirm", "us.west")
	page.Click("Delete")
	page.WaitGone("Oregon")
}

// A rule assigns an area to clients that name none.
func TestConfigScopes(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	page := server.Open("/portal/config?show=areas")
	page.Click("New rule …")
	page.Fill("Name", "office")
	page.Fill("Addresses", "10.0.0.0/8")
	page.Choose("Assigned area", "eu")
	page.Click("Create")
	page.WaitText("addresses 10.0.0.0/8")
	require.Contains(t, server.Do("GET", configAPI+"/effective/shop?ip=10.1.1.1", ""), `"area":"eu"`)

	page.Click("Delete office")
	page.WaitText("Delete rule office?")
	page.Click("Delete")
	page.WaitText("No rules:")
}

// The import of an archive shows a preview before it changes anything.
func TestConfigImport(t *testing.T) {
	t.Parallel()
	from, to := shopServer(t), portaltest.Start(t)
	file := filepath.Join(t.TempDir(), "shop.zip")
	require.NoError(t, os.WriteFile(file, []byte(from.Do("GET", configAPI+"/export?area=default&group=shop", "")), 0o600))

	page := to.Open("/portal/config")
	page.Click("Import …")
	page.WaitText("Import configuration")
	page.Upload("Archive", file)
	page.Click("Preview")
	page.WaitText("3 items to import:")
	require.Contains(t, to.Do("GET", configAPI+"/items", ""), `"items":[]`)
	page.Picture("config-import")
	page.Click("Publish all")
	page.WaitText("3 items.")
	require.Equal(t, "Welcome!", published(to, "default/shop/greeting"))

	// The same archive then undoes a later release.
	to.Do("POST", configAPI+"/items/default/shop/greeting/publish", `{"content":"Hotfix"}`)
	page.Click("Import …")
	page.WaitText("Import configuration")
	page.Upload("Archive", file)
	page.Click("Preview")
	page.WaitText("undoes the changes up to release 2")
	page.WaitText("Changes that it undoes")
}

func TestConfigCompare(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	page := server.Open("/portal/config?show=compare")
	page.Choose("Left group", "shop")
	page.Choose("Right area", "eu")
	page.WaitText("1 key differs.")
	page.WaitFor(`document.querySelector('.sides .add')?.innerText.includes('EUR')`)
	page.Choose("Right area", "eu.north")
	page.WaitText("2 keys differ.")
	page.Click("Include inherited items")
	page.WaitText("left only")
}

// Each part of the pages can be used with a keyboard and a screen reader, and fits its window.
func TestConfigPagesFit(t *testing.T) {
	t.Parallel()
	server := shopServer(t)
	looks := map[string]portaltest.Look{"-dark": {Dark: true}, "-phone-zh": {Width: 390, Height: 844, Language: "zh"}}
	if os.Getenv("PICTURES") != "" {
		looks[""] = portaltest.Look{}
	}
	checkPages(t, server, looks, map[string]string{
		"config-start": "config", "config-group": "config/shop?area=eu.north", "config-item": "config/shop/app.yaml?area=eu",
		"config-inherited": "config/shop/app.yaml?area=us", "config-new": "config/shop/new.json?area=eu",
		"config-releases": "config/shop/app.yaml?area=default&left=1&right=release", "config-waiting": "config?show=changes",
		"config-drafts":  "config?show=drafts",
		"config-compare": "config?show=compare&left_group=shop&right_area=eu", "config-areas": "config?show=areas", "config-listeners": "config?show=listeners",
	})
}
