package portal_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
	"nekoq/services/testkit/wait"
)

// keysOf lists the keys over REST.
func keysOf(server *portaltest.Server, prefix string) (keys string) {
	for _, part := range strings.Split(server.Do("GET", "/v1/warehouse/kv?keys_only=true&limit=1000&prefix="+prefix, ""), `"key":"`)[1:] {
		name, _, _ := strings.Cut(part, `"`)
		keys += name + " "
	}
	return strings.TrimSpace(keys)
}

// inTree is an expression that finds a row of the tree by its path.
func inTree(path string) string {
	return fmt.Sprintf("[...document.querySelectorAll('.tree a')].find((e) => e.title === %q)", path)
}

// The first level of a large tree loads with one request, and updates live as keys are added and deleted.
func TestTreeFollowsTheServer(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	for f := 0; f < 300; f += 100 { // a hundred folders a transaction, with two keys each
		for _, key := range []string{"a", "b"} {
			var ops []string
			for i := range 100 {
				ops = append(ops, fmt.Sprintf(`{"put":{"key":"folder%03d/%s","text":""}}`, f+i, key))
			}
			server.Do("POST", "/v1/warehouse/txn", `{"then":[`+strings.Join(ops, ",")+`]}`)
		}
	}
	page := server.Open("/portal/keys")
	page.WaitFor(inTree("folder000/"))
	// The tree repeats its request 3 s after the live stream has opened. That refresh does not count.
	require.Equal(t, 1, portaltest.Eval[int](page, `performance.getEntriesByType('resource').filter((e) => e.name.includes('/v1/warehouse/tree?stale=true&limit=500'))
		.filter((e, _, [first]) => e.name !== first.name || e.startTime < first.startTime + 2500).length`))
	require.Less(t, portaltest.Eval[int](page, "document.querySelectorAll('.tree a').length"), 100, "only rows in sight are drawn")

	// The keyboard goes to the last folder and opens it.
	page.Eval("document.querySelector('.tree a').focus()")
	page.Type(kb.End)
	page.WaitFor("document.activeElement.title === 'folder299/'")
	page.Type(kb.ArrowRight)
	page.WaitFor(inTree("folder299/b"))

	server.Do("PUT", "/v1/warehouse/kv/folder299/new", "")
	server.Do("PUT", "/v1/warehouse/kv/zebra", "")
	page.WaitFor(inTree("folder299/new"))
	page.WaitFor(inTree("zebra"))
	server.Do("DELETE", "/v1/warehouse/kv?prefix=folder299/", "")
	page.WaitFor("!" + inTree("folder299/"))
	page.WaitFor(inTree("folder298/"))
}

func TestRenameAFolder(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	for _, key := range []string{"app/a", "app/b/c", "new/a"} {
		server.Do("PUT", "/v1/warehouse/kv/"+key, "of "+key)
	}
	page := server.Open("/portal/keys/app/")
	page.Expect("409") // of the try that comes too late
	page.Click("Rename …")
	page.Fill("New name", "new/")
	page.Click("Next")
	page.WaitText("1 key already exists")
	page.Picture("keys-rename")
	page.CheckAccess()
	require.Equal(t, "app/a app/b/c new/a", keysOf(server, ""), "a dry run has changed something")

	page.Choose("If a key already exists", "overwrite")
	page.Click("Next")
	page.WaitText("1 key already exists and will be overwritten")
	server.Do("PUT", "/v1/warehouse/kv/new/a", "changed since") // must not be overwritten unseen
	page.Click("Rename 2 keys")
	page.WaitText("changed at revision")
	page.Click("Next")
	page.Click("Rename 2 keys")
	page.WaitFor("location.pathname === '/portal/keys/new/'")
	require.Equal(t, "new/a new/b/c", keysOf(server, ""))
	require.Equal(t, "of app/a", valueOf(server, "new/a"))
}

