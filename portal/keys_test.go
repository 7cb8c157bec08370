package portal_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// fillKeys writes what a team may have.
func fillKeys(server *portaltest.Server) {
	for i, region := range []string{"eu", "us", "ap"} {
		for _, service := range []string{"checkout", "search", "mail"} {
			server.Do("PUT", fmt.Sprintf("/v1/warehouse/kv/app/%s/%s/settings.yaml", service, region), fmt.Sprintf("replicas: %d\nregion: %s\ntimeouts:\n  connect: 200ms\n  read: 2s\n", i+2, region))
			server.Do("PUT", fmt.Sprintf("/v1/warehouse/kv/app/%s/%s/owner", service, region), "team-"+service)
		}
	}
	server.Do("PUT", "/v1/warehouse/kv/feature/flags.json", "{\n  \"dark_mode\": true,\n  \"new_checkout\": false\n}\n")
	server.Do("PUT", "/v1/warehouse/kv/feature/flags.json", "{\n  \"dark_mode\": true,\n  \"new_checkout\": true,\n  \"share\": 0.25\n}\n")
	server.Do("PUT", "/v1/warehouse/kv/sessions/4711?ttl=1h", "ada")
	server.Do("PUT", "/v1/warehouse/kv/readme", "Everything that the shop needs.\n")
	server.Do("PUT", "/v1/warehouse/quotas", `{"prefix":"app/","max_keys":1000,"max_bytes":1048576}`)
	for _, holder := range []string{"host1:4711", "host2:4711"} {
		lease := member(server.Do("POST", "/v1/warehouse/leases", `{"ttl":"1h"}`), "id")
		server.Do("PUT", "/v1/warehouse/locks/deploy", `{"holder":"`+holder+`","lease":"`+lease+`","stay":true}`)
	}
}

// member returns a string field of a JSON response.
func member(answer, name string) string {
	all := map[string]any{}
	_ = json.Unmarshal([]byte(answer), &all)
	return fmt.Sprint(all[name])
}

// valueOf reads a key over REST.
func valueOf(server *portaltest.Server, key string) string {
	return server.Do("GET", "/v1/warehouse/kv/"+url.PathEscape(key)+"?raw=true", "")
}

// overwrite puts the cursor into the editor and types over all that is there.
func overwrite(page *portaltest.Page, text string) {
	edit(page)
	page.Press("a", chromedp.ModifierCtrl)
	page.Type(text)
}

// edit puts the cursor into the editor, before all text.
func edit(page *portaltest.Page) {
	page.WaitFor(editor + "?.querySelector('.cm-content')")
	page.ClickOn(".editor")
	page.Press(kb.Home, chromedp.ModifierCtrl)
}

// editor is the inside of the editor, for scripts.
const editor = "document.querySelector('.editor')?.shadowRoot"

// waitValue waits until the editor shows a text.
func waitValue(page *portaltest.Page, text string) {
	page.WaitFor(fmt.Sprintf("%s?.textContent.includes(%q)", editor, text))
}

// This test takes the screenshots of the Keys pages for `make pictures`.
func TestKeysPages(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	fillKeys(server)
	looks := map[string]portaltest.Look{"": {}, "-phone-dark-zh": {Width: 390, Height: 844, Dark: true, Language: "zh"}}
	checkPages(t, server, looks, map[string]string{
		"keys-value": "keys/feature/flags.json", "keys-folder": "keys/app/", "keys-root": "keys", "keys-changes": "keys/app/?tab=changes",
		"keys-locks": "keys?show=locks", "keys-elections": "keys?show=elections", "keys-leases": "keys?show=leases", "keys-quotas": "keys?show=quotas",
		"keys-new": "keys/feature/new.toml", "keys-leased": "keys/sessions/4711",
	})
}

