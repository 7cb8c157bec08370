package portal_test

import (
	"encoding/base64"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/portal/portaltest"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/wait"
)

// A user with rights to one prefix creates a topic and a queue, gives the topic retention, and replays it.
func TestTopicMadeInThePortalIsReplayed(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/queues/other", "{}")
	server.Do("PUT", "/v1/mq/vhosts/shop", "{}")
	server.Do("PUT", "/v1/mq/queues/amq.vhost%2Fshop%2Fmail", "{}")
	server.EnableAuth()
	server.AddUser("ann", "allow read,write,admin topic/shop-*", "allow read,write,admin queue/shop-*",
		"allow read queue/other", "allow read,admin vhost/shop/queue/mail", "deny delete vhost/shop/queue/mail")

	page := server.OpenAs("ann", "/portal/messages")
	page.Expect("400")
	page.Expect("403")
	page.Click("New topic …")
	page.Fill("Name", "shop-orders")
	page.Click("Create")
	page.WaitText("It has no retention")

	page.Go("/portal/messages")
	page.Click("New queue …")
	page.Fill("Name", "shop-mial")
	page.Choose("Bind to topic", "shop-orders")
	page.Fill("Routing key pattern", "a.>.b")
	page.Click("Create")
	waitAlert(page, `"a.>.b" is not valid`)
	page.Fill("Name", "shop-mail")
	page.Fill("Routing key pattern", "a.>")
	page.Click("Create")
	page.WaitText("No messages.")
	queues := readMQ[api.QueueList](t, server, "queues?prefix=shop-").Queues
	require.Len(t, queues, 1)
	require.Equal(t, "shop-mail", queues[0].Name)

	page.Click("Replay …")
	page.Click("Set its retention")
	page.Fill("Retention period", "24h")
	revision := readMQ[api.Topic](t, server, "topics/shop-orders").Revision
	server.Do("PUT", fmt.Sprint("/v1/mq/topics/shop-orders?if_revision=", revision), `{"producers": ["till"]}`)
	page.WaitText("Somebody changed this while you were editing.")
	page.CheckAccess()
	page.Picture("messages-topic-conflict")
	page.Click("Continue with my changes")
	page.Click("Save")
	page.WaitText("The settings were saved.")
	topic := readMQ[api.Topic](t, server, "topics/shop-orders")
	require.EqualValues(t, 24*time.Hour, topic.KeepAge)
	require.Equal(t, []string{"till"}, topic.Producers)

	server.Do("POST", "/v1/mq/topics/shop-orders/messages", `{"producer": "till", "messages": [{"key": "a.b", "text": "one cat"}]}`)
	server.Do("POST", "/v1/mq/queues/shop-mail/purge", "{}")
	page.Go("/portal/messages/queues/shop-mail")
	page.Click("Replay …")
	page.Click("Replay")
	page.WaitText("1 message was replayed.")
	require.Contains(t, server.Do("GET", "/v1/mq/queues/shop-mail/messages", ""), "one cat")

	page.Go("/portal/messages/queues/amq.vhost%2Fshop%2Fmail")
	page.WaitText("No messages.")
	page.WaitGone("Purge …")
	page.Click("Pause queue …")
	page.Click("Pause")
	page.WaitText("Queue mail in virtual host shop was paused.")

	page.Go("/portal/messages/queues/other")
	page.WaitText("No messages.")
	page.WaitFor(`document.querySelectorAll('main .push button').length === 0`)
}

func TestQueueSettingsInTwoTabs(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/queues/mail", `{"max_bytes": 9223372036854775807, "back_off": ["1s", "1m"], "dead_letters": "drop"}`)

	first := server.Open("/portal/messages/queues/mail?show=settings")
	first.Fill("Maximum messages", "9007199254740993")

	second := first.OpenTab("/portal/messages/queues/mail?show=settings")
	second.Fill("Description", "from the second tab")
	second.Click("Save")
	second.WaitText("The settings were saved.")
	second.Close()

	first.Click("Continue with my changes")
	first.Click("Save")
	first.WaitText("The settings were saved.")
	queue := readMQ[api.Queue](t, server, "queues/mail")
	require.EqualValues(t, 9007199254740993, queue.MaxMessages)
	require.EqualValues(t, math.MaxInt64, queue.MaxBytes)
	require.Equal(t, "from the second tab", queue.Description)
	require.Equal(t, "drop", queue.DeadLetters)
	require.Len(t, queue.BackOff, 2)
}

