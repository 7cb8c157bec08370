package portal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/portal/portaltest"
)

func TestReplayNamesWhatItDeletes(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/topics/orders", `{"keep_messages": 10}`)
	server.Do("PUT", "/v1/mq/queues/mail", "{}")
	server.Do("POST", "/v1/mq/bindings", `{"topic": "orders", "queue": "mail"}`)
	server.Do("POST", "/v1/mq/topics/orders/messages", `{"messages": [{"text": "one cat"}, {"text": "two cats"}]}`)

	page := server.Open("/portal/messages/queues/mail")
	page.Click("Replay …")
	page.WaitText("Start time")
	page.Eval(`(() => {
		const time = document.querySelector('dialog [type=datetime-local]');
		time.value = '2190-01-01T00:00:00';
		time.dispatchEvent(new Event('input', {bubbles: true}));
	})()`)
	page.ClickOn("dialog [type=checkbox]")
	page.WaitText("Up to 2 waiting messages will be deleted.")
	page.WaitFor(`document.querySelector('dialog button.main').disabled`)
	page.Picture("messages-replay-skip")

	page.Fill("Type mail to confirm", "mail")
	page.Click("Delete earlier messages and replay")
	page.WaitText("2 messages were replayed or skipped.")
	require.Zero(t, readMQ[api.Queue](t, server, "queues/mail").Groups[0].Ready)
}

func TestPauseIsNoConflictForQueueSettings(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/queues/mail", "{}")

	page := server.Open("/portal/messages/queues/mail?show=settings")
	page.Fill("Description", "letters")
	page.Click("Pause queue …")
	page.Click("Pause")
	page.WaitText("This queue is paused.")
	page.Click("Save")
	page.WaitText("The settings were saved.")

	stored := server.Do("GET", "/v1/mq/queues/mail", "")
	require.Contains(t, stored, `"description":"letters"`)
	require.Contains(t, stored, `"paused":true`)
}

func TestDeletedWebhookCannotBeSaved(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	url, _ := secretReceiver(t)
	server.Do("PUT", "/v1/mq/queues/mail", "{}")
	server.Do("PUT", "/v1/mq/queues/mail/webhook", `{"url": "`+url+`", "secret": "a signing key"}`)

	page := server.Open("/portal/messages/webhooks")
	page.Click("Edit …")
	page.Fill("Concurrency", "2")
	server.Do("DELETE", "/v1/mq/queues/mail/webhook", "")
	waitAlert(page, "Somebody has deleted this webhook")
	page.WaitFor(`document.querySelector('dialog button.main').disabled`)
}
