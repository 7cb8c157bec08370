package broker_test

import (
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/server"
	audit "nekoq/services/audit/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
)

var wideNames = []string{
	"a.b", "a/b", "/", "a%2Fb", "a?b#c", " a  b+ ", ".", "..", "*", ">", "a:b", "a@b", "a\r\nPING", "猫", "(others)", strings.Repeat("x", 255),
}

// httpOK returns the body of a response, which must be a success.
func (n *node) httpOK(method, path, body string) string {
	n.t.Helper()
	req, err := http.NewRequestWithContext(n.t.Context(), method, "http://"+n.app.HTTPAddr().String()+path, strings.NewReader(body))
	require.NoError(n.t, err)
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	require.NoError(n.t, err)
	defer res.Body.Close()

	text, err := io.ReadAll(res.Body)
	require.NoError(n.t, err)
	require.Less(n.t, res.StatusCode, 300, "%s %s: %s", method, path, text)
	return string(text)
}

func TestWideNamesOverREST(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.MQ.MetricsSeries = 5 })
	for _, name := range wideNames {
		topic, queue := "/v1/mq/topics/"+url.PathEscape(name), "/v1/mq/queues/"+url.PathEscape(name)
		n.httpOK("PUT", topic, "")
		n.httpOK("PUT", queue, "")
		call(n, &api.Bind, &api.Binding{Topic: name, Queue: name})

		n.httpOK("POST", topic+"/publish", name)
		n.httpOK("POST", queue+"/messages", `{"messages": [{"text": "urgent", "priority": 255}]}`)
		require.Equal(t, "urgent", n.httpOK("POST", queue+"/next?ack_wait=1h", ""))
		require.Equal(t, name, n.httpOK("POST", queue+"/next?ack_wait=1h", ""))
	}
	require.Contains(t, n.httpOK("GET", "/v1/mq/queues/..%00", ""), `"name":".."`)
	require.Contains(t, n.httpOK("GET", "/metrics", ""), `queue="(others)"`)
	require.Contains(t, n.httpOK("GET", "/v1/search?q=b%23c", ""), "/portal/messages/queues/a%3Fb%23c")

	n.httpOK("PUT", "/v1/mq/queues/a", "")
	n.httpOK("PUT", "/v1/mq/queues/a/groups/b", "")
	lines := call(n, &audit.List, &audit.ListRequest{Filter: audit.Filter{Kind: "queue", Name: "a/b"}}).Lines
	require.Len(t, lines, 2, "the queue a/b, and the group b of the queue a")

	b := call(n, &api.Bind, &api.Binding{Topic: "a.b", Queue: "a", Headers: map[string]string{"region": "eu"}})
	_, err := client.Call(t.Context(), n.client, &api.Unbind, &api.UnbindRequest{Binding: api.Binding{Topic: "a.b", Queue: "a.b", ID: b.ID}})
	require.True(t, errs.Has(err, errs.NotFound), "the ID of another queue's binding: %v", err)
	n.httpOK("DELETE", "/v1/mq/bindings?topic=a.b&queue=a&id="+b.ID, "")
	require.Empty(t, call(n, &api.ListBindings, &api.ListBindingsRequest{Queue: "a"}).Bindings)
}

func TestRejectedNames(t *testing.T) {
	t.Parallel()
	mq, ctx := startNode(t, server.Deps{}, nil).client.MQ(), t.Context()
	for _, name := range []string{"", "a\x00b", strings.Repeat("x", 256)} {
		_, err := mq.CreateQueue(ctx, name, api.QueueSpec{})
		require.ErrorContains(t, err, "255")
	}
	for _, spec := range []api.TopicSpec{{Kind: "log"}, {Level: api.AtMostOnce}} {
		_, err := mq.CreateTopic(ctx, "a.b", spec)
		require.ErrorContains(t, err, "is a NATS subject")
	}

	_, err := mq.Enqueue(ctx, "q", api.NewMessage{})
	require.ErrorContains(t, err, `queue "q" not found`)
	_, err = mq.CreateQueue(ctx, "q", api.QueueSpec{})
	require.NoError(t, err)
	_, err = mq.Publish(ctx, "", api.NewMessage{Key: "q"})
	require.ErrorContains(t, err, `topic "" not found`)
	_, err = mq.Enqueue(ctx, "other", api.NewMessage{Key: "q"})
	require.ErrorContains(t, err, "no key")

	for _, name := range append([]string{"", "aZ0_-", strings.Repeat("x", 128), strings.Repeat("x", 129)}, wideNames...) {
		require.Equal(t, api.CheckName("", name) == nil, topology.IsPlainName(name), name)
	}
}

