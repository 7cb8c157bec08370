package portal_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// An administrator creates a service account, rotates its key and deletes it.
func TestServiceAccounts(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/greeting", "hello")
	server.Do("POST", "/v1/auth/enable", `{"password":"secret"}`)
	page := server.Open("/portal/nowhere") // needs no login to settle
	page.Expect("401")
	page.Eval(`fetch('/v1/auth/login', {method: 'POST', headers: {'Content-Type': 'application/json'}, body: '{"user":"root","password":"secret"}'})`)
	page.Go("/portal/access")

	// copySecret returns the account, the key and the secret that the dialog shows.
	copySecret := func() []string {
		page.WaitText("Copy the secret now")
		shown := portaltest.Eval[[]string](page, `[...document.querySelectorAll('.secret dd')].map((e) => e.innerText)`)
		page.CheckAccess()
		page.Picture("access-account-secret")
		page.Click("Done")
		page.WaitGone(shown[2])
		page.WaitText(shown[1])
		return shown
	}
	read := func(shown []string) int {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/v1/warehouse/kv/greeting", nil)
		require.NoError(t, err)
		req.SetBasicAuth(shown[1], shown[2])
		res, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		return res.StatusCode
	}
	edit := func() {
		page.ClickOn("main tbody .mono")
		page.WaitFor("document.querySelector('dialog fieldset input')") // the roles load later, and move the keys down
	}
	create := func() {
		page.Click("New service account …")
		page.Fill("Name", "orders")
		page.Click("system:reader")
		page.Click("Create")
	}

	page.Click("Service accounts")
	page.WaitText("No service accounts yet.")
	create()
	first := copySecret()
	require.Equal(t, http.StatusOK, read(first))

	page.Expect("409")
	create()
	page.WaitText("This name is already in use.")
	page.Click("Cancel")
	page.WaitFor("!document.querySelector('dialog')")

	edit()
	page.Click("New access key")
	second := copySecret()
	edit()
	page.Click("Revoke " + first[1])
	page.CheckAccess()
	page.Picture("access-account")
	page.Click("Revoke access key")
	page.WaitText("An account can have two keys.")
	require.Equal(t, http.StatusUnauthorized, read(first))
	require.Equal(t, http.StatusOK, read(second))
	page.Click("Cancel")
	page.WaitGone(first[1])

	page.Click("Select orders")
	page.Click("Delete …")
	page.Click("Delete")
	page.WaitText("No service accounts yet.")
	require.Equal(t, http.StatusUnauthorized, read(second))
}
