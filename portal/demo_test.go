package portal_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	hostsapi "nekoq/hosts/api"
	"nekoq/portal/portaltest"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
	tracesapi "nekoq/traces/api"
)

// detailPages are the pages to which neither the navigation nor a tab leads.
var detailPages = []string{
	"keys/shop/stock/", "keys/shop/stock/tuna", "config/shop?area=eu", "config/shop/settings.yaml?area=default",
	"services/payments?area=default", "messages/queues/receipts", "messages/topics/paid-orders", "pipelines/large-orders",
	"pipelines/large-orders?show=edit", "pipelines?show=new",
	"jobs/default/export-stock", "jobs/new", "hosts/hosts/shop-1", "hosts/apps/default/recommendations",
	"traces/service?name=checkout", "ids/generators/order-numbers", "cluster/local", "sets?set=demo", "trace", "run", "command",
}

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

	var traceID string
	wait.For(t, "a failed trace", func() bool {
		found, err := c.Traces().Find(ctx, tracesapi.FindRequest{Service: "mailer", Failed: true})
		require.NoError(t, err)
		if len(found.Traces) > 0 {
			traceID = found.Traces[0].TraceID
		}
		return traceID != ""
	})

	run, err := c.Jobs().Run(ctx, "default", "export-stock", nil)
	require.NoError(t, err)

	command, err := c.Hosts().Dispatch(ctx, client.HostDispatch{Selector: hostsapi.Selector{All: true}, Message: hostsapi.Message{Command: "uptime"}})
	require.NoError(t, err)

	return map[string]string{
		"overview": "",
		"trace":    "traces/trace/" + traceID,
		"run":      "jobs/default/export-stock?run=" + url.QueryEscape(run.ID),
		"command":  fmt.Sprint("hosts/commands/", command.ID),
	}
}
