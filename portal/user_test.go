package portal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

const (
	secretItem = "/portal/config/shop/password?area=default"
	storage    = "JSON.stringify([{...localStorage}, {...sessionStorage}])"
)

// startWithSecret runs a server with a key, a secret, and a user who may read only the first.
func startWithSecret(t *testing.T) *portaltest.Server {
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/motto", "stored")
	server.Do("POST", configAPI+"/items/default/shop/password/publish", `{"content":"hunter2","secret":true}`)
	server.EnableAuth()
	server.AddUser("intern", "allow read,write *", "deny * secret")
	return server
}

func expectDenials(pages ...*portaltest.Page) {
	for _, page := range pages {
		page.Expect("401")
		page.Expect("403")
	}
}

func waitInEditor(page *portaltest.Page, text string) {
	page.WaitFor(editor + ".querySelector('.cm-content').innerText.trim() === `" + text + "`")
}

func waitUntilCleared(page *portaltest.Page) {
	page.WaitFor("performance.getEntriesByType('navigation')[0].type === 'reload'")
}

func TestLogoutClearsEveryTabAndTheStorage(t *testing.T) {
	t.Parallel()
	server := startWithSecret(t)
	page := server.OpenAs("root", "/portal/keys/motto")
	closed, revealing := page.OpenTab("/portal/keys/other"), page.OpenTab(secretItem)
	expectDenials(page, closed, revealing)

	overwrite(page, "typed in an open tab")
	overwrite(closed, "typed in a closed tab")
	closed.Close()
	page.WaitFor(storage + ".includes('typed in a closed tab')")
	revealing.Click("Reveal")
	waitInEditor(revealing, "hunter2")

	page.Click("Log out")
	waitUntilCleared(page)
	waitUntilCleared(revealing)
	require.Equal(t, "[{},{}]", portaltest.Eval[string](page, storage))
	require.Zero(t, page.LeaveWarnings())

	// One login serves both tabs.
	revealing.LogIn("intern")
	revealing.WaitText("This value is secret")
	waitInEditor(revealing, "")
	waitInEditor(page, "stored")
}

func TestTypedSecretIsNeverStored(t *testing.T) {
	t.Parallel()
	page := startWithSecret(t).OpenAs("root", secretItem)
	overwrite(page, "swordfish")
	page.WaitText("Unsaved changes")

	page.Go(secretItem)
	require.Equal(t, 1, page.LeaveWarnings())
	require.NotContains(t, portaltest.Eval[string](page, storage), "swordfish")
	waitInEditor(page, "")
}

func TestExpiredSessionKeepsEditsForItsUserAlone(t *testing.T) {
	t.Parallel()
	server := startWithSecret(t)
	server.AddUser("ann", "allow * *")
	page := server.OpenAs("ann", secretItem)
	expectDenials(page)
	expire := func() {
		server.Do("DELETE", "/v1/auth/users/ann/sessions", "")
		page.Eval("dispatchEvent(new Event('focus'))")
		page.WaitText("Authentication is required")
	}

	overwrite(page, "swordfish")
	expire()
	require.False(t, portaltest.Eval[bool](page, "document.querySelector('main').checkVisibility({visibilityProperty: true})"))
	page.LogIn("ann")
	waitInEditor(page, "swordfish")

	// The text of a key also outlasts a reload before the login.
	page.Go("/portal/keys/motto")
	overwrite(page, "ann's motto")
	expire()
	page.Eval("location.reload()")
	waitUntilCleared(page)
	page.LogIn("ann")
	waitInEditor(page, "ann's motto")

	// A write that waits for the login is not sent as the next user.
	page.Go("/portal/keys/motto")
	page.Click("Review and save")
	page.WaitFor("document.querySelector('dialog button.main:enabled')")
	server.Do("DELETE", "/v1/auth/users/ann/sessions", "")
	page.Eval("document.querySelector('main dialog button.main').click()") // a background read may have asked for the login first
	page.LogIn("intern")
	waitInEditor(page, "stored")
	require.NotContains(t, portaltest.Eval[string](page, storage), "ann")
	require.Contains(t, server.Do("GET", "/v1/warehouse/kv/motto", ""), `"version":1`)
}

func TestLogoutWhileTheServerIsAwayEndsTheSessionLater(t *testing.T) {
	t.Parallel()
	server := startWithSecret(t)
	page := server.OpenAs("root", secretItem)
	expectDenials(page)
	page.Click("Reveal")
	waitInEditor(page, "hunter2")

	page.Eval("window.fetch = () => Promise.reject(new TypeError('offline'))")
	page.Click("Log out")
	page.WaitText("the session may still be open")
	page.WaitFor("!document.querySelector('.editor')")

	page.Eval("location.reload()")
	page.WaitText("Authentication is required")
	require.Equal(t, "[{},{}]", portaltest.Eval[string](page, storage))
}

func TestWriteAfterTheCookieHasExpiredIsNotAnonymous(t *testing.T) {
	t.Parallel()
	server := startWithSecret(t)
	server.Do("PUT", "/v1/auth/users/anonymous", `{"roles":["intern"]}`)
	page := server.OpenAs("root", "/portal/keys/motto")
	overwrite(page, "root's motto")
	page.Click("Review and save")
	page.WaitFor("document.querySelector('dialog button.main:enabled')")

	page.Eval("fetch('/v1/auth/logout', {method: 'POST'})") // removes the cookie, as its expiry does
	page.Eval("document.querySelector('main dialog button.main').click()")
	page.WaitText("Authentication is required")
	require.Contains(t, server.Do("GET", "/v1/warehouse/kv/motto", ""), `"version":1`)

	page.LogIn("root")
	page.WaitText("by http:root")
	require.Contains(t, server.Do("GET", "/v1/warehouse/kv/motto", ""), `"version":2`)
}

// A phone ends a hidden tab without an event, and later loads it again with its own storage.
func TestTextOutlastsTheEndOfAHiddenTab(t *testing.T) {
	t.Parallel()
	page := startWithSecret(t).OpenAs("root", secretItem)
	overwrite(page, "swordfish")
	page.WaitText("Unsaved changes")
	page.Eval("import('/portal/ui/address.js').then(({go}) => go('/portal/keys/motto'))")
	waitInEditor(page, "stored")
	overwrite(page, "typed on a phone")

	page.Eval("Object.defineProperty(document, 'hidden', {value: true})")
	page.Eval("document.dispatchEvent(new Event('visibilitychange'))")
	require.NotContains(t, portaltest.Eval[string](page, storage), "swordfish")

	page.Eval("Storage.prototype.setItem = Storage.prototype.removeItem = () => {}") // nothing more gets through
	page.Go("/portal/keys/motto")
	waitInEditor(page, "typed on a phone")
}