func TestDeleteAndRestoreAFolder(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	for _, key := range []string{"app/a", "app/b", "other"} {
		server.Do("PUT", "/v1/warehouse/kv/"+key, "of "+key)
	}
	page := server.Open("/portal/keys/app/")
	page.Click("Delete …")
	page.WaitText("Delete 2 keys?")
	page.Fill("Type delete to confirm", "delete")
	page.Type("\r")
	page.WaitText("2 keys were changed or deleted.")
	require.Equal(t, "other", keysOf(server, ""))

	page.Click("Undo …")
	page.WaitText("2 keys will be written")
	page.Click("Roll back")
	wait.For(t, "the keys are restored", func() bool { return keysOf(server, "") == "app/a app/b other" }) // the tree may still show the folder from before
	page.WaitFor(inTree("app/"))
	require.Equal(t, "of app/b", valueOf(server, "app/b"))

	// The folder's changes appear live, and also offer a way to restore.
	page.Click("Changes")
	page.WaitText("deleted")
	server.Do("PUT", "/v1/warehouse/kv/app/late", "")
	page.WaitFor(`/^(now|\d+ sec)/.test(document.querySelector('.key tbody tr').innerText) && document.querySelector('.key tbody a').innerText === 'late'`)
	page.Expect("404") // it did not exist before
	page.Click("Undo the change to app/late")
	page.WaitText("The key did not exist before, so it will be deleted.")
	page.Picture("keys-undo")
	page.Click("Undo")
	page.WaitFor("!document.querySelector('dialog')")
	require.Equal(t, "app/a app/b", keysOf(server, "app/"))

	// To take back everything since then is another thing: it names what goes, and wants a word.
	server.Do("PUT", "/v1/warehouse/kv/app/c", "")
	server.Do("PUT", "/v1/warehouse/kv/app/d", "")
	server.Do("PUT", "/v1/warehouse/kv/app/a", "new")
	page.Click("Undo the change to app/c")
	page.Click("Roll back everything …")
	page.WaitText("2 keys will be deleted")
	page.WaitText("1 key will be written")
	page.Picture("keys-roll-back")
	page.Fill("Type delete to confirm", "delete")
	page.Click("Roll back")
	page.WaitFor("!document.querySelector('dialog')")
	require.Equal(t, "app/a app/b", keysOf(server, "app/"))
	require.Equal(t, "of app/a", valueOf(server, "app/a"))
}

// Rows that are selected with Shift stay selected, and are deleted together.
func TestSelectedKeysAreDeletedTogether(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	for _, key := range []string{"a", "b", "c", "d", "e"} {
		server.Do("PUT", "/v1/warehouse/kv/x/"+key, "")
	}
	page := server.Open("/portal/keys/x/")
	page.Click("Select x/b")
	page.Eval(`[...document.querySelectorAll('td input')][3].dispatchEvent(new MouseEvent('click', {bubbles: true, cancelable: true, shiftKey: true}))`)
	page.WaitText("3 selected")
	server.Do("PUT", "/v1/warehouse/kv/x/f", "") // the list lives on, and so does the choice
	page.WaitFor(`document.querySelectorAll('td input').length === 6`)
	page.WaitFor(`document.querySelectorAll('td input:checked').length === 3`)

	page.ClickOn(".tools .danger")
	page.WaitText("Delete 3 keys?")
	page.Fill("Type delete to confirm", "delete")
	before := server.Do("GET", "/v1/warehouse/status", "")
	page.Type("\r")
	page.WaitText("3 keys were changed or deleted.")
	require.Equal(t, "x/a x/e x/f", keysOf(server, "x/"))
	require.Equal(t, "7", member(before, "revision"))
	require.Equal(t, "8", member(server.Do("GET", "/v1/warehouse/status", ""), "revision"), "not one step")
}

func TestExportAndImport(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/app/text", "häuser\n")
	server.Do("PUT", "/v1/warehouse/kv/app/bytes", "\x00\xff")
	server.Do("PUT", "/v1/warehouse/kv/app/large", strings.Repeat("x", 3<<19))
	page := server.Open("/portal/keys/app/")
	page.Eval(`(() => { URL.createObjectURL = (blob) => { window.saved = blob; return 'data:,'; }; })()`)
	page.Click("Export values")
	page.WaitFor("window.saved")
	file := filepath.Join(t.TempDir(), "app.json")
	require.NoError(t, os.WriteFile(file, []byte(portaltest.Eval[string](page, "window.saved.text()")), 0o600))

	server.Do("DELETE", "/v1/warehouse/kv?prefix=app/", "")
	server.Do("PUT", "/v1/warehouse/kv/app/text?ttl=1h", "other")
	page.Click("Import values …")
	page.Upload("File", file)
	page.WaitText("2 keys will be written:")
	page.Click("Overwrite 1 existing key")
	page.WaitText("3 keys will be written:")
	page.Picture("keys-import")
	page.Click("Import")
	page.WaitFor("!document.querySelector('dialog')")
	require.Equal(t, "häuser\n", valueOf(server, "app/text"))
	require.Equal(t, "\x00\xff", valueOf(server, "app/bytes"))
	require.Len(t, valueOf(server, "app/large"), 3<<19)
	require.Contains(t, server.Do("GET", "/v1/warehouse/kv/app/text", ""), `"lease"`, "an import takes a key off its lease")
}

