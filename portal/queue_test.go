package portal_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/portal/portaltest"
	"nekoq/services/localswitch"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/wait"
)

// bindQueue creates a queue that receives the keys order.* of the topic orders.
func bindQueue(server *portaltest.Server, queue string) {
	server.Do("PUT", "/v1/mq/topics/orders", "{}")
	server.Do("PUT", "/v1/mq/queues/"+queue, `{"ack_wait": "1h"}`)
	server.Do("POST", "/v1/mq/bindings", `{"topic": "orders", "queue": "`+queue+`", "key": "order.*"}`)
}

// receive takes one message as the consumer mailer-1 and returns its receipt.
func receive(t *testing.T, server *portaltest.Server, queue string) string {
	t.Helper()
	var taken struct{ Messages []struct{ Receipt string } }
	require.NoError(t, json.Unmarshal([]byte(server.Do("POST", "/v1/mq/queues/"+queue+"/take", `{"member": "mailer-1"}`)), &taken))
	require.Len(t, taken.Messages, 1)
	return taken.Messages[0].Receipt
}

// subscribe consumes a queue until the test ends.
func subscribe(t *testing.T, server *portaltest.Server, queue, consumer string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/v1/mq/queues/"+queue+"/subscription?member="+consumer, nil)
	require.NoError(t, err)
	req.Header.Set("Accept", "text/event-stream")
	go func() {
		if res, err := http.DefaultClient.Do(req); err == nil {
			_, _ = io.Copy(io.Discard, res.Body)
			_ = res.Body.Close()
		}
	}()
}

func TestQueueShowsRatesConsumersAndBindings(t *testing.T) {
	t.Parallel()
	clock := fakeclock.New(time.Now())
	server := startWith(t, localswitch.Options{Clock: clock}, func(h http.Handler) http.Handler { return h })
	bindQueue(server, "mail")
	sample := func(want int) {
		clock.Advance(5 * time.Second)
		wait.For(t, "the next sample", func() bool {
			var rates api.Rates
			return json.Unmarshal([]byte(server.Do("GET", "/v1/mq/queues/mail/rates", "")), &rates) == nil && len(rates.Samples) == want
		})
	}

	sample(1)
	message := `{"key": "order.created", "text": "` + strings.Repeat("a long text ", 20) + `"}`
	server.Do("POST", "/v1/mq/topics/orders/messages", `{"messages": [`+strings.Repeat(message+",", 9)+message+`]}`)
	server.Do("POST", "/v1/mq/queues/mail/receipts/ack", `{"receipts": ["`+receive(t, server, "mail")+`"]}`)
	receive(t, server, "mail")
	sample(2)

	page := server.Open("/portal/messages/queues/mail", portaltest.Look{Width: 900, Height: 900})
	page.WaitFor(`document.querySelectorAll('.chart canvas').length === 3`)
	require.Equal(t, []string{"Published: 2 per second, peak 2", "Delivered: 0.4 per second, peak 0.4", "Acknowledged: 0.2 per second, peak 0.2"},
		portaltest.Eval[[]string](page, `[...document.querySelectorAll('.chart [role=img]')].map((e) => e.getAttribute('aria-label'))`))
	page.WaitFor(`/mailer-1\s+HTTP\s+127\.0\.0\.1:\d+\s+\S+\s+1\s+Bindings.*orders\s+order\.\*/s.test(document.querySelector('.activity').innerText)`)
	page.CheckAccess()
	page.Picture("messages-queue")

	// In this narrow window, every message ID is still on one line.
	page.WaitFor(`document.querySelectorAll('.list tbody tr').length === 9`)
	require.Empty(t, portaltest.Eval[[]string](page, `[...document.querySelectorAll('.list td:nth-child(2) .mono')]
		.filter((e) => e.getBoundingClientRect().height > 30).map((e) => e.innerText)`))

	// The list has consumers, ready, running, retrying, blocked, the three rates and dead letters, and keeps them current.
	page.Go("/portal/messages")
	page.WaitFor(`/mail\s+1\s+8\s+1\s+0\s+0\s+2\/s\s+0.4\/s\s+0.2\/s\s+0\s/.test(document.querySelector('.list')?.innerText)`)
	server.Do("POST", "/v1/mq/queues/mail/purge", "{}")
	sample(3)
	page.WaitFor(`/mail\s+1\s+0\s+1\s+0\s+0\s+0\/s\s+0\/s\s+0\/s\s+0\s/.test(document.querySelector('.list').innerText)`)
}

