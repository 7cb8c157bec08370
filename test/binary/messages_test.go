package binary_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

func TestMessagesSurviveRestarts(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	mq := c.Client.MQ()
	t.Run("topology", func(t *testing.T) { testTopology(t, c, mq) })
	t.Run("levels", func(t *testing.T) { testLevels(t, c, mq) })
	t.Run("subscription", func(t *testing.T) { testSubscription(t, c, mq) })
}

// Creation is idempotent, and is rejected with a different delivery level. All nodes agree on the
// topology, also after a restart. Unbinding and deletion take effect.
func testTopology(t *testing.T, c *cluster, mq client.MQ) {
	ctx := t.Context()
	for range 2 {
		_, err := mq.CreateTopic(ctx, "orders", client.TopicSpec{Level: api.AtLeastOnce})
		require.NoError(t, err)
		_, err = mq.CreateQueue(ctx, "mail", client.QueueSpec{})
		require.NoError(t, err)
		_, err = mq.CreateGroup(ctx, "mail", "senders")
		require.NoError(t, err)
		_, err = mq.Bind(ctx, client.Binding{Topic: "orders", Queue: "mail", Key: "order.*"})
		require.NoError(t, err)
	}
	_, err := mq.CreateTopic(ctx, "orders", client.TopicSpec{Level: api.ExactlyOnce})
	require.Equal(t, errs.AlreadyExists, errs.CodeOf(err), "%v", err)

	same := func() {
		var all []any
		for _, n := range c.Nodes {
			at := c.ConnectTo(n.Native).MQ()
			topics, err := at.Topics(ctx, "")
			require.NoError(t, err)
			queues, err := at.Queues(ctx, "")
			require.NoError(t, err)
			bindings, err := at.Bindings(ctx, "", "")
			require.NoError(t, err)
			require.Len(t, bindings, 1)
			all = append(all, []any{topics, queues, bindings})
		}
		require.Equal(t, all[0], all[1])
		require.Equal(t, all[0], all[2])
	}
	same()
	c.RestartAll()
	same()

	require.NoError(t, mq.Unbind(ctx, client.Binding{Topic: "orders", Queue: "mail", Key: "order.*"}))
	require.NoError(t, mq.DeleteQueue(ctx, "mail"))
	require.NoError(t, mq.DeleteTopic(ctx, "orders"))
	for _, n := range c.Nodes {
		_, err := c.ConnectTo(n.Native).MQ().GetTopic(ctx, "orders")
		require.Equal(t, errs.NotFound, errs.CodeOf(err), "%v", err)
	}
}

// at_least_once redelivers until the acknowledgement, also after a second loss. An exactly_once message
// is invisible until the commit and is then delivered once, across restarts of all nodes.
func testLevels(t *testing.T, c *cluster, mq client.MQ) {
	ctx := t.Context()
	take := func(queue string, timeout time.Duration) []client.Message {
		messages, err := mq.Take(ctx, client.TakeMessages{Queue: queue, Wait: operation.Duration(timeout)})
		require.NoError(t, err)
		return messages
	}
	route := func(name string, topic client.TopicSpec, queue client.QueueSpec) {
		_, err := mq.CreateTopic(ctx, name, topic)
		require.NoError(t, err)
		_, err = mq.CreateQueue(ctx, name, queue)
		require.NoError(t, err)
		_, err = mq.Bind(ctx, client.Binding{Topic: name, Queue: name})
		require.NoError(t, err)
	}

	route("again", client.TopicSpec{}, client.QueueSpec{AckWait: operation.Duration(time.Second)})
	_, err := mq.Publish(ctx, "again", client.NewMessageOf("", []byte("x")))
	require.NoError(t, err)
	for attempt := range 3 {
		messages := take("again", time.Minute)
		require.Len(t, messages, 1)
		require.EqualValues(t, attempt+1, messages[0].Attempt)
		if attempt == 2 {
			require.NoError(t, mq.Ack(ctx, "again", messages...))
		}
	}
	require.Empty(t, take("again", 2*time.Second))

	route("once", client.TopicSpec{Level: api.ExactlyOnce}, client.QueueSpec{AckWait: operation.Duration(time.Minute)})
	prepared, err := mq.Prepare(ctx, client.Publication{Topic: "once", Producer: "shop", Messages: []client.NewMessage{client.NewMessageOf("", []byte("x"))}})
	require.NoError(t, err)
	require.Empty(t, take("once", 0))
	c.RestartAll()
	require.Empty(t, take("once", 0))
	_, err = mq.Commit(ctx, "once", prepared.IDs...)
	require.NoError(t, err)
	messages := take("once", time.Minute)
	require.Len(t, messages, 1)
	require.NoError(t, mq.Ack(ctx, "once", messages...))
	c.RestartAll()
	require.NoError(t, mq.Ack(ctx, "once", messages...), "the worker can't know that it was heard")
	_, err = mq.Settle(ctx, client.SettleMessages{Queue: "once", Action: api.Release, Receipts: []string{messages[0].Receipt}})
	require.NoError(t, err)
	require.Empty(t, take("once", time.Second))
}

// A subscription and a webhook survive the leader's death, and handle every message that was acknowledged
// to its producer.
func testSubscription(t *testing.T, c *cluster, mq client.MQ) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	_, err := mq.CreateTopic(ctx, "jobs", client.TopicSpec{})
	require.NoError(t, err)
	_, err = mq.CreateQueue(ctx, "jobs", client.QueueSpec{})
	require.NoError(t, err)
	_, err = mq.Bind(ctx, client.Binding{Topic: "jobs", Queue: "jobs"})
	require.NoError(t, err)

	const all = 300
	var mu sync.Mutex
	handled, called := map[string]bool{}, map[string]bool{}
	far := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		called[r.Header.Get("Nekoq-Key")] = true
	}))
	defer far.Close()
	_, err = mq.CreateQueue(ctx, "calls", client.QueueSpec{})
	require.NoError(t, err)
	_, err = mq.Bind(ctx, client.Binding{Topic: "jobs", Queue: "calls"})
	require.NoError(t, err)
	_, err = client.Call(ctx, c.Client, &api.SetWebhook, &api.Webhook{Queue: "calls", URL: far.URL})
	require.NoError(t, err)

	ended := make(chan error, 1)
	worker := c.ConnectTo(process.Endpoints(c.Nodes)...).MQ()
	go func() {
		ended <- worker.Subscribe(ctx, client.Subscription{Queue: "jobs", Workers: 4, Handle: func(_ context.Context, m *client.Message) error {
			mu.Lock()
			defer mu.Unlock()
			handled[m.Key] = true
			return nil
		}})
	}()
	for i := range all {
		if i == all/3 {
			leader := c.Leader()
			leader.Kill()
			defer c.Restart(leader)
		}
		_, err := mq.Publish(ctx, "jobs", client.NewMessageOf(strconv.Itoa(i), nil))
		require.NoError(t, err)
	}
	wait.For(t, "all messages are acknowledged", func() bool {
		queues, err := mq.Queues(ctx, "")
		done := 0
		for _, q := range queues {
			if q.Groups[0].Acked == all {
				done++
			}
		}
		return err == nil && done == 2
	})
	stop()
	require.NoError(t, wait.Receive(t, "the subscription ends", ended))
	mu.Lock()
	defer mu.Unlock()
	require.Len(t, handled, all)
	require.Len(t, called, all)
}
