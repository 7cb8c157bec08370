//go:build pictures

package portal_test

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
	"nekoq/services/testkit/process"
)

var (
	demoBinary = flag.String("nekoq", "../bin/nekoq", "binary that runs the demo")
	onlyPages  = flag.String("pages", "", "comma-separated paths below /portal/, or overview, trace, run or command (default all pages)")
	warmUp     = flag.Duration("warm-up", 5*time.Minute, "time for the demo to fill the charts, at least 5s")
)

// TestPictures is "make pictures". It follows the navigation and all tabs, so it finds most new pages by itself.
func TestPictures(t *testing.T) {
	require.DirExists(t, os.Getenv("PICTURES"), "set PICTURES to the directory for the screenshots")
	demo := process.StartDemo(t, *demoBinary, nil, "portal.files=.")
	time.Sleep(*warmUp)
	aliases := pageAliases(t, demo)

	for name, look := range map[string]portaltest.Look{
		"wide":        {},
		"wide-dark":   {Dark: true},
		"narrow":      {Width: 400, Height: 1000},
		"narrow-dark": {Width: 400, Height: 1000, Dark: true},
	} {
		t.Run(name, func(t *testing.T) {
			page := portaltest.At(t, demo.URL("")).Open("/portal/", look)
			page.Expect("404") // pages ask for optional things, such as a draft

			paths := append([]string{"overview"}, detailPages...)
			if *onlyPages != "" {
				paths = strings.Split(*onlyPages, ",")
			}
			for i := 0; i < len(paths); i++ {
				path, isAlias := aliases[paths[i]]
				if !isAlias {
					path = paths[i]
				}

				page.Go("/portal/" + path)
				page.WaitFor(requestsHaveEnded)
				page.Picture(punctuation.ReplaceAllString(paths[i]+"-"+name, "-"))
				assert.False(t, portaltest.Eval[bool](page, "document.documentElement.scrollWidth > innerWidth"), "%s is too wide", path)
				if *onlyPages == "" {
					paths = appendLinkedPages(paths, page)
				}
			}
		})
	}
}

// requestsHaveEnded holds when no new path has responded for a second. Charts and summaries load without an indicator.
const requestsHaveEnded = `[...Map.groupBy(performance.getEntriesByType('resource'), (r) => new URL(r.name).pathname).values()]
	.every(([first]) => performance.now() - first.responseEnd > 1000)`

var punctuation = regexp.MustCompile(`\W+`)
