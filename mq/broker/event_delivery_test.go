package broker_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	pb "nekoq/mq/eventspb"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// Topics are created and deleted, and take single events and batches. Consumers of a group share them (clustering)
// and each group gets all (broadcasting), by stream or webhook. A failed delivery is retried 3 times after 500 ms,
// and a request gets its reply.
func TestEventsReachGroupsWebhooksAndRequesters(t *testing.T) {
	t.Parallel()
	const retryDelay = 500 * time.Millisecond
	n := startNode(t, server.Deps{}, withGRPC)
	c := n.grpc()

	n.makeQueue("orders", "work", patient)
	for _, group := range []string{"shared", "audit"} {
		call(n, &api.SetGroup, &api.SetGroupRequest{Queue: "work", Group: group})
	}
	_, err := c.Publish(t.Context(), &pb.PublishRequest{Topic: "orders", Event: protoEvent("1")})
	require.NoError(t, err)
	_, err = c.PublishBatch(t.Context(), batchOf("orders", protoEvent("2"), protoEvent("3")))
	require.NoError(t, err)

	t.Run("clustering and broadcasting", func(t *testing.T) {
		var shared, audited []string
		audit := n.subscribe(c, &pb.SubscribeRequest{Queue: "work", Group: "audit"})
		for range 3 {
			member := n.subscribe(c, &pb.SubscribeRequest{Queue: "work", Group: "shared", Prefetch: 1})
			shared, audited = append(shared, member().Event.Id), append(audited, audit().Event.Id)
		}
		require.Equal(t, []string{"1", "2", "3"}, shared)
		require.Equal(t, []string{"1", "2", "3"}, audited)
	})

	virtual.Run(t, "webhook retries", func(t *testing.T) {
		n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.NATS.Listen = "" })
		attempts := make(chan time.Time, 100)
		endpoint := loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); string(body) == "bad" {
				attempts <- time.Now()
				w.WriteHeader(http.StatusInternalServerError)
			}
		}))

		n.makeQueue("hooks", "hooked", api.QueueSpec{BackOff: []operation.Duration{operation.Duration(retryDelay)}, MaxDeliveries: 4})
		call(n, &api.SetWebhook, &api.Webhook{Queue: "hooked", URL: endpoint.URL, Timeout: operation.Duration(time.Minute)})
		for _, text := range []string{"good", "bad"} {
			call(n, &api.Publish, &api.PublishRequest{Topic: "hooks", Messages: []api.NewMessage{{Content: api.Content{Text: &text}}}})
		}
		wait.For(t, "one event is acknowledged and the other is dead", func() bool {
			group := call(n, &api.GetQueue, &api.GetQueueRequest{Queue: "hooked"}).Groups[0]
			return group.Acked == 1 && group.Dead == 1
		})

		require.Len(t, attempts, 4)
		first, _, _, last := <-attempts, <-attempts, <-attempts, <-attempts
		require.Greater(t, last.Sub(first), 2*retryDelay)
	})

	t.Run("request and reply", func(t *testing.T) {
		call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "prices", TopicSpec: api.TopicSpec{Level: "at_most_once"}})
		responder := n.connect()
		requests, err := responder.SubscribeSync("prices.get")
		require.NoError(t, err)
		require.NoError(t, responder.FlushTimeout(wait.Timeout))
		go func() {
			if m, err := requests.NextMsgWithContext(t.Context()); err == nil {
				_ = m.Respond(append(m.Data, " costs 3"...))
			}
		}()

		replies := call(n, &api.CallTopic, &api.CallRequest{Topic: "prices", Key: "get", Timeout: operation.Duration(time.Minute), Content: api.ContentOf([]byte("tea"))})
		require.Equal(t, "tea costs 3", string(replies.Answers[0].Bytes()))
	})

	call(n, &api.DeleteTopic, &api.DeleteTopicRequest{Topic: "orders"})
	_, err = c.Publish(t.Context(), &pb.PublishRequest{Topic: "orders", Event: protoEvent("4")})
	requireStatus(t, err, codes.NotFound, errs.NotFound, "orders")
}

