package manual_test

import (
	"encoding/json"
	"io/fs"
	"net/url"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/docs"
	"nekoq/portal/internal/manual"
)

var reference = regexp.MustCompile(`<\w+ [^>]*\b(?:href|src)="([^"]*)"`)

func TestLinksAndAnchorsOfTheSiteResolve(t *testing.T) {
	site := manual.Site{Docs: docs.Files, Portal: os.DirFS("../..")}
	names, err := site.Names()
	require.NoError(t, err)
	files := map[string]string{}
	for _, name := range names {
		files[name] = read(t, site, name)
	}

	anchors := 0
	for name, page := range files {
		if path.Ext(name) != ".html" {
			continue
		}
		for _, match := range reference.FindAllStringSubmatch(page, -1) {
			link, err := url.Parse(match[1])
			require.NoError(t, err, name)
			if link.IsAbs() {
				assert.True(t, strings.HasPrefix(match[0], "<a "), "%s loads %s from another host", name, link)
				continue
			}

			target := name
			if link.Path != "" {
				target = path.Join(path.Dir(name), link.Path)
			}
			if files[target] == "" {
				t.Errorf("%s: %s does not exist", name, target)
			} else if link.Fragment != "" {
				anchors++
				assert.True(t, strings.Contains(files[target], ` id="`+link.Fragment+`"`), "%s: %s has no #%s", name, target, link.Fragment)
			}
		}
	}
	require.Greater(t, anchors, 500, "the test no longer finds the links")
}

var sample = manual.Site{Portal: fstest.MapFS{"portal.go": {}, "manual/manual.js": {}}, Docs: fstest.MapFS{
	"README.md": {Data: []byte("# Manual\n\n## Build\n\n- [Jobs](build/jobs.md): see [keys](build/kv.md).\n  - [Cron](build/cron.md)\n")},
	"docs.go":   {},
	"build/jobs.md": {Data: []byte(`# Jobs <&>

Read [the index](../README.md#build), [the example](../../examples/shop) and [cron](https://example.com/cron.md).

<script>alert(1)</script>

## Set ` + "`max_runs`" + `, then wait

| Runs |
|--:|
| 1 \| 2 |

` + "```sh\nnekoq job <NAME>\n```" + `

## Set max_runs then wait
`)},
}}

func TestPage(t *testing.T) {
	page := read(t, sample, "build/jobs.html")
	for _, want := range []string{
		`<title>Jobs &lt;&amp;&gt; · NekoQ manual</title>`,
		`<a href="../index.html#build">the index</a>`,
		`the example (examples/shop in the source)`,
		`<a href="https://example.com/cron.md">`,
		`<h2 id="set-max_runs-then-wait">`,
		`<h2 id="set-max_runs-then-wait-1">`,
		`<td align="right">1 | 2</td>`,
		`<code class="language-sh">nekoq job &lt;NAME&gt;`,
		`<a href="../build/jobs.html" aria-current="page">Jobs</a>`,
		`<a href="../build/cron.html" class="nested">Cron</a>`,
	} {
		assert.Contains(t, page, want)
	}
	assert.NotContains(t, page, "alert(1)")
	assert.NotContains(t, page, "kv.html", "only the first link of an item is in the sidebar")
}

func TestSearchHasOneEntryForEachSection(t *testing.T) {
	var sections []map[string]string
	require.NoError(t, json.Unmarshal([]byte(read(t, sample, "search.json")), &sections))
	require.Len(t, sections, 3)
	assert.Equal(t, "Read the index, the example and cron.", sections[0]["text"])
	assert.Equal(t, map[string]string{
		"link": "build/jobs.html#set-max_runs-then-wait", "page": "Jobs <&>", "heading": "Set max_runs, then wait",
		"text": "Runs 1 | 2", "code": "nekoq job <NAME>",
	}, sections[1])
}

func TestOtherFilesAreNotPartOfTheSite(t *testing.T) {
	for _, name := range []string{"", "build", "build/no.html", "docs.go", "README.html", "assets/portal.go", "assets/manual/../portal.go"} {
		_, err := sample.ReadFile(name)
		assert.ErrorIs(t, err, fs.ErrNotExist, name)
	}
}

func read(t *testing.T, site manual.Site, name string) string {
	t.Helper()
	data, err := site.ReadFile(name)
	require.NoError(t, err)
	return string(data)
}
