package portal_test

import (
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

func TestManualRoutes(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)

	index := server.Do("GET", "/manual/", "")
	require.Contains(t, index, "<title>NekoQ manual</title>")
	require.Equal(t, index, server.Do("GET", "/manual", ""))
	require.Equal(t, server.Do("GET", "/manual/build/jobs.html", ""), server.Do("GET", "/manual/docs/build/jobs.md", ""))

	for _, name := range []string{"build/no.html", "build/no.md", "..%2F..%2FREADME.md", "docs.go", "assets/portal.go", "assets/manual/..%2Fportal.html", strings.Repeat("x", 2000)} {
		status, body := server.Try("GET", "/manual/"+name, "")
		assert.Equal(t, http.StatusNotFound, status, name)
		assert.Contains(t, body, "<h1>Page not found</h1>", name)
	}

	page := server.Open("/manual/")
	page.Expect("/manual/no/such/page")
	page.Go("/manual/no/such/page")
	page.CheckAccess()
	page.Picture("manual-not-found")
	page.Click("index")
	page.WaitFor(`location.pathname === '/manual/index.html'`)
}

func TestManualPagesOpen(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)

	for name, look := range map[string]portaltest.Look{"light": {}, "dark": {Dark: true}, "phone": {Width: 390, Height: 844}} {
		page := server.Open("/manual/", look)
		for _, path := range []string{"index", "build/messaging", "build/traces", "run/operations", "reference/limits"} {
			page.Go("/manual/" + path + ".html")
			page.CheckAccess()
			page.Picture("manual-" + pictureOf(path) + "-" + name)
			require.False(t, portaltest.Eval[bool](page, "document.documentElement.scrollWidth > innerWidth"), "%s is wider than its window", path)
		}
	}
}

func TestManualOnAPhone(t *testing.T) {
	t.Parallel()
	page := portaltest.Start(t).Open("/manual/", portaltest.Look{Width: 390, Height: 844})
	page.Click("Menu")
	page.ClickOn(`#sidebar a[href$="build/jobs.html"]`)
	page.WaitFor(`document.querySelector('h1').textContent === 'Jobs' && !document.getElementById('sidebar').checkVisibility()`)

	page.Fill("Search", "add a node")
	page.WaitFor(`document.getElementById('results').dataset.query === 'add a node'`)
	page.CheckAccess()
	page.Picture("manual-search-phone")
	page.ClickOn("#results a")
	page.WaitFor(`location.pathname + location.hash === '/manual/run/operations.html#add-a-node'`)
}

func TestManualRemembersLanguageAndTheme(t *testing.T) {
	t.Parallel()
	const shownLanguages = `[...new Set([...document.querySelectorAll('.example .code:not([hidden])')].map((e) => e.dataset.language))].join()`
	page := portaltest.Start(t).Open("/manual/build/messaging.html")
	page.WaitFor(shownLanguages + ` === 'go' && document.querySelector('.language-go .hljs-keyword')`)

	page.ClickOn(`[role=tab][value=python]`)
	page.Choose("Theme", "Dark")
	page.Go("/manual/build/jobs.html")
	page.WaitFor(shownLanguages + ` === 'python' && document.documentElement.style.colorScheme === 'dark'`)

	page.Go("/portal/jobs")
	page.WaitFor(`document.documentElement.style.colorScheme === 'dark'`)
}

func TestManualCopiesCommandsWithoutPromptsAndOutput(t *testing.T) {
	t.Parallel()
	const session = "$ nekoq kv put a \\\n    1\nrevision 2\n$ cat <<'END'\n$ stays\nEND\n$ stays\n"
	const commands = "nekoq kv put a \\\n    1\ncat <<'END'\n$ stays\nEND\nstays\n"

	page := portaltest.Start(t).Open("/manual/")
	page.Eval(`document.querySelector('main').innerHTML = '<pre><code class="language-console"></code></pre>'`)
	page.Eval(`document.querySelector('code').textContent = ` + strconv.Quote(session))
	page.Eval(`import('/manual/assets/manual/code.js').then((code) => code.decorateCode())`)

	page.Eval(`navigator.clipboard.writeText = async (text) => { window.copied = text; }`)
	page.Click("Copy")
	page.WaitFor(`window.copied === ` + strconv.Quote(commands))

	// A page that another machine serves without TLS has no Clipboard API.
	page.Eval(`delete Navigator.prototype.clipboard`)
	page.Eval(`window.copied = ''`)
	page.Eval(`addEventListener('copy', (event) => { window.copied = event.clipboardData.getData('text/plain'); })`)
	page.ClickOn(".copy")
	page.WaitFor(`window.copied === ` + strconv.Quote(commands))
}

func TestManualSearchWorksWithTheKeyboard(t *testing.T) {
	t.Parallel()
	page := portaltest.Start(t).Open("/manual/")
	page.Type("/")
	page.WaitFor(`document.activeElement.id === 'query'`)
	page.Fill("Search", "<qqqq>")
	page.WaitText("Nothing found for “<qqqq>”.")

	page.Fill("Search", "production checkl")
	page.WaitFor(`document.getElementById('results').dataset.query === 'production checkl'`)
	page.Type(kb.ArrowDown)
	page.WaitFor(`document.activeElement === document.querySelector('#results a')`)
	page.Type(kb.ArrowUp)
	page.Type("\r")
	page.WaitFor(`location.pathname === '/manual/run/checklist.html'`)
}

func TestEveryPortalPageLinksToItsGuide(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/")
	page.Expect("404")

	pages := portaltest.Eval[[]string](page, `[...document.querySelectorAll('nav a.place:not(.guide)')].map((a) => a.pathname)`)
	require.Greater(t, len(pages), 10)
	seen := map[string]bool{}
	for _, path := range pages {
		page.ClickOn(`nav a.place[href="` + path + `"]`)
		page.WaitFor(`document.querySelector('nav [aria-current]').pathname === '` + path + `'`)

		guide := portaltest.Eval[string](page, `document.querySelector('nav .guide').pathname`)
		require.False(t, seen[guide], "%s has the guide of another page: add its own to ui/guide.js", path)
		seen[guide] = true
		require.Contains(t, server.Do("GET", guide, ""), "<h1")
	}
}
