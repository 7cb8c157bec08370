package portal_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/pipelines/pipelinestest"
	"nekoq/portal/portaltest"
)

func TestPipelines(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := portaltest.Start(t, func(c *configs.Config) { c.Pipelines.RuntimeDir = dir })
	page := server.Open("/portal/pipelines")
	page.WaitText("nekoq pipeline apply -f orders.yaml")
	page.Picture("pipelines-empty")
	page.Click("Try steps")
	page.Click("Run steps")
	page.WaitText("Order of Ann")

	for _, topic := range []string{"orders", "large"} {
		server.Do("PUT", "/v1/mq/topics/"+topic, `{"keep_messages": 100}`)
	}
	server.Do("PUT", "/v1/mq/queues/incoming", `{}`)
	server.Do("POST", "/v1/mq/bindings", `{"topic": "orders", "queue": "incoming"}`)
	server.Do("POST", "/v1/mq/topics/orders/publish", `{"id": 9007199254740993}`)
	server.Do("POST", "/v1/mq/topics/orders/publish", `{"id": 1}`)
	server.Do("PUT", "/v1/pipelines/large-orders", `{"source": {"queue": "incoming"}, "sink": {"topic": "large"},
		"steps": [{"filter": {"data": {"id": [9007199254740993]}}}]}`)
	server.Do("PUT", "/v1/pipelines/elsewhere", `{"source": {"topic": "orders"}, "sink": {"topic": "large"}, "labels": {"zone": "moon"}}`)

	page.Go("/portal/pipelines")
	page.WaitText("running")
	page.WaitText("zone=moon")
	page.Click("Runtimes")
	page.Click("large-orders/0")
	page.WaitFor(`/Read from the source\s+2\s+Written to the sink\s+1\s+Filtered out\s+1/.test(document.body.innerText)`)

	confirm := func(verb string) {
		page.Click(verb + " …")
		page.WaitText(verb + " large-orders?")
		page.Click(verb)
	}
	page.Click("Check")
	page.WaitText("found no problems")
	page.Click("Close")
	confirm("Stop")
	confirm("Start")
	page.WaitText("running")

	// Large integers keep their digits, and markup stays text.
	page.Click("Definition")
	page.WaitText("9007199254740993")
	page.Click("Try these steps")
	page.Fill("Sample event", `{"id": 9007199254740992}`)
	page.Click("Run steps")
	page.WaitText("The event is filtered out.")
	page.Fill("Sample event", `{"id": 9007199254740993, "note": "<img src=x> {\"a\": [1]}", "price": 1.10}`)
	page.Click("Run steps")
	page.WaitText(`"id": 9007199254740993,`)
	page.WaitText(`"price": 1.10`)
	page.WaitText(`"note": "<img src=x> {\"a\": [1]}"`)
	page.Picture("pipelines-result")
	page.Fill("Steps", `[], "events": [1]`)
	page.Click("Run steps")
	page.WaitText("Steps: not valid JSON")

	require.NoError(t, os.WriteFile(filepath.Join(dir, "in.jsonl"), []byte("{\"id\": 1}\n"), 0o600))
	server.Do("PUT", "/v1/pipelines/copy", `{"source": {"file": {"path": "in.jsonl"}}, "mode": "copy", "sink": {"file": {"path": "out.jsonl"}}}`)
	page.Go("/portal/pipelines/copy")
	page.WaitText("complete")
	require.NoError(t, os.Truncate(filepath.Join(dir, "out.jsonl"), 0))
	page.Click("Verify …")
	page.Click("Compare")
	page.WaitText("missing from the sink")
	page.Picture("pipelines-verify")

	server.Do("PUT", "/v1/pipelines/tables", `{"source": {"mysql": {"url": {"value": "mysql://db.invalid/shop"}, "tables": ["orders"]}},
		"sink": {"topic": "large"}, "labels": {"zone": "moon"}}`)
	page.Go("/portal/pipelines/tables")
	page.Click("Recopy …")
	page.Fill("Table or pattern", "orders")
	page.Picture("pipelines-recopy")
	page.Click("Recopy")
	page.WaitFor("!document.querySelector('dialog[open]')")
	require.Contains(t, server.Do("GET", "/v1/audit", ""), "recopy")

	checkPages(t, server, map[string]portaltest.Look{"-phone-zh": {Width: 390, Height: 844, Language: "zh"}}, map[string]string{
		"pipelines": "pipelines", "pipelines-runtimes": "pipelines?show=runtimes", "pipelines-try": "pipelines?show=try", "pipelines-pipeline": "pipelines/large-orders",
	})

	page.Expect("404") // a poll may follow the delete
	page.Go("/portal/pipelines/large-orders")
	confirm("Stop")
	page.WaitText("Start …")
	page.Click("Reset …")
	page.Fill("Type large-orders to confirm", "large-orders")
	page.Click("Reset")
	page.WaitFor(`/Read from the source\s+0/.test(document.body.innerText)`)
	page.Click("Delete …")
	page.Fill("Type large-orders to confirm", "large-orders")
	page.Click("Delete")
	page.WaitFor("location.pathname === '/portal/pipelines'")
	require.NotContains(t, server.Do("GET", "/v1/pipelines", ""), "large-orders")
}

func TestPipelineSchema(t *testing.T) {
	t.Parallel()
	from, to := pipelinestest.PostgresDatabase(t), pipelinestest.PostgresDatabase(t)
	pipelinestest.PostgresExec(t, from, `CREATE TABLE orders (id bigint PRIMARY KEY, "<b>" text)`)
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/pipelines/shop",
		fmt.Sprintf(`{"source": {"postgres": {"url": {"value": %q}, "tables": ["orders"]}}, "mode": "copy",
			"sink": {"postgres": {"url": {"value": %q}}}}`, from, to))

	page := server.Open("/portal/pipelines/shop")
	page.Click("Target schema")
	page.WaitText(`"<b>" text,`)
	page.Picture("pipelines-schema")
}
