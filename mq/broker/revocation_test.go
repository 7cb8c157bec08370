package broker_test

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"nekoq/mq/api"
	"nekoq/mq/broker"
	pb "nekoq/mq/eventspb"
	"nekoq/server"
	accessservice "nekoq/services/access"
	access "nekoq/services/access/api"
	"nekoq/services/clock"
	"nekoq/services/operation"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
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

func TestAnExpiredTokenNeitherReceivesNorPublishes(t *testing.T) {
	t.Parallel()
	ahead := &clockAhead{Clock: clock.System()}
	n := startNode(t, server.Deps{Clock: ahead}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "ticks", TopicSpec: api.TopicSpec{Level: "at_most_once"}})
	n.enableAuth("allow read,write topic/ticks")
	url := n.app.NATSAddr().String()
	token := call(n, &access.CreateToken, &access.CreateTokenRequest{User: "alice", TTL: operation.Duration(time.Hour)}).Text

	root, reader, writer := connectAs(t, url, n.rootToken()), connectAs(t, url, token, nats.NoReconnect()), connectAs(t, url, token, nats.NoReconnect())
	all, received := subscribe(t, root, "ticks.>", ""), make(chan *nats.Msg, 2)
	_, err := reader.ChanSubscribe("ticks.>", received)
	require.NoError(t, err)
	require.NoError(t, reader.FlushTimeout(wait.Timeout))

	ahead.by.Store(int64(time.Hour))
	_ = writer.Publish("ticks.late", nil) // it may be disconnected already
	require.NoError(t, root.Publish("ticks.first", nil))
	wait.For(t, "both are disconnected", func() bool { return reader.IsClosed() && writer.IsClosed() })
	require.NoError(t, root.Publish("ticks.second", nil))

	require.Empty(t, received)
	require.Equal(t, []string{"ticks.first", "ticks.second"}, []string{next(t, all).Subject, next(t, all).Subject})
}

func TestAStepOfTheClockKeepsValidClients(t *testing.T) {
	t.Parallel()
	ahead := &clockAhead{Clock: clock.System()}
	n := startNode(t, server.Deps{Clock: ahead}, nil)
	call(n, &api.SetTopic, &api.SetTopicRequest{Topic: "ticks", TopicSpec: api.TopicSpec{Level: "at_most_once"}})
	n.enableAuth()
	root := connectAs(t, n.app.NATSAddr().String(), n.rootToken(), nats.NoReconnect())

	for range 3 {
		ahead.by.Add(int64(time.Hour))
		n.door().Reauthorize()
		require.NoError(t, root.FlushTimeout(wait.Timeout))
	}
}

func TestSubscriptionsGetNothingFromOtherNodesAfterARevocation(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprint("secure=", secure), func(t *testing.T) {
			t.Parallel()
			c := nodes.NewCluster(t, nodes.Options{Nodes: 2, Secure: secure, Setup: func(n *nodes.Node) {
				enableNATS(&n.Config)
				nodes.TolerateStalls(&n.Config)
				n.Config.WebSocket.Listen = freeAddr(t)
			}})
			near, far := &node{t, c.Nodes[0].App, c.Client(c.Nodes[0])}, c.Nodes[1]
			call(near, &api.SetTopic, &api.SetTopicRequest{Topic: "ticks", TopicSpec: api.TopicSpec{Level: "at_most_once"}})

			policy := server.Find[*accessservice.Service](far.App)
			scheme, options := "ws://", []nats.Option{nats.NoReconnect()}
			if secure {
				scheme, options = "wss://", append(options, nats.Secure(c.TLS))
			} else {
				near.enableAuth()
			}
			root := connectAs(t, near.app.NATSAddr().String(), near.rootToken(), options...)

			for i, url := range slices.Repeat([]string{far.App.NATSAddr().String(), scheme + far.Config.WebSocket.Listen}, 2) {
				subject, received := fmt.Sprint("ticks.", i), make(chan *nats.Msg, 1)
				token := near.addUser(fmt.Sprint("clerk", i), "allow read topic/ticks")
				clerk := connectAs(t, url, token, options...)
				_, err := clerk.ChanSubscribe(subject, received)
				require.NoError(t, err)
				wait.For(t, "the subscription has reached the publisher's node", func() bool { return server.Find[*broker.Door](near.app).HasInterest(subject) })

				before := policy.Version()
				call(near, &access.SetRole, &access.SetRoleRequest{Role: fmt.Sprint("clerk", i)})
				wait.For(t, "also a stalled node has the change", func() bool { return policy.Version() != before })
				require.NoError(t, root.Publish(subject, nil))
				wait.For(t, "the client is disconnected", clerk.IsClosed)
				require.Empty(t, received, url)
			}
		})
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
	inbox := subscribe(t, connectAs(t, url, token, nats.PingInterval(time.Hour)), "_INBOX.mine", "")

	call(n, &api.Publish, publication("lost", "secret"))
	admin, err := connectAs(t, url, n.rootToken()).JetStream(nats.MaxWait(wait.Timeout))
	require.NoError(t, err)
	wait.For(t, "the server has tried to deliver", func() bool {
		info, err := admin.ConsumerInfo("lost", "push")
		return err == nil && (info.Delivered.Last != nil || !info.PushBound)
	})
	call(n, &api.Publish, publication("kept", "open"))
	require.Equal(t, "kept.open", next(t, inbox).Subject)

	// The permission returns while the client sends nothing.
	call(n, &access.SetRole, &access.SetRoleRequest{Role: "clerk", Rules: []string{"allow read topic/lost", "allow read topic/kept"}})
	wait.For(t, "the log's consumers deliver again", func() bool {
		call(n, &api.Publish, publication("lost", "open"))
		pending, _, _ := inbox.Pending()
		return pending > 0
	})
}

