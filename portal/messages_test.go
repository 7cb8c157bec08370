package portal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// A first-time user creates a topic and a queue, publishes a message and finds it, and then edits and
// redrives a dead letter.
func TestMessages(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/messages")
	page.Click("New topic …")
	page.Fill("Name", "orders")
	page.Click("Create")
	page.WaitText("No queue is bound to this topic")
	page.WaitText("rejects publishes until you bind a queue")

	page.Go("/portal/messages")
	page.Click("New queue …")
	page.Fill("Name", "mail")
	page.Choose("Bind to topic", "orders")
	page.Fill("Routing key pattern", "order.*")
	page.Click("Create")
	page.WaitText("No messages.")

	page.Go("/portal/messages/topics/orders")
	page.Click("Publish …")
	page.Fill("Routing key", "order.created")
	page.Fill("Content", "one cat")
	page.Fill("Headers", "kind: new")
	page.Click("Publish")
	page.WaitText("Published with ID")
	require.Contains(t, server.Do("GET", "/v1/mq/queues/mail/messages", ""), "one cat")
	require.Contains(t, server.Do("GET", "/v1/mq/queues/mail/messages", ""), `"kind":"new"`)

	// A message that reaches no queue leaves a trace.
	page.Fill("Routing key", "other")
	page.Click("Publish again")
	page.WaitText("no queue received it")
	page.Click("Close")
	page.WaitText("1 message was unroutable.")
	page.Picture("messages-topic")
	page.Go("/portal/messages/queues/mail")
	page.WaitText("one cat")
	page.CheckAccess()

	// A worker can't handle it.
	server.Do("PUT", "/v1/mq/queues/mail?if_revision="+portaltest.Eval[string](page, `fetch('/v1/mq/queues/mail').then((r) => r.json()).then((q) => String(q.revision))`), `{"max_deliveries": 1}`)
	receipt := portaltest.Eval[string](page, `fetch('/v1/mq/queues/mail/take', {method: 'POST', headers: {'Content-Type': 'application/json'}, body: '{}'}).then((r) => r.json()).then((d) => d.messages[0].receipt)`)
	server.Do("POST", "/v1/mq/queues/mail/receipts/reject", `{"receipts": ["`+receipt+`"], "reason": "no address"}`)

	page.Click("Dead letters (1)") // the metrics have loaded, so the list no longer changes
	page.WaitText("no address")
	page.Click("Select all")
	page.WaitText("1 selected")
	page.Click("Select none")
	page.WaitText("Select all")
	page.ClickOn(".list tbody tr")
	page.WaitText("Dead letter reason: no address")
	retype(page, "two cats")
	page.Picture("messages-dead")
	page.Click("Redrive with changes")
	page.WaitText("No dead letters.")
	require.Contains(t, server.Do("GET", "/v1/mq/queues/mail/messages", ""), "two cats")

	// Webhooks, and messages whose producer has not decided.
	page.Go("/portal/messages/webhooks")
	page.Click("New webhook …")
	page.Choose("Queue", "mail")
	page.Fill("URL", "http://127.0.0.1:1/hook")
	page.Fill("Headers", "X-Shop-Key: a secret")
	page.Click("Create")
	page.WaitText("http://127.0.0.1:1/hook")
	page.WaitText("X-Shop-Key")
	page.CheckAccess()
	page.Go("/portal/messages/connections")
	page.WaitText("No connections.")

	server.Do("PUT", "/v1/mq/topics/paid", `{"level": "exactly_once"}`)
	server.Do("POST", "/v1/mq/bindings", `{"topic": "paid", "queue": "mail"}`)
	server.Do("POST", "/v1/mq/topics/paid/prepared", `{"messages": [{"text": "three cats"}]}`)
	page.Go("/portal/messages/topics/paid")
	page.WaitText("three cats")
	page.Click("Roll back …")
	page.ClickOn("dialog button.main")
	page.WaitGone("three cats")
}
