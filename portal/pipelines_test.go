package portal_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/pipelines/pipelinestest"
	"nekoq/portal/portaltest"
	"nekoq/services/testkit/wait"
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
	page.Click("Check …")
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

// pastePipeline replaces the text of the editor, which would indent typed lines.
func pastePipeline(page *portaltest.Page, text string) {
	edit(page)
	page.Press("a", chromedp.ModifierCtrl)
	page.Eval(fmt.Sprintf(`(() => {
		const clipboardData = new DataTransfer();
		clipboardData.setData('text/plain', %q);
		%s.querySelector('.cm-content').dispatchEvent(new ClipboardEvent('paste', {clipboardData, bubbles: true}));
	})()`, text, editor))
}

func TestPipelineIsCreatedAndRepaired(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/topics/in", `{}`)
	server.Do("PUT", "/v1/mq/topics/out", `{"keep_messages": 100}`)
	page := server.Open("/portal/pipelines")
	page.Expect("400")
	page.Expect("404") // the record may be requested just after it has passed
	page.Expect("409")
	save := func(verb string) {
		page.Click("Review and save …")
		page.Click(verb)
	}
	awaitFigures := func(pattern string) {
		page.WaitFor(`/` + pattern + `/.test(document.body.innerText.replace(/\s+/g, ' '))`)
	}

	const file = "name: mail\nsource: {topic: in}\nsteps:\n  - template: {shop: 9007199254740993, to: '${$.data.%s}'}\nsink: {topic: out}\n"
	page.Click("New pipeline")
	page.WaitText("The file is valid.")
	pastePipeline(page, "name: mail\nsorce: {}")
	page.WaitText("line 2")
	pastePipeline(page, fmt.Sprintf(file, "mail"))
	save("Create and start")
	page.WaitText("running")

	server.Do("POST", "/v1/mq/topics/in/publish", `{"id": 9007199254740995, "email": "<b>ann</b>"}`)
	page.WaitText(`"id": 9007199254740995,`)
	awaitFigures(`Records.s 0 Time lag [\d.,]+ \w+ Backlog 1 .* Written to the sink 0 Filtered out 0 Bad records 1 `)
	checkPages(t, server, map[string]portaltest.Look{"-phone": {Width: 400, Height: 844}},
		map[string]string{"pipelines-blocked": "pipelines/mail", "pipelines-edit": "pipelines/mail?show=edit"})

	// The draft outlasts a visit to another page, and its steps run on the bad record.
	page.Click("Edit and try the steps")
	pastePipeline(page, fmt.Sprintf(file, "email"))
	page.WaitText("Discard …")
	page.Click("Status")
	page.Click("Edit and try the steps")
	page.WaitText("Try these steps on the bad record")
	page.Click("Run steps")
	page.WaitText(`"to": "<b>ann</b>"`)

	// Someone else saves during the review.
	page.Click("Review and save …")
	page.WaitText("Saved version")
	server.Do("PUT", "/v1/pipelines/mail", `{"source": {"topic": "in"}, "steps": [{"template": "${$.data.theirs}"}], "sink": {"topic": "out"}}`)
	page.Click("Save and resume")
	page.WaitText("revision_mismatch")
	page.Picture("pipelines-review")
	page.Click("Cancel")
	page.WaitText("$.data.theirs")
	page.Picture("pipelines-conflict")
	page.Click("Continue with my changes")
	page.Click("Review and save …")
	page.ClickOn("dialog button.main")
	awaitFigures(`Backlog 0 .* Written to the sink 1 Filtered out 0 Bad records 0 `)
	require.Contains(t, server.Do("GET", "/v1/pipelines/mail", ""), "9007199254740993")

	server.Do("POST", "/v1/mq/topics/in/publish", `{"id": 2}`)
	page.Click("Skip the record …")
	page.Fill("Type mail to confirm", "mail")
	page.Click("Skip the record")
	awaitFigures(`Backlog 0 .* Read from the source 2 Written to the sink 1 Filtered out 0 Bad records 1 `)
	page.WaitFor(`document.querySelectorAll('.chart canvas').length === 2`)

	page.Go("/portal/pipelines?show=new")
	pastePipeline(page, fmt.Sprintf(file, "other"))
	page.WaitText(`pipeline "mail" already exists`)
}

// The user has rights to some pipelines only.
func TestPipelineEditKeepsItsSecrets(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	url, headers := secretReceiver(t)
	server.Do("PUT", "/v1/mq/topics/in", `{}`)
	server.EnableAuth()
	server.AddUser("ann", "allow read,write pipeline/shop-*", "allow read,write,admin topic/*", "allow read,write,consume,admin queue/*")
	server.Do("PUT", "/v1/pipelines/shop-post", fmt.Sprintf(`{"source": {"topic": "in"}, "steps": [{"template": "before"}],
		"sink": {"http": {"url": {"value": %q}, "headers": {"Authorization": {"value": "Bearer t0ken"}}}}}`, url))

	var file struct{ Text string }
	require.NoError(t, json.Unmarshal([]byte(server.Do("GET", "/v1/pipelines/shop-post/file", "")), &file))
	require.NotContains(t, file.Text, "t0ken")

	// A draft may hold a password, so neither the browser's storage nor another tab gets it.
	page := server.OpenAs("ann", "/portal/pipelines/shop-post?show=edit")
	pastePipeline(page, strings.Replace(file.Text, "before", "typed-text", 1))
	page.Click("Discard …")
	page.Click("Cancel")
	other := page.OpenTab("/portal/pipelines/shop-post?show=edit")
	other.WaitFor(editor + "?.textContent.includes('before')")
	other.Close()
	require.NotContains(t, portaltest.Eval[string](page, "JSON.stringify([localStorage, sessionStorage])"), "typed-text")

	page.Click("Review and save …")
	submit(page)
	require.Contains(t, server.Do("GET", "/v1/pipelines/shop-post", ""), "typed-text")
	server.Do("POST", "/v1/mq/topics/in/publish", `{}`)
	wait.For(t, "a request", func() bool { return len(headers) > 0 })
	require.Equal(t, "Bearer t0ken", (<-headers).Get("Authorization"))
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
	page.Click("Target schema …")
	page.WaitText(`"<b>" text,`)
	page.Picture("pipelines-schema")
}