func TestMessageStatesAndActions(t *testing.T) {
	t.Parallel()
	server := startWith(t, localswitch.Options{}, func(h http.Handler) http.Handler { return h })
	server.Do("PUT", "/v1/mq/queues/mail", `{"max_messages": 1, "when_full": "drop_oldest"}`)
	server.Do("POST", "/v1/mq/queues/mail/messages", `{"messages": [{"text": "lost"}, {"text": "welcome"}]}`)
	server.Do("POST", "/v1/mq/queues/mail/receipts/retry", `{"receipts": ["`+receive(t, server, "mail")+`"], "delay": "1h", "reason": "no <b>route</b>"}`)

	page := server.Open("/portal/messages/queues/mail", portaltest.Look{Width: 1200, Height: 900})
	page.WaitText("The queue was full, and made room for newer messages.")
	page.WaitFor(`/welcome\s+Retrying\s+redelivery in .*no <b>route<\/b>/s.test(document.querySelector('.list')?.innerText)`)
	page.CheckAccess()

	page.Click("Select all")
	page.Click("Retry now")
	page.WaitFor(`/welcome\s+Ready/.test(document.querySelector('.list')?.innerText)`)

	page.Click("Select all")
	page.Click("Reject …")
	page.Click("Reject")
	page.WaitFor(`/welcome\s+Dead/.test(document.querySelector('.list')?.innerText)`)
	page.Choose("State", "Ready")
	page.WaitText("No messages.")
}

func TestPublishToAQueueWithADelayAndAnID(t *testing.T) {
	t.Parallel()
	server := startWith(t, localswitch.Options{}, func(h http.Handler) http.Handler { return h })
	server.Do("PUT", "/v1/mq/queues/mail", `{}`)

	page := server.Open("/portal/messages/queues/mail", portaltest.Look{Width: 1200, Height: 900})
	page.Click("Publish …")
	page.Fill("Content", "reminder")
	page.Fill("Delay", "7d")
	page.Fill("Deduplication ID", "basket-21")
	page.Click("Publish")
	page.WaitText("Published with ID")
	page.Click("Publish again")
	page.WaitText("has the same deduplication ID.")

	page.Go("/portal/messages/delayed")
	page.WaitText("reminder")
	page.Click("Select all")
	page.Click("Cancel …")
	page.Click("Cancel delivery")
	page.WaitText("No delayed messages.")
}

func TestQueueNamesStayText(t *testing.T) {
	t.Parallel()
	server := startWith(t, localswitch.Options{}, func(h http.Handler) http.Handler { return h })
	for _, name := range []string{"a/b?c#d%2F <b>", ".."} { // the newer one is listed first
		path := "/v1/mq/queues/" + url.PathEscape(name)
		server.Do("PUT", path, "{}")
		server.Do("POST", path+"/messages", `{"messages": [{"text": "Hello World"}]}`)

		page := server.Open("/portal/messages", portaltest.Look{Width: 900, Height: 900})
		page.WaitFor(`document.querySelector('.list a.mono') !== null`)
		portaltest.Eval[bool](page, `(document.querySelector('.list a.mono').click(), true)`)
		page.WaitFor(`document.body.innerText.includes('Hello World')`)
		require.Equal(t, name, portaltest.Eval[string](page, `document.querySelector('h1.mono').textContent`))
	}
}

func TestQueueIsSlowedDownAndPaused(t *testing.T) {
	t.Parallel()
	server := startWith(t, localswitch.Options{}, func(h http.Handler) http.Handler { return h })
	bindQueue(server, "mail")
	server.Do("POST", "/v1/mq/queues/mail/messages", `{"messages": [{"text": "a"}, {"text": "b"}]}`)
	receive(t, server, "mail")

	page := server.Open("/portal/messages/queues/mail?show=settings", portaltest.Look{})
	page.Click("Pause queue …")
	page.Click("Pause")
	page.WaitText("This queue is paused.")
	page.WaitText("queue paused")

	page.Fill("Maximum deliveries per minute", "600")
	page.Fill("Maximum unacknowledged messages", "1")
	page.Click("Save")
	page.WaitText("The settings were saved.")
	var queue api.Queue
	require.NoError(t, json.Unmarshal([]byte(server.Do("GET", "/v1/mq/queues/mail", "")), &queue))
	require.EqualValues(t, 600, queue.Rate)
	require.True(t, queue.Paused)

	page.Click("Resume queue")
	page.WaitText("at its limit of unacknowledged messages")
	page.CheckAccess()
	page.Go("/portal/messages")
	page.WaitText("at its limit of unacknowledged messages")
}