func TestEditedWebhookKeepsItsSecrets(t *testing.T) {
	t.Parallel()
	requests := make(chan *http.Request, 1)
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { requests <- r }))
	t.Cleanup(endpoint.Close)

	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/queues/mail", "{}")
	server.Do("PUT", "/v1/mq/queues/mail/groups/hooks", "{}")
	stored := func() api.Webhook { return readMQ[api.WebhookList](t, server, "webhooks").Webhooks[0] }

	page := server.Open("/portal/messages/webhooks")
	page.Expect("400")
	page.Click("New webhook …")
	page.Choose("Queue", "mail")
	page.Fill("URL", endpoint.URL+"/in?token=t0ps3cret")
	page.Fill("Signing secret", "a signing key")
	page.Fill("Headers", "Authorization: Bearer abc")
	page.Fill("Concurrency", "2")
	page.Click("Create")
	page.WaitText("token=(hidden)")
	require.Equal(t, "hooks", stored().Group)
	require.Equal(t, 2, stored().Parallel)

	page.Click("Edit …")
	page.Fill("Headers", "Authorization: Basic (hidden)")
	page.Click("Save")
	waitAlert(page, "within other text")
	page.Fill("Headers", "Authorization: (hidden)\nX-Shop=eu")
	page.Fill("URL", endpoint.URL+"/elsewhere")
	page.Click("Save")
	waitAlert(page, "the stored secret cannot be kept")
	page.CheckAccess()
	page.Picture("messages-webhook")

	page.Fill("URL", stored().URL)
	page.Fill("Concurrency", "9")
	page.Click("Save")
	page.WaitText("The webhook was saved.")
	require.Equal(t, 9, stored().Parallel)

	server.Do("POST", "/v1/mq/queues/mail/messages", `{"messages": [{"text": "one cat"}]}`)
	wait.For(t, "the delivery", func() bool { return len(requests) > 0 })
	request := <-requests
	require.Equal(t, "/in?token=t0ps3cret", request.RequestURI)
	require.Equal(t, "Bearer abc", request.Header.Get("Authorization"))
	require.Equal(t, "eu", request.Header.Get("X-Shop"))
	require.NotEmpty(t, request.Header.Get("Webhook-Signature"))

	page.WaitFor(`/yes\s+9\s/.test(document.querySelector('.list').innerText)`)
	page.Click("Select all")
	page.Click("Enable …")
	page.Click("Enable")
	page.WaitText("1 webhook was enabled.")
	require.True(t, stored().Signed)

	page.Click("Select all")
	page.Click("Delete …")
	page.WaitText("mail / hooks")
	page.Click("Delete")
	page.WaitText("No webhooks yet.")
}

func TestPoliciesAreCreatedEditedAndDeleted(t *testing.T) {
	t.Parallel()
	const definition = `{"max-length":9007199254740993}`
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/vhosts/shop", "{}")
	stored := func() api.Policy { return readMQ[api.PolicyList](t, server, "policies?vhost=shop").Policies[0] }

	page := server.Open("/portal/messages/policies?vhost=shop")
	page.Click("New policy …")
	page.Fill("Name", "cap")
	page.Click("Operator policy: it caps the limits of queues and of other policies")
	page.Fill("Pattern", "^orders")
	page.Choose("Applies to", "queues")
	retype(page, `{"max-length" 5}`)
	waitAlert(page, "This is not valid JSON")
	retype(page, definition)
	page.CheckAccess()
	page.Picture("messages-policy")
	page.Click("Create")
	page.WaitText("Policy cap was created.")

	page.Click("Edit …")
	page.Fill("Priority", "-3")
	page.Click("Save")
	page.WaitText("Policy cap was saved.")
	require.True(t, stored().Operator)
	require.Equal(t, api.PolicySpec{Pattern: "^orders", ApplyTo: "queues", Priority: -3, Definition: []byte(definition)}, stored().PolicySpec)

	page.WaitText("-3")
	page.Click("Delete …")
	page.Click("Delete")
	page.WaitText("No policies yet.")
}

