package portal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// An administrator enables authentication, creates a role, a user, a group and a token, checks why a
// request is denied, and reads the audit log.
func TestAccess(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/access")
	page.Expect("401")
	page.Expect("403")
	page.WaitText("Authentication is disabled: every client has full access")
	page.Click("Enable authentication …")
	page.Fill("Password for root", "secret")
	page.Fill("Repeat the password", "sekret")
	page.WaitText("The passwords differ.")
	page.Click("Enable")
	require.Contains(t, server.Do("GET", "/v1/auth", ""), `"enabled":false`)
	page.Fill("Repeat the password", "secret")
	page.Click("Enable")
	page.WaitText("Authentication is enabled")
	page.WaitText("Log out")
	waitIn(page, "tbody tr", "root")

	page.Click("Roles")
	page.Click("New role …")
	page.Fill("Name", "shop")
	page.Fill("Rules", "allow read key/shop/*\ndeny read key/shop/secret/*\nallow read secret/billing/*\nallow read mqtt/tills/%c/#")
	page.WaitText("Allows reading: every MQTT topic that matches “tills/%c/#”.")
	page.WaitText("Allows reading: every key whose name begins with “shop/”.")
	page.WaitGone("Only through")
	page.CheckAccess()
	page.Click("Save")
	waitIn(page, ".toasts", `did you mean "secret/default/billing/*"?`)
	page.Click("Dismiss")
	page.WaitText("deny read key/shop/secret/*")

	page.Click("Users")
	page.Click("New user …")
	page.Fill("Name", "alice")
	page.Fill("Password", "sesame")
	page.Fill("Repeat the password", "sesame")
	page.Click("shop")
	page.Click("Save")
	page.WaitText("alice")
	page.CheckAccess()
	page.Picture("access-users")

	page.Click("Groups")
	page.Click("New group …")
	page.Fill("Name", "auditors")
	page.Click("system:reader")
	page.Click("alice")
	page.CheckAccess()
	page.Click("Save")
	page.WaitText("auditors")

	page.Click("API tokens")
	page.Click("New token …")
	page.Fill("Name", "ci")
	page.Click("Create")
	page.WaitText("nqt_")
	page.Click("Done")
	page.WaitText("same as the user")

	page.Click("Sessions")
	page.WaitText("this browser")
	page.CheckAccess()

	page.Go("/portal/access?show=test&user=alice&action=read&resource=key%2Fshop%2Fsecret%2Fdb")
	page.WaitText("deny read key/shop/secret/*")
	page.CheckAccess()

	page.Go("/portal/access?show=test&user=alice&action=read&resource=key%2Fother")
	page.WaitText("From role system:reader of group auditors.")

	page.Fill("Resource", "mqtt/tills/t7/price")
	page.Fill("Client ID", "t7")
	page.Click("Check")
	page.WaitText("allow read mqtt/tills/%c/#")

	page.Click("Audit log")
	page.WaitText("users/alice")
	page.CheckAccess()
	page.Picture("access-audit")

	// A read-only user sees no button whose action would be denied.
	page.Click("Log out")
	page.WaitFor("performance.getEntriesByType('navigation')[0].type === 'reload'") // the old document may ask for a login too
	page.WaitText("Authentication is required")
	page.Fill("User", "alice")
	page.Fill("Password", "sesame")
	page.ClickOn("dialog button.main")
	page.WaitText("Log out")
	page.Go("/portal/messages")
	page.WaitFor("document.querySelector('main').hasAttribute('data-reading')")
	page.WaitGone("New topic …")
}

func TestReadOnlyUserSeesNoForbiddenButtons(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/a", "x")
	server.Do("POST", "/v1/warehouse/config/items/default/g/s/publish", `{"content":"pw","secret":true}`)
	server.Do("PUT", "/v1/auth/users/anonymous", `{"roles":["system:reader"]}`)
	server.Do("POST", "/v1/auth/enable", `{"password":"secret"}`)

	page := server.Open("/portal/access")
	page.WaitText("No API tokens yet")
	page.WaitGone("Audit log")

	page.Go("/portal/keys/a")
	page.WaitText("Download")
	page.WaitGone("Upload …")
	page.WaitGone("New key")

	page.Go("/portal/jobs")
	page.Settle()
	page.WaitGone("New job …")

	page.Go("/portal/config/g/s?area=default")
	page.WaitText("This value is secret")
	page.WaitGone("Reveal")
	page.Click("Settings …")
	page.WaitText("JSON Schema")
	page.WaitGone("Save")
}

func TestNewRoleKeepsAnExistingOne(t *testing.T) {
	t.Parallel()
	page := portaltest.Start(t).Open("/portal/access?show=roles")
	page.Expect("409")
	for _, rule := range []string{"allow read key/payroll/*", "allow * key/*"} {
		page.Click("New role …")
		page.Fill("Name", "payroll")
		page.Fill("Rules", rule)
		page.Click("Save")
		page.WaitText("allow read key/payroll/*")
	}
	page.WaitText("This name is already in use.")
}

func TestOrdinaryUserRevokesOwnCredentials(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.EnableAuth()
	server.AddUser("ann", "allow read key/shop/*")
	page := server.OpenAs("ann", "/portal/access")
	page.Expect("401")
	page.Expect("403")

	page.Click("New token …")
	page.Fill("Name", "laptop")
	page.Click("Create")
	page.Click("Done")
	page.Click("Select all")
	page.Click("Revoke …")
	waitIn(page, "dialog", "laptop (ann)")
	submit(page)
	page.WaitText("No API tokens yet.")
	require.NotContains(t, server.Do("GET", "/v1/auth/tokens", ""), "laptop")

	page.Click("Sessions")
	page.WaitText("this browser")
	page.Click("Select all")
	page.Click("Revoke …")
	page.Click("Revoke")
	page.WaitText("Authentication is required")
}

func TestRoleEditShowsAConflict(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/auth/roles/shop", `{"rules":["allow read key/shop/*"]}`)
	page := server.Open("/portal/access?show=roles")
	page.Expect("409")
	page.Expect("412")

	page.Click("shop")
	page.Fill("Description", "for the tills")
	server.Do("PUT", "/v1/auth/roles/shop", `{"rules":["allow read key/shop/*","deny read key/shop/cards/*"]}`)
	page.Eval(`document.querySelector('dialog button.main').click()`) // a reload may have disabled it already
	waitIn(page, ".conflict", "deny read key/shop/cards/*")
	waitIn(page, ".conflict", "for the tills")
	page.CheckAccess()
	page.Picture("access-conflict")

	page.Click("Continue with my changes")
	submit(page)
	stored := server.Do("GET", "/v1/auth/roles", "")
	require.Contains(t, stored, "deny read key/shop/cards/*")
	require.Contains(t, stored, "for the tills")
}