func TestCreateEditAndRollBackAKey(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/keys")
	page.Click("New key …")
	page.Fill("Name", "app/greeting")
	page.Click("Next")
	page.WaitText("This key does not exist")
	overwrite(page, "hello")
	page.Click("Create")
	page.WaitText("revision 2")
	require.Equal(t, "hello", valueOf(server, "app/greeting"))

	overwrite(page, "good day")
	page.Press("s", chromedp.ModifierCtrl)
	page.WaitText("Save this change?")
	page.Type("\r") // the button has the focus
	page.WaitText("revision 3")
	require.Equal(t, "good day", valueOf(server, "app/greeting"))

	page.Click("Revision 2")
	page.WaitText("Changes since revision 2")
	page.Click("Restore …")
	page.Click("Save")
	page.WaitText("revision 4")
	require.Equal(t, "hello", valueOf(server, "app/greeting"))
}

// When two users edit one key, the second does not silently overwrite the first one's change.
func TestTwoPeopleEditOneKey(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/shared", "first\n")
	page := server.Open("/portal/keys/shared")
	overwrite(page, "mine")
	server.Do("PUT", "/v1/warehouse/kv/shared", "theirs\n")

	page.WaitText("changed this key while you were editing")
	page.Click("Review and save")
	page.WaitText("Their changes")
	diffs := `[...document.querySelectorAll('dialog .diff')].map((d) => d.innerText.replace(/\s+/g, ' ')).join('|')`
	page.WaitFor(diffs + `.match(/- first.*\+ theirs.*\|.*- theirs.*\+ mine/)`)

	// A change that arrives while the user is reading is not accepted silently: it is shown before anything is saved.
	server.Do("PUT", "/v1/warehouse/kv/shared", "newest\n")
	page.WaitText("has just changed it")
	page.WaitFor(diffs + `.includes('theirs') && ![...document.querySelectorAll('dialog button')].some((b) => b.innerText === 'Save')`)
	page.Click("Review the latest version")
	page.WaitFor(diffs + `.match(/- newest.*\+ mine/)`)
	page.Click("Save")
	page.WaitText("revision 5")
	require.Equal(t, "mine", valueOf(server, "shared"))

	// A key that was deleted meanwhile does not come back unseen.
	page.WaitGone("draft")
	overwrite(page, "again")
	server.Do("DELETE", "/v1/warehouse/kv/shared", "")
	page.WaitText("deleted this key while you were editing")
	page.Click("Review and save")
	page.WaitText("Their changes")
	status, _ := server.Try("GET", "/v1/warehouse/kv/shared", "")
	require.Equal(t, 404, status)
	page.Click("Save")
	page.WaitText("revision 7")
	require.Equal(t, "again", valueOf(server, "shared"))
}

// Saving a value preserves attributes that the form does not show.
func TestSavingKeepsTheLease(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/session?ttl=1h", "ada")
	lease := member(server.Do("GET", "/v1/warehouse/kv/session", ""), "lease")
	page := server.Open("/portal/keys/session")
	page.WaitText("unless renewed")
	overwrite(page, "grace")
	page.Click("Review and save")
	page.Click("Save")
	page.WaitText("revision 3")
	require.Equal(t, lease, member(server.Do("GET", "/v1/warehouse/kv/session", ""), "lease"))

	page.Expect("/v1/warehouse/leases/") // the page may ask once more when the lease has gone
	page.Click("Expiry …")
	page.Click("Never expire")
	page.Click("Save")
	page.WaitGone("unless renewed")
	require.NotContains(t, server.Do("GET", "/v1/warehouse/kv/session", ""), "lease")
	require.Equal(t, "grace", valueOf(server, "session"))
}

// Empty values, trailing newlines and line endings are saved unchanged.
func TestValuesStayByteForByte(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/keys/empty")
	page.Click("Create")
	page.WaitText("revision 2")
	require.Empty(t, valueOf(server, "empty"))

	for key, c := range map[string][3]string{
		"newline": {"a\n", "!", "!a\n"}, "none": {"a", "!", "!a"}, "windows": {"a\r\nb\r\n", "!", "!a\r\nb\r\n"}, "mark": {"\ufeffa", "!", "!\ufeffa"}, "mixed": {"a\r\nb\n", "!", "!a\r\nb\n"},
	} {
		server.Do("PUT", "/v1/warehouse/kv/"+key, c[0])
		page.Go("/portal/keys/" + key)
		edit(page)
		page.Type(c[1])
		page.Click("Review and save")
		page.Click("Save")
		page.WaitGone("draft")
		require.Equal(t, c[2], valueOf(server, key), key)
	}

	server.Do("PUT", "/v1/warehouse/kv/binary", "\x00\xff\xfe")
	page.Go("/portal/keys/binary")
	page.WaitText("Binary value, 3 B")
}

