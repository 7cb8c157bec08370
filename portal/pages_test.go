package portal_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

func TestMain(m *testing.M) { portaltest.Main(m) }

// Every page opens in both colour schemes, at desktop and phone sizes. It logs no error, contacts no
// other host, and can be used with a keyboard and a screen reader.
func TestPagesOpen(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/app/settings.json", `{"dark": true}`)

	paths := map[string]string{}
	for _, path := range []string{
		"", "keys", "keys/app/settings.json", "config", "cluster", "cluster/local/disk", "cluster/local/parts", "cluster/local/settings", "ids", "messages", "messages/map",
		"messages/mqtt", "jobs", "services", "services/shop", "access", "access?show=test", "access?show=accounts", "sets",
	} {
		paths[pictureOf(path)] = path
	}
	checkPages(t, server, map[string]portaltest.Look{"-dark": {Dark: true}, "-phone-zh": {Width: 390, Height: 844, Language: "zh"}}, paths, "404")
}

// cellsOffScreen finds the table cells that a user must scroll sideways to read.
const cellsOffScreen = `[...document.querySelectorAll('td, td .state')]
	.filter((e) => e.getBoundingClientRect().right > innerWidth).map((e) => e.innerText)`

// checkPages loads each path below /portal/ in each look, and checks accessibility and width. The keys
// of both maps name the screenshot. A look uses one tab for all paths, because each new browser
// session starts a process with an empty cache.
func checkPages(t *testing.T, server *portaltest.Server, looks map[string]portaltest.Look, paths map[string]string, expectedErrors ...string) {
	t.Helper()
	for suffix, look := range looks {
		t.Run("look"+suffix, func(t *testing.T) {
			var page *portaltest.Page
			for _, name := range slices.Sorted(maps.Keys(paths)) {
				path := "/portal/" + paths[name]
				t.Log(path)
				if page == nil {
					page = portaltest.At(t, server.URL).Open(path, look)
					for _, text := range expectedErrors {
						page.Expect(text)
					}
				} else {
					page.Go(path)
				}

				page.CheckAccess()
				page.Picture(name + suffix)
				require.False(t, portaltest.Eval[bool](page, "document.documentElement.scrollWidth > innerWidth"), "%s is wider than its window", path)
				if look.Width > 0 && look.Width <= 800 {
					require.Empty(t, portaltest.Eval[[]string](page, cellsOffScreen), path)
				}
			}
		})
	}
}

// pictureOf names the picture of an address: make pictures.
func pictureOf(path string) string {
	if path == "" {
		return "overview"
	}
	return strings.NewReplacer("/", "-", "?", "-", "=", "-").Replace(path)
}

func TestCommandPaletteNavigates(t *testing.T) {
	t.Parallel()
	page := portaltest.Start(t).Open("/portal/")
	page.Expect("404")
	page.Type("/")
	page.Fill("Search", "clus")
	page.Type("\r")
	page.WaitFor("location.pathname === '/portal/cluster' && !document.querySelector('dialog')")

	page.Type("go")
	page.WaitFor("location.pathname === '/portal/'")
}