func TestImportRejectsWhatItWouldLose(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/app/old", "1")
	page := server.Open("/portal/keys/app/")
	page.Click("Import values …")
	upload := func(content string) {
		file := filepath.Join(t.TempDir(), "keys.json")
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		page.Upload("File", file)
	}

	const valid = "\uFEFF" + `{"keys": [{"key": "app/a", "text": "{\"key\": \\"}, {"key": "app/b", "text": "key"}]}`
	for content, problem := range map[string]string{
		`{"keys": [{"key": "a", "text": "1"}],` + "\n" + `"keys": []}`:   "Line 2: the field “keys” appears twice",
		`{"keys": [{"key": "a", "text": "1", "\u0074ext": "2"}]}`:        "the field “text” appears twice",
		`{"keys": [{"key": "a", "text": "\ud83d"}]}`:                     "a string is not valid Unicode",
		`{"keys": [{"key": "a", "text": "h` + "\xe4" + `user"}]}`:        "not valid UTF-8",
		`{"keys": [{"key": "a", "text": "1", "value": "Mg=="}]}`:         "has both “text” and “value”",
		`{"keys": [{"key": "a", "text": ""}, {"key": "a", "text": ""}]}`: "The key “a” appears twice",
	} {
		upload(valid)
		page.WaitText("2 keys will be written:")

		upload(content)
		page.WaitText(problem)
		page.WaitFor("document.querySelector('dialog button.main').disabled")
	}
}

// Keys can be read on a node that cannot reach its peers.
func TestKeysWithoutALeader(t *testing.T) {
	t.Parallel()
	nodes := portaltest.StartCluster(t)
	nodes[0].Do("PUT", "/v1/warehouse/kv/app/a", "still here")
	nodes[1].Stop()
	nodes[2].Stop()
	page := nodes[0].Open("/portal/keys/app/a")
	waitValue(page, "still here")
	page.WaitFor(inTree("app/"))
	page.WaitText("This node has no leader")
	page.Picture("keys-no-leader")
}

func TestLocksLeasesAndQuotas(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	fillKeys(server)
	page := server.Open("/portal/keys?show=locks")
	page.WaitText("host1:4711")
	page.Click("Release …")
	page.WaitText("host2:4711 is next.")
	page.Click("Release")
	page.WaitFor(`document.querySelector('.key tbody').innerText.match(/deploy\s+host2:4711/)`)
	require.Equal(t, "host2:4711", member(server.Do("GET", "/v1/warehouse/locks/deploy", ""), "holder"))

	// As text, 20h would come before 5h.
	for _, ttl := range []string{"20h", "5h"} {
		server.Do("POST", "/v1/warehouse/leases", `{"ttl":"`+ttl+`"}`)
	}
	page.Click("Leases")
	page.WaitText("deploy")
	page.Click("Expires")
	page.WaitFor(`/deploy.*5h.*20h/s.test(document.querySelector('.key tbody').innerText)`)

	page.Click("Quotas")
	page.WaitText("18 of 1,000")
	page.WaitText("Watches on this node")
	page.Click("New quota …")
	page.Fill("Prefix", "feature/")
	page.Fill("Maximum keys", "1")
	page.Click("Save")
	page.WaitText("1 of 1")
	status, answer := server.Try("PUT", "/v1/warehouse/kv/feature/second", "x")
	require.Equal(t, 507, status, answer)

	page.Press("k", chromedp.ModifierCtrl) // the palette is over all
	page.WaitFor("document.querySelector('dialog.palette')")
}
