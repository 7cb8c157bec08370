package broker_test

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"nekoq/mq/api"
	pb "nekoq/mq/eventspb"
	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/testkit/wait"
)

func TestSubscriptionsGetNothingAfterARevocation(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "ticks", TopicSpec: api.TopicSpec{Level: "at_most_once"}})
	n.enableAuth()
	url := n.app.NATSAddr().String()
	root := connectAs(t, url, n.rootToken())

	for _, publish := range []func(){
		func() { require.NoError(t, root.Publish("ticks.secret", nil)) },
		func() { call(n, &api.Publish, publication("ticks", "secret")) },
	} {
		received := make(chan *nats.Msg, 2)
		clerk := connectAs(t, url, n.addUser("clerk", "allow read topic/ticks"), nats.NoReconnect())
		for _, group := range []string{"", "workers"} {
			_, err := clerk.ChanQueueSubscribe("ticks.>", group, received)
			require.NoError(t, err)
		}
		require.NoError(t, clerk.FlushTimeout(wait.Timeout))

		call(n, &access.SetRole, &access.SetRoleRequest{Role: "clerk"})
		publish()
		wait.For(t, "the client is disconnected", clerk.IsClosed)
		require.Empty(t, received)
	}
}

// The server keeps a push consumer and a waiting pull while their client reconnects.
func TestConsumersOfALogDeliverNothingAfterARevocation(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	for _, name := range []string{"lost", "kept"} {
		call(n, &api.SetTopic, &api.SetTopicRequest{Topic: name, TopicSpec: api.TopicSpec{Kind: "log"}})
	}
	n.enableAuth()
	url, token := n.app.NATSAddr().String(), n.addUser("clerk", "allow read topic/lost", "allow read topic/kept")

	before := connectAs(t, url, token, nats.NoReconnect())
	js, err := before.JetStream(nats.MaxWait(wait.Timeout))
	require.NoError(t, err)
	subscribe(t, before, "_INBOX.mine", "")
	for _, stream := range []string{"lost", "kept"} {
		_, err = js.AddConsumer(stream, &nats.ConsumerConfig{Durable: "push", DeliverSubject: "_INBOX.mine"})
		require.NoError(t, err)
	}
	_, err = js.AddConsumer("lost", &nats.ConsumerConfig{Durable: "pull", AckPolicy: nats.AckExplicitPolicy})
	require.NoError(t, err)
	require.NoError(t, before.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.lost.pull", "_INBOX.mine", nil))
	require.NoError(t, before.FlushTimeout(wait.Timeout))

	call(n, &access.SetRole, &access.SetRoleRequest{Role: "clerk", Rules: []string{"allow read topic/kept"}})
	wait.For(t, "the client is disconnected", before.IsClosed)
	inbox := subscribe(t, connectAs(t, url, token), "_INBOX.mine", "")

	call(n, &api.Publish, publication("lost", "secret"))
	admin, err := connectAs(t, url, n.rootToken()).JetStream(nats.MaxWait(wait.Timeout))
	require.NoError(t, err)
	wait.For(t, "the server has tried to deliver", func() bool {
		info, err := admin.ConsumerInfo("lost", "push")
		return err == nil && (info.Delivered.Last != nil || !info.PushBound)
	})
	call(n, &api.Publish, publication("kept", "open"))
	require.Equal(t, "kept.open", next(t, inbox).Subject)
}

func TestPushConsumersOutsideTopicsDeliverNothingAfterARevocation(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.enableAuth()
	url, token := n.app.NATSAddr().String(), n.addUser("clerk", "allow admin system/mq/*", "allow read,write topic")

	before := connectAs(t, url, token, nats.NoReconnect())
	js, err := before.JetStream(nats.MaxWait(wait.Timeout))
	require.NoError(t, err)
	_, err = js.AddStream(&nats.StreamConfig{Name: "PLAIN"})
	require.NoError(t, err)
	subscribe(t, before, "_INBOX.mine", "")
	_, err = js.AddConsumer("PLAIN", &nats.ConsumerConfig{Durable: "push", DeliverSubject: "_INBOX.mine"})
	require.NoError(t, err)

	call(n, &access.SetRole, &access.SetRoleRequest{Role: "clerk", Rules: []string{"allow read key/a"}})
	wait.For(t, "the client is disconnected", before.IsClosed)
	after := connectAs(t, url, token)
	_, err = after.SubscribeSync("_INBOX.mine")
	require.NoError(t, err)
	require.NoError(t, after.FlushTimeout(wait.Timeout))
	require.ErrorIs(t, after.LastError(), nats.ErrPermissionViolation)

	call(n, &access.SetRole, &access.SetRoleRequest{Role: "clerk", Rules: []string{"allow admin system/mq/*"}})
	restored := connectAs(t, url, token)
	inbox := subscribe(t, restored, "_INBOX.mine", "")
	require.NoError(t, restored.Publish("PLAIN", []byte("open")))
	require.Equal(t, "open", string(next(t, inbox).Data))
}

func TestGRPCSubscriptionEndsWithItsPermission(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, withGRPC)
	n.makeQueue("orders", "work", patient)
	ctx := metadata.AppendToOutgoingContext(wait.Context(t), "authorization", "Bearer "+n.enableAuth("allow read,write queue/work"))
	stream, err := n.grpc().Subscribe(ctx, &pb.SubscribeRequest{Queue: "work"})
	require.NoError(t, err)
	_, err = stream.Header()
	require.NoError(t, err)

	call(n, &access.SetRole, &access.SetRoleRequest{Role: "alice"})
	call(n, &api.Publish, publication("orders", "secret"))
	_, err = stream.Recv()
	require.Equal(t, codes.PermissionDenied, status.Code(err))

	taken := call(n, &api.Take, &api.TakeRequest{Queue: "work"}).Messages
	require.Len(t, taken, 1)
	require.EqualValues(t, 1, taken[0].Attempt)
}