func TestAMQPConnectionIsNamedAndClosed(t *testing.T) {
	t.Parallel()
	address := loopback.Addr(t)
	server := portaltest.StartNode(t, func(c *configs.Config) { c.AMQP.Listen, c.NATS.Listen = address, loopback.Addr(t) })
	server.Do("PUT", "/v1/mq/vhosts/shop", "{}")
	connect := func(name, host string) *amqp091.Connection {
		conn, err := amqp091.DialConfig("amqp://"+address, amqp091.Config{Vhost: host, Properties: amqp091.Table{"connection_name": name}})
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	billing, mailer := connect("billing <1>", "shop"), connect("mailer", "/")

	page := server.Open("/portal/messages/connections")
	page.WaitFor(`/billing <1>\s+shop\s/.test(document.querySelector('.list')?.innerText)`)
	page.Click("Select " + billing.LocalAddr().String())
	page.Picture("messages-connections")
	page.Click("Close …")
	page.Click("Close connections")
	page.WaitText("1 connection was closed.")
	page.WaitGone("billing <1>")

	wait.For(t, "the client has been told", billing.IsClosed)
	_, err := mailer.Channel()
	require.NoError(t, err, "another connection of the same user and host")
}

// A form sends the whole definition, of which each kind of topic and queue accepts other parts.
func TestEveryKindOfTopicAndQueueIsEdited(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/vhosts/shop", "{}")
	server.Do("PUT", "/v1/mq/topics/amq.vhost%2Fshop%2Frest", "{}")
	server.Do("PUT", "/v1/mq/topics/amq.vhost%2Fshop%2Forders", `{"alternate": "amq.vhost/shop/rest", "dedupe_window": "-1s"}`)
	server.Do("PUT", "/v1/mq/topics/events", `{"kind": "log", "keep_age": "1h"}`)
	server.Do("PUT", "/v1/mq/topics/pings", `{"level": "at_most_once"}`)
	server.Do("PUT", "/v1/mq/queues/two%20words", "{}")

	const definitions = `{"queues": [{"vhost": "/", "name": "tasks", "durable": true, "arguments": {"x-queue-type": "quorum"}}]}`
	server.Do("POST", "/v1/mq/definitions", `{"file": "`+base64.StdEncoding.EncodeToString([]byte(definitions))+`"}`)

	page := server.Open("/portal/messages")
	describe := func(path string) {
		page.Go("/portal/messages/" + path + "?show=settings")
		page.Fill("Description", "edited")
		page.Click("Save")
		page.WaitText("The settings were saved.")
	}
	for _, path := range []string{"topics/amq.vhost%2Fshop%2Forders", "topics/amq.vhost%2Fshop%2Famq.fanout", "topics/events", "topics/pings"} {
		want := readMQ[api.Topic](t, server, path).TopicSpec
		want.Description = "edited"
		describe(path)
		require.Equal(t, want, readMQ[api.Topic](t, server, path).TopicSpec, path)
	}

	want := readMQ[api.Queue](t, server, "queues/tasks").QueueSpec
	want.Description = "edited"
	describe("queues/tasks")
	require.Equal(t, want, readMQ[api.Queue](t, server, "queues/tasks").QueueSpec)

	// The name of the queue is the routing key of this message, although a topic would reject such a key.
	letter := addDeadLetter(t, server, "two%20words", `{"text": "wrong"}`)
	page.Go("/portal/messages/queues/two%20words?show=dead")
	openMessage(page, letter)
	retype(page, "right")
	page.Click("Redrive with changes")
	page.WaitText("1 dead letter was redriven.")
	require.Contains(t, server.Do("GET", "/v1/mq/queues/two%20words/messages", ""), `"text":"right"`)
}

// Whoever may not delete the new queue again must not create a second one.
func TestNewQueueThatCannotBeUndoneKeepsItsName(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/topics/orders", "{}")
	server.EnableAuth()
	server.AddUser("ann", "allow read topic/orders", "allow read,admin queue/shop-*", "deny delete queue/*")

	page := server.OpenAs("ann", "/portal/messages")
	page.Expect("400")
	page.Expect("403")
	page.Click("New queue …")
	page.Fill("Name", "shop-mail")
	page.Choose("Bind to topic", "orders")
	page.Fill("Routing key pattern", "a.>.b")
	page.Click("Create")
	page.WaitText("Queue shop-mail was created, but its binding has failed.")
	require.True(t, portaltest.Eval[bool](page, `document.querySelector('dialog input').readOnly`))

	page.Fill("Routing key pattern", "a.>")
	page.Click("Create")
	page.WaitText("No messages.")
	require.Equal(t, "shop-mail", readMQ[api.BindingList](t, server, "bindings").Bindings[0].Queue)
}
