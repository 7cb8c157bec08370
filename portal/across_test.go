package portal_test

import (
	"fmt"
	"net"
	"net/http/httptest"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/portal/portaltest"
	"nekoq/services/localswitch"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/wait"
)

// The search finds a key by its value, and Enter opens it.
func TestSearchFindsAKeyByValue(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/app/db/url", "jdbc:postgres://db1:5432/shop")
	server.Do("PUT", "/v1/warehouse/kv/other", "x")
	server.Do("PUT", "/v1/warehouse/kv/otherwise", "x")
	page := server.Open("/portal/cluster")

	page.Type("/")
	search(t, page, "postgres 5432", "jdbc:postgres://db1:5432/shop")
	page.CheckAccess()
	page.Picture("palette")
	page.Type("\r")
	page.WaitFor("location.pathname === '/portal/keys/app/db/url'")

	// Names come first, and arrows choose among what is found.
	page.Press("k", chromedp.ModifierCtrl)
	search(t, page, "other", "other", "otherwise") // the offer of a new key "other" is there before any result
	page.Type(kb.ArrowDown)
	page.WaitFor("document.querySelector('#found-1[aria-selected=true]')")
	page.Type(kb.ArrowUp + "\r")
	page.WaitFor("location.pathname === '/portal/keys/other'")
}

// search types words into the open palette and waits until its first results show the texts of want. The
// server ends a search after a second; if it says that it did not get through, search asks again.
func search(t *testing.T, page *portaltest.Page, words string, want ...string) {
	t.Helper()
	found := "true"
	for i, text := range want {
		found += fmt.Sprintf(" && !!document.querySelector('#found-%d')?.innerText.includes(%q)", i, text)
	}

	wait.For(t, fmt.Sprintf("a search for %q finds %q", words, want), func() bool {
		page.Fill("Search", words)
		page.WaitFor(found + " || document.body.innerText.includes('Searched:')")
		if portaltest.Eval[bool](page, found) {
			return true
		}

		page.Type(kb.Escape)
		page.WaitFor("!document.querySelector('dialog')")
		page.Type("/")
		return false
	})
}

// Changes by other users appear immediately.
func TestChangesAppearLive(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/first", "x")
	page := server.Open("/portal/keys")
	page.WaitText("first")
	page.WaitText("Live")

	server.Do("PUT", "/v1/warehouse/kv/second", "x")
	page.WaitText("second")
}

// Browsers open six connections to a server. However many tabs are open, the next request gets through.
func TestManyTabs(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/keys")
	tabs := []*portaltest.Page{page}
	for range 6 {
		tabs = append(tabs, page.OpenTab("/portal/keys"))
	}
	for _, tab := range tabs {
		tab.WaitText("Live")
	}
	server.Do("PUT", "/v1/warehouse/kv/for-all", "x")
	for _, tab := range tabs {
		tab.WaitText("for-all")
	}
}

// While the server is down, open pages report the outage and claim nothing that they cannot know. They
// recover automatically, including a page that was opened during the outage.
func TestPagesRecoverFromServerRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func(addr string) (url string, stop func()) {
		sw, err := localswitch.Start(t.Context(), localswitch.Options{Change: func(c *configs.Config) { c.Node.DataDir = dir }})
		require.NoError(t, err)
		listener, err := net.Listen("tcp", addr)
		require.NoError(t, err)
		door := httptest.NewUnstartedServer(sw.Handler())
		require.NoError(t, door.Listener.Close())
		door.Listener = listener
		door.Start()
		return door.URL, func() {
			door.CloseClientConnections()
			require.NoError(t, sw.Stop(t.Context()))
			door.Close()
		}
	}

	url, stop := start(ports.Addr(t))
	server := portaltest.At(t, url)
	server.Do("PUT", "/v1/warehouse/kv/before", "x")
	page := server.Open("/portal/keys")
	page.Expect("ERR_") // while the server is down
	page.Expect("503")  // while it stops
	page.WaitText("Live")
	other := server.Open("/portal/cluster", portaltest.Look{Width: 390, Height: 844})
	other.Expect("ERR_")
	other.Expect("503")
	other.WaitText("The node is up")

	stop()
	page.WaitText("since") // the foot says that this is old
	other.WaitText("Status unknown since")
	other.WaitGone("The node is up")
	other.Picture("cluster-silent-phone")
	other.Click("Cluster ▾") // the menu of a phone
	other.Click("Messages")
	other.WaitText("This page could not be loaded.")

	_, stop = start(url[len("http://"):])
	defer stop()
	page.WaitText("Live")
	server.Do("PUT", "/v1/warehouse/kv/after", "x")
	page.WaitText("after")
	page.WaitText("before")
	other.WaitText("No queues yet.")
}

// Background tasks of any user appear in the footer of every page, and can be cancelled there.
func TestBackgroundTasksAreShown(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	for i := range 3 {
		server.Do("PUT", fmt.Sprintf("/v1/warehouse/kv/logs/%d", i), "x")
	}
	page := server.Open("/portal/keys/logs/")
	page.Click("Delete …")
	page.Fill("Type delete to confirm", "delete")
	page.Click("Delete")
	page.WaitFor("!document.querySelector('dialog')")
	_, left := server.Try("GET", "/v1/warehouse/kv?prefix=logs/&keys_only=true", "")
	require.NotContains(t, left, "logs/1")

	// The page does this for a prefix that exceeds a transaction.
	portaltest.Eval[bool](page, `import('/portal/ui/tasks.js').then(({callLong}) => callLong('DELETE', '/v1/warehouse/kv?prefix=logs/')).then(() => true)`)
	require.Contains(t, server.Do("GET", "/v1/system/tasks", ""), "warehouse.delete_range")
}
