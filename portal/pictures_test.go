//go:build pictures

package portal_test

import (
	"flag"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	hostsapi "nekoq/hosts/api"
	"nekoq/portal/portaltest"
	"nekoq/services/testkit/process"
	"nekoq/test/nodes"
	tracesapi "nekoq/traces/api"
)

var (
	demoBinary = flag.String("nekoq", "../bin/nekoq", "binary that runs the demo")
	onlyPages  = flag.String("pages", "", "comma-separated paths below /portal/, or overview, trace, run or command (default all pages)")
	warmUp     = flag.Duration("warm-up", 5*time.Minute, "time for the demo to fill the charts, at least 5s")
)

// detailPages are the pages to which neither the navigation nor a tab leads.
var detailPages = []string{
	"keys/shop/stock/", "keys/shop/stock/tuna", "config/shop?area=eu", "config/shop/settings.yaml?area=default",
	"services/payments?area=default", "messages/queues/receipts", "messages/topics/paid-orders", "pipelines/large-orders",
	"pipelines/large-orders?show=edit", "pipelines?show=new",
	"jobs/default/export-stock", "jobs/new", "hosts/hosts/shop-1", "hosts/apps/default/recommendations",
	"traces/service?name=checkout", "ids/generators/order-numbers", "cluster/local", "sets?set=demo", "trace", "run", "command",
}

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

// appendLinkedPages adds the targets of the page's navigation and tabs that paths lacks.
func appendLinkedPages(paths []string, page *portaltest.Page) []string {
	for _, link := range portaltest.Eval[[]string](page, `[...document.querySelectorAll('nav a:not(.guide), .tabs a')].map((a) => a.pathname + a.search)`) {
		if path, ok := strings.CutPrefix(link, "/portal/"); ok && path != "" && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// pageAliases names the pages whose paths are empty or differ between runs.
func pageAliases(t *testing.T, demo *process.Nekoq) map[string]string {
	ctx, c := t.Context(), nodes.Connect(t, client.Config{Endpoints: []string{demo.Native}})

	found, err := c.Traces().Find(ctx, tracesapi.FindRequest{Service: "mailer", Failed: true})
	require.NoError(t, err)
	require.NotEmpty(t, found.Traces)

	run, err := c.Jobs().Run(ctx, "default", "export-stock", nil)
	require.NoError(t, err)

	command, err := c.Hosts().Dispatch(ctx, client.HostDispatch{Selector: hostsapi.Selector{All: true}, Message: hostsapi.Message{Command: "uptime"}})
	require.NoError(t, err)

	return map[string]string{
		"overview": "",
		"trace":    "traces/trace/" + found.Traces[0].TraceID,
		"run":      "jobs/default/export-stock?run=" + url.QueryEscape(run.ID),
		"command":  fmt.Sprint("hosts/commands/", command.ID),
	}
}