func TestConsumersOutsideTopicsDeliverNothingAfterARevocation(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.enableAuth()
	url, token := n.app.NATSAddr().String(), n.addUser("clerk", "allow admin system/mq/*", "allow read,write topic")

	before := connectAs(t, url, token, nats.NoReconnect())
	js, err := before.JetStream(nats.MaxWait(wait.Timeout))
	require.NoError(t, err)
	_, err = js.AddStream(&nats.StreamConfig{Name: "PLAIN"})
	require.NoError(t, err)
	subscribe(t, before, "_INBOX.push", "")
	_, err = js.AddConsumer("PLAIN", &nats.ConsumerConfig{Durable: "push", DeliverSubject: "_INBOX.push"})
	require.NoError(t, err)
	_, err = js.AddConsumer("PLAIN", &nats.ConsumerConfig{Durable: "pull", AckPolicy: nats.AckExplicitPolicy})
	require.NoError(t, err)

	pulls := []struct {
		subscription, reply, body string
		waits                     bool
	}{
		{"_INBOX.a", "_INBOX.a", "1", true},
		{"_INBOX.b.*", "_INBOX.b.1", `{"batch": 5, "expires": 3600000000000}`, true},
		{"_INBOX.b.*", "_INBOX.b.2", `{"batch": 5, "no_wait": true}`, true},
		{"_INBOX.c.>", "_INBOX.c.1.1", "", true},
		{"_INBOX.d", "_INBOX.d", `{"batch": 5, "no_wait": true}`, false},
		{"_INBOX.e", "_INBOX.e", `{"batch": 5, "expires": 1}`, false},
	}
	for _, p := range pulls {
		subscribe(t, before, p.subscription, "")
		require.NoError(t, before.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.PLAIN.pull", p.reply, []byte(p.body)))
	}
	require.NoError(t, before.FlushTimeout(wait.Timeout))

	call(n, &access.SetRole, &access.SetRoleRequest{Role: "clerk", Rules: []string{"allow read key/a"}})
	wait.For(t, "the client is disconnected", before.IsClosed)
	isDenied := func(subject string) bool {
		after := connectAs(t, url, token)
		defer after.Close()
		subscribe(t, after, subject, "")
		return errors.Is(after.LastError(), nats.ErrPermissionViolation)
	}
	require.True(t, isDenied("_INBOX.push"))
	require.False(t, isDenied("_INBOX.a.other"))
	for _, p := range pulls {
		require.Equal(t, p.waits, isDenied(p.subscription), p.subscription)
		require.Equal(t, p.waits, isDenied(p.reply), p.reply)
	}

	root := connectAs(t, url, n.rootToken())
	_, err = root.Request("$JS.API.CONSUMER.DELETE.PLAIN.push", nil, wait.Timeout)
	require.NoError(t, err)
	wait.For(t, "the deleted consumer's inbox is free", func() bool { return !isDenied("_INBOX.push") })

	call(n, &access.SetRole, &access.SetRoleRequest{Role: "clerk", Rules: []string{"allow admin system/mq/*"}})
	require.False(t, isDenied("_INBOX.a"))
}

func TestGRPCSubscriptionEndsWithItsPermission(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, withGRPC)
	n.makeQueue("orders", "work", patient)
	ctx := metadata.AppendToOutgoingContext(wait.Context(t), "authorization", "Bearer "+n.enableAuth("allow read,consume queue/work"))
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

type clockAhead struct {
	clock.Clock
	by atomic.Int64
}

func (c *clockAhead) Now() time.Time { return c.Clock.Now().Add(time.Duration(c.by.Load())) }