// A name in the topic's definition selects how events are stored (durably by default). Events over the size or
// rate limit are rejected, and an administrator lists, redirects and blocks clients.
func TestEventStorageLimitsAndClientAdministration(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) {
		withGRPC(cfg)
		cfg.MQ.MaxMessageBytes = 1024
	})
	publish := func(c pb.EventsClient, topic string, size int) error {
		e := protoEvent(strconv.Itoa(size))
		e.Data = &pb.CloudEvent_BinaryData{BinaryData: make([]byte, size)}
		_, err := c.Publish(t.Context(), &pb.PublishRequest{Topic: topic, Event: e})
		return err
	}
	c := n.grpc()
	n.makeQueue("orders", "work", patient)

	t.Run("storage", func(t *testing.T) {
		call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "memory", TopicSpec: api.TopicSpec{Level: "at_most_once"}})
		call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "history", TopicSpec: api.TopicSpec{Kind: "log"}})
		listener := n.connect()
		live, err := listener.SubscribeSync("memory.>")
		require.NoError(t, err)
		require.NoError(t, listener.FlushTimeout(wait.Timeout))
		for _, topic := range []string{"orders", "memory", "history"} {
			require.NoError(t, publish(c, topic, 1))
		}

		require.Len(t, call(n, &api.Peek, &api.PeekRequest{Queue: "work"}).Messages, 1)
		require.Len(t, call(n, &api.ReadLog, &api.LogRequest{Topic: "history"}).Messages, 1)
		m, err := live.NextMsg(wait.Timeout)
		require.NoError(t, err)
		require.Equal(t, []byte{0}, m.Data)
	})

	t.Run("limits", func(t *testing.T) {
		requireStatus(t, publish(c, "orders", 1025), codes.ResourceExhausted, errs.TooLarge, "at most 1024")

		slow := startNode(t, server.Deps{}, func(cfg *configs.Config) {
			withGRPC(cfg)
			cfg.MQ.PublishRate = 1
		})
		slow.makeQueue("orders", "work", patient)
		limited := slow.grpc()
		_, err := limited.PublishBatch(t.Context(), batchOf("orders", slices.Repeat([]*pb.CloudEvent{protoEvent("1")}, 1000)...))
		require.NoError(t, err, "the first batch uses up the next 1,000 seconds")
		requireStatus(t, publish(limited, "orders", 1), codes.ResourceExhausted, errs.TooManyRequests, "mq.publish_rate = 1")
	})

	t.Run("clients", func(t *testing.T) {
		stream, err := c.Subscribe(t.Context(), &pb.SubscribeRequest{Queue: "work"})
		require.NoError(t, err)
		_, err = stream.Recv()
		require.NoError(t, err)
		n.connect()

		listeners := map[string]bool{}
		for _, connected := range call(n, &peerapi.GetClients, &peerapi.ClientsRequest{}).Clients {
			listeners[connected.Door] = true
		}
		require.Equal(t, map[string]bool{"grpc": true, "nats": true, "native": true}, listeners)

		require.GreaterOrEqual(t, call(n, &peerapi.RedirectClients, &peerapi.RedirectRequest{Address: "127.0.0.1"}).Clients, 3)
		_, err = stream.Recv()
		requireStatus(t, err, codes.Unavailable, errs.Unavailable, "subscribe again")
		wait.For(t, "the client has reconnected", func() bool { return publish(c, "orders", 2) == nil })

		// The administrator is in process, because the block covers the address of all other clients.
		admin := nodes.Connect(t, client.Config{
			Endpoints: []string{"in-process"}, Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return n.app.Dial(ctx) },
		})
		block := func(d time.Duration) {
			call(&node{t, n.app, admin}, &peerapi.RefuseClients, &peerapi.RefuseRequest{Address: "127.0.0.1", For: operation.Duration(d)})
		}
		block(time.Hour)
		requireStatus(t, publish(c, "orders", 3), codes.ResourceExhausted, errs.TooManyRequests, "")
		block(0)
		require.NoError(t, publish(c, "orders", 3))
	})
}