func TestWideNamesHaveNoSubjects(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{Auth: secretFor("ann")}, nil)
	n.makeQueue("a", "plain", api.QueueSpec{})
	n.makeQueue("secret", "secret", api.QueueSpec{})
	for _, name := range wideNames {
		n.makeQueue(name, name, api.QueueSpec{})
	}
	call(n, &api.Bind, &api.Binding{Topic: "a", Queue: "a@b"})

	js := n.queues()
	require.Equal(t, "a", n.publish(js, &nats.Msg{Subject: "a.b"}).Stream)
	require.Zero(t, call(n, &api.GetQueue, &api.GetQueueRequest{Queue: "a.b"}).Groups[0].Published)
	_, err := js.Stream(t.Context(), "a@b")
	require.ErrorIs(t, err, jetstream.ErrStreamNotFound)
	_, err = js.Consumer(t.Context(), "a", "a@b")
	require.ErrorIs(t, err, jetstream.ErrConsumerNotFound)

	// The permissions on the topics * and > are no wildcards.
	violations := make(chan error, 1)
	dan := n.connect(nats.UserInfo("dan", ""), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { violations <- err }))
	require.NoError(t, dan.Publish("secret.plan", nil))
	require.ErrorIs(t, wait.Receive(t, "a violation", violations), nats.ErrPermissionViolation)
}

func TestQueueWithWideNameGetsRequests(t *testing.T) {
	t.Parallel()
	const queue = "a.b *\r\n"
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "calls", TopicSpec: api.TopicSpec{Level: api.AtMostOnce}})
	call(n, &api.SetQueue, &api.SetQueueRequest{Queue: queue})
	call(n, &api.Bind, &api.Binding{Topic: "calls", Queue: queue})

	go func() {
		for t.Context().Err() == nil {
			messages, _ := n.client.MQ().Take(t.Context(), api.TakeRequest{Queue: queue, Member: "one", Wait: operation.Duration(api.CallTimeout)})
			for _, m := range messages {
				_, _ = client.Call(t.Context(), n.client, &api.Reply, &api.ReplyRequest{ReplyTo: m.ReplyTo})
			}
		}
	}()
	wait.For(t, "replies to a call and to a group request", func() bool {
		_, callErr := client.Call(t.Context(), n.client, &api.CallTopic, &api.CallRequest{Topic: "calls"})
		_, askErr := client.Call(t.Context(), n.client, &api.Ask, &api.AskRequest{Queue: queue})
		return callErr == nil && askErr == nil
	})
}

func TestAMQPMessagesReachNATSAndREST(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.AMQP.Listen = "127.0.0.1:0" })
	conn, err := amqp091.Dial("amqp://" + call(n, &api.GetAMQP, &api.AMQPRequest{}).Address)
	require.NoError(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	require.NoError(t, err)

	for _, queue := range []string{"nats", "rest"} {
		n.makeQueue("plain", queue, api.QueueSpec{})
		require.NoError(t, ch.QueueBind(queue, "", "amq.fanout", false, nil))
	}
	consumer, err := n.queues().Consumer(t.Context(), "plain", "nats")
	require.NoError(t, err)

	message := amqp091.Publishing{Body: []byte("body"), Headers: amqp091.Table{"a\r\nb": "c\r\nInjected: 1"}}
	for key, suffix := range map[string]string{
		"": "", "eu.new": ".eu.new", "celery@host": ".celery@host", "a *.>": ".a%20%2A%2E%3E", ".": ".%2E",
		"a 0\r\n\r\nPING": ".a%200%0D%0A%0D%0APING", "\xff\x00": ".%FF%00",
	} {
		require.NoError(t, ch.Publish("amq.fanout", key, false, false, message))
		m := fetchOne(t, consumer)
		require.Equal(t, "amq%2Efanout"+suffix, m.Subject())
		require.Len(t, m.Headers(), 1)
		require.NoError(t, m.DoubleAck(t.Context()))
		require.Equal(t, "body", n.httpOK("POST", "/v1/mq/queues/rest/next?ack_wait=1h", ""))
	}
	require.NoError(t, ch.Publish("", "nats", false, false, message))
	require.Equal(t, "amq%2Edefault.nats", fetchOne(t, consumer).Subject())

	_, err = ch.QueueDeclare("temporary", false, true /* autoDelete */, false, false, nil)
	require.NoError(t, err)
	require.NoError(t, ch.QueueBind("temporary", "#", "plain", false, nil))
	_, err = n.queues().Consumer(t.Context(), "plain", "temporary")
	require.ErrorIs(t, err, jetstream.ErrConsumerNotFound)
	_, err = ch.QueueDelete("temporary", false, false, false)
	require.NoError(t, err)
	for _, line := range call(n, &audit.List, &audit.ListRequest{}).Lines {
		require.NotContains(t, line.Name, "temporary")
	}
}
