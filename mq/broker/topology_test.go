package broker_test

import (
	"context"
	"fmt"
	"math"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	access "nekoq/services/access/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

// addTopics creates the topics numbered from to to-1, each with a queue bound to it.
func (n *node) addTopics(from, to int) {
	var group errgroup.Group
	group.SetLimit(128)
	for i := from; i < to; i++ {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(n.t.Context(), wait.Timeout)
			defer cancel()
			name := fmt.Sprint("t", i)
			_, err := client.Call(ctx, n.client, &api.SetTopic, &api.SetTopicRequest{Topic: name})
			if err == nil {
				_, err = client.Call(ctx, n.client, &api.SetQueue, &api.SetQueueRequest{Queue: name})
			}
			if err == nil {
				_, err = client.Call(ctx, n.client, &api.Bind, &api.Binding{Topic: name, Queue: name})
			}
			return err
		})
	}
	require.NoError(n.t, group.Wait())
	require.NoError(n.t, server.Find[*broker.Door](n.app).CatchUp())
}

// cycleTopic creates a topic with a queue, takes from the queue, and deletes both.
func (n *node) cycleTopic() {
	n.makeQueue("zone", "zone", api.QueueSpec{})
	call(n, &api.Take, &api.TakeRequest{Queue: "zone", Wait: operation.Duration(time.Millisecond)})
	call(n, &api.DeleteQueue, &api.DeleteQueueRequest{Queue: "zone"})
	call(n, &api.DeleteTopic, &api.DeleteTopicRequest{Topic: "zone"})
}

// cycleStream creates a stream with a consumer, and deletes both.
func (n *node) cycleStream(js jetstream.JetStream) {
	ctx := n.t.Context()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "zone", Subjects: []string{"zone.>"}})
	require.NoError(n.t, err)
	_, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "zone"})
	require.NoError(n.t, err)
	require.NoError(n.t, js.DeleteStream(ctx, "zone"))
}

// connectUser turns authentication on, and connects a user who has only these permissions.
func (n *node) connectUser(rules ...string) {
	connectAs(n.t, n.app.NATSAddr().String(), n.enableAuth(rules...))
}

// Looking at a topic allocates, so allocations count the topics that a change looks at. They are counted
// for the whole process, so this test is not parallel.
func TestAChangeCostsTheSameAmongManyTopics(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	const topics = 1500
	allocations := func(cycle func()) float64 {
		least := math.Inf(1) // background loops only add
		for range 3 {
			least = min(least, testing.AllocsPerRun(3, cycle))
		}
		return least
	}

	n := startNode(t, server.Deps{}, nil)
	token := n.enableAuth("allow * topic/t1", "allow * queue/t1")
	connectAs(t, n.app.NATSAddr().String(), token)
	root := call(n, &access.CreateToken, &access.CreateTokenRequest{User: "root"}).Text
	js, err := jetstream.NewWithDomain(connectAs(t, n.app.NATSAddr().String(), root), broker.Domain, patientAPI)
	require.NoError(t, err)
	cycleStream := func() { n.cycleStream(js) }

	native, streams := allocations(n.cycleTopic), allocations(cycleStream)
	n.addTopics(0, topics)

	// The listener may still be following the new topics.
	wait.For(t, "a topic's cycle does not look at each topic", func() bool { return allocations(n.cycleTopic) < native+topics })
	wait.For(t, "a stream's cycle does not look at each topic", func() bool { return allocations(cycleStream) < streams+topics })
}

func TestASubjectMovesBetweenStreams(t *testing.T) {
	t.Parallel()
	n, ctx := startNode(t, server.Deps{}, nil), t.Context()
	js, brk := n.queues(), server.Find[*broker.Door](n.app)
	set := func(name string, subjects ...string) {
		_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: subjects})
		require.NoError(t, err)
	}

	set("A", "shop.eu", "shop.us")
	set("A", "shop.eu")
	require.False(t, brk.HasBuffer("shop.us"))
	set("B", "shop.us")
	require.Equal(t, "A", n.publish(js, &nats.Msg{Subject: "shop.eu"}).Stream)
	require.Equal(t, "B", n.publish(js, &nats.Msg{Subject: "shop.us"}).Stream)

	call(n, &api.DeleteTopic, &api.DeleteTopicRequest{Topic: "A"})
	wait.For(t, "the subscription ends", func() bool { return !brk.HasBuffer("shop.eu") })
	require.True(t, brk.HasBuffer("shop.us"))
}

// A worker of a queue may pull through every topic that the queue is bound to, without access to the topic.
func TestPermissionsFollowTheBindingsOfAQueue(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	connectAs(t, n.app.NATSAddr().String(), n.enableAuth("allow * queue/work"))
	mayPull := func() bool {
		return server.Find[*broker.Door](n.app).MayPublish("alice", "$JS.mq.API.CONSUMER.MSG.NEXT.orders.work")
	}

	n.makeQueue("orders", "work", api.QueueSpec{})
	wait.For(t, "alice may pull", mayPull)
	call(n, &api.DeleteTopic, &api.DeleteTopicRequest{Topic: "orders"})
	wait.For(t, "alice may not pull", func() bool { return !mayPull() })
}

func TestATopicReceivesMessagesOnceItIsCreated(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	nc := n.connect()
	for i := range 50 {
		name := fmt.Sprint("t", i)
		call(n, &api.SetTopic, &api.SetTopicRequest{Topic: name})
		_, err := nc.Request(name, nil, wait.Timeout)
		require.NoError(t, err)
	}
}

// The leader's response to a follower's request arrives after the leader's subscriptions.
func TestAFollowerLearnsOfTheLeadersSubscriptions(t *testing.T) {
	t.Parallel()
	nodes := startThree(t)
	brk := server.Find[*broker.Door](nodes[0].app)
	wait.For(t, "a topic is created", func() bool {
		_, err := client.Call(t.Context(), nodes[0].client, &api.SetTopic, &api.SetTopicRequest{Topic: "orders"})
		return err == nil
	})
	revision := call(nodes[0], &api.GetTopic, &api.GetTopicRequest{Topic: "orders", Stale: true}).Revision

	for _, n := range nodes[1:] {
		id := n.nats().Node
		wait.For(t, "the node responds", func() bool { return brk.AskToFollow(id, "orders", revision) == nil })
		require.True(t, server.Find[*broker.Door](n.app).Follows("orders"))
	}
}

// BenchmarkTopologyChange reports the CPU time of server and client for one cycle of changes.
func BenchmarkTopologyChange(b *testing.B) {
	cpu := func() time.Duration {
		var u syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	measure := func(b *testing.B, cycle func()) {
		start := cpu()
		for b.Loop() {
			cycle()
		}
		b.ReportMetric(float64((cpu()-start).Microseconds())/1000/float64(b.N), "cpu-ms/op")
	}

	for _, topics := range []int{1000, 10_000} {
		b.Run(fmt.Sprint("topics=", topics), func(b *testing.B) {
			n := startNode(b, server.Deps{}, nil)
			n.addTopics(0, topics)
			js := n.queues()
			b.Run("native", func(b *testing.B) { measure(b, n.cycleTopic) })
			b.Run("jetstream", func(b *testing.B) { measure(b, func() { n.cycleStream(js) }) })

			js.Conn().Close()
			n.connectUser("allow * topic/t1", "allow * queue/t1")
			b.Run("other-user-connected", func(b *testing.B) { measure(b, n.cycleTopic) })
		})
	}
}