// A large value does not freeze the browser.
func TestLargeValue(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	line := `{"name": "a line of some length", "number": 12345},` + "\n"
	large := strings.Repeat(line, 3<<19/len(line))
	server.Do("PUT", "/v1/warehouse/kv/large.json", large)
	page := server.Open("/portal/keys/large.json")
	edit(page)
	require.Equal(t, 1, portaltest.Eval[int](page, editor+".querySelectorAll('.cm-line')[3].childNodes.length"), "a value of 1.5 MiB has colours")

	page.Type("x")
	page.Click("Review and save")
	page.Click("Save")
	page.WaitText("revision 3")
	require.True(t, "x"+large == valueOf(server, "large.json")) // not printed
}

// Pages keep drafts instead of asking "leave without saving?".
func TestDraftsSurviveNavigation(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/a", "one")
	server.Do("PUT", "/v1/warehouse/kv/b", "two")
	page := server.Open("/portal/keys/a")
	overwrite(page, "a draft")
	page.Click("b")
	page.WaitFor(`document.querySelector('h1').innerText === 'b' && document.querySelector('.tree [aria-label="has a draft"]')`)
	page.Go("/portal/keys/a") // a question would hold this up
	waitValue(page, "a draft")
	page.Click("Discard")
	waitValue(page, "one")
	page.WaitFor(`!document.querySelector('.tree [aria-label="has a draft"]')`)
	require.Equal(t, "one", valueOf(server, "a"))

	// On a phone one gets at the buttons too.
	phone := server.Open("/portal/keys/a", portaltest.Look{Width: 390, Height: 844, Language: "zh"})
	overwrite(phone, "x")
	phone.WaitText("检查并保存")
	phone.Picture("keys-draft-phone-zh")
	require.Empty(t, portaltest.Eval[[]string](phone, `[...document.querySelectorAll('.key .facts button')].filter((b) => {
		const {left, right, height} = b.getBoundingClientRect(); return left < 0 || right > innerWidth || height > 40; }).map((b) => b.innerText)`))
}

// Long or deeply nested names do not break the layout.
func TestLongAndDeepNames(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	long, deep := strings.Repeat("long", 1024), strings.Repeat("deep/", 50)+"key"
	for _, key := range []string{long, deep, "odd//name", "/first", "up/../down", "slash/", "50%? #1", "\U0001F408", "\uffee"} {
		server.Do("PUT", "/v1/warehouse/kv/"+url.PathEscape(key), "value of "+key)
	}
	for _, width := range []int64{1440, 390} {
		for _, key := range []string{long, deep} {
			page := server.Open("/portal/keys/"+key, portaltest.Look{Width: width, Height: 844})
			waitValue(page, "value of")
			require.LessOrEqual(t, portaltest.Eval[int](page, "Math.max(...[...document.querySelectorAll('html, main, .key, .tree')].map((e) => e.scrollWidth - e.clientWidth))"), 0, "something is wider than its place")
			require.Less(t, portaltest.Eval[float64](page, "document.querySelector('.editor').getBoundingClientRect().top"), 420.0, "the name takes the editor's room")
			page.Picture(fmt.Sprintf("keys-%s-%d", key[:4], width))
		}
	}

	// Each of them can be opened from the tree.
	page := server.Open("/portal/keys")
	for _, path := range [][]string{{"odd/", "odd//", "odd//name"}, {"/", "/first"}, {"up/", "up/../", "up/../down"}, {"slash/", "slash/"}, {"50%? #1"}, {"\U0001F408"}, {"\uffee"}} {
		for i, step := range path {
			isFolder := i < len(path)-1
			item := fmt.Sprintf(`[...document.querySelectorAll('.tree a')].find((e) => e.title === %q && e.hasAttribute('aria-expanded') === %t)`, step, isFolder)
			page.WaitFor(item)
			page.Eval(item + ".click()")
		}
		waitValue(page, "value of "+path[len(path)-1])
		page.Go("/portal/keys")
	}
}
