package broker_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	"nekoq/mq/broker"
	"nekoq/server"
	audit "nekoq/services/audit/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/leaks"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// node is a NekoQ with ports of its own.
type node struct {
	t      testing.TB
	app    *server.App
	client *client.Client
}

func enableNATS(cfg *configs.Config) {
	cfg.NATS.Listen, cfg.NATS.Routes.Listen = "127.0.0.1:0", "127.0.0.1:0"
}

func startNode(t testing.TB, deps server.Deps, change func(*configs.Config)) *node {
	t.Helper()
	cfg := nodes.Config(t)
	enableNATS(&cfg)
	if change != nil {
		change(&cfg)
	}
	n := nodes.New(t, cfg, deps).Start()
	return &node{t, n.App, n.Client()}
}

// startThree starts a cluster of three nodes, which keeps its leader on a busy machine.
func startThree(t testing.TB, changes ...func(*configs.Config)) (three []*node) {
	t.Helper()
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		enableNATS(&n.Config)
		nodes.TolerateStalls(&n.Config)
		for _, change := range changes {
			change(&n.Config)
		}
	}})
	for _, n := range c.Nodes {
		three = append(three, &node{t, n.App, n.Client()})
	}
	return three
}

// attempt bounds one try of a polled JetStream request, which gets no response while JetStream has no leader.
func attempt(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// dialNATS is nats.Connect without its timeout of 2 s.
func dialNATS(url string, o ...nats.Option) (*nats.Conn, error) {
	return nats.Connect(url, append([]nats.Option{nats.Timeout(wait.Timeout)}, o...)...)
}

// connect returns a NATS client connected to the node.
func (n *node) connect(o ...nats.Option) *nats.Conn {
	n.t.Helper()
	nc, err := dialNATS("nats://"+n.app.NATSAddr().String(), o...)
	require.NoError(n.t, err)
	n.t.Cleanup(nc.Close)
	return nc
}

func call[Q, A any](n *node, c *operation.Call[Q, A], q *Q) *A {
	n.t.Helper()
	a, err := client.Call(n.t.Context(), n.client, c, q)
	require.NoError(n.t, err)
	return a
}

func TestCoreNATSAndNativeStreams(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	nc := n.connect()
	sub, err := nc.SubscribeSync("hello")
	require.NoError(t, err)
	require.NoError(t, nc.Publish("hello", []byte("world")))
	m, err := sub.NextMsg(wait.Timeout)
	require.NoError(t, err)
	require.Equal(t, "world", string(m.Data))

	js, err := jetstream.New(nc, patientAPI)
	require.NoError(t, err)
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "own", Subjects: []string{"own.>"}})
	require.NoError(t, err)
	ack, err := js.Publish(t.Context(), "own.thing", []byte("x"))
	require.NoError(t, err)
	require.Equal(t, uint64(1), ack.Sequence)

	// The audit knows of the stream, though it is nats-server's.
	wait.For(t, "the audit has the stream", func() bool {
		found, err := client.Call(t.Context(), n.client, &audit.List, &audit.ListRequest{Filter: audit.Filter{Kind: "topic", Name: "own", Action: "create", Door: "nats"}})
		return err == nil && len(found.Lines) == 1 && found.Lines[0].From == "127.0.0.1"
	})
}

func TestNodesOfAClusterShareSubjectsAndStreams(t *testing.T) {
	t.Parallel()
	nodes := startThree(t)
	wait.For(t, "all brokers are connected", func() bool {
		for _, n := range nodes {
			if n.nats().Routes == 0 {
				return false
			}
		}
		return true
	})

	js, err := jetstream.New(nodes[0].connect(), patientAPI)
	require.NoError(t, err)
	wait.For(t, "a stream with three copies can be made", func() bool {
		_, err = js.CreateOrUpdateStream(attempt(t), jetstream.StreamConfig{Name: "own", Subjects: []string{"own.>"}, Replicas: 3})
		return err == nil
	})
	there, err := jetstream.New(nodes[2].connect(), patientAPI)
	require.NoError(t, err)
	nodes[2].publish(there, &nats.Msg{Subject: "own.thing", Data: []byte("x")})

	// An event log is kept by three nodes and read on any.
	call(nodes[1], &api.SetTopic, &api.SetTopicRequest{Topic: "events", TopicSpec: api.TopicSpec{Kind: "log"}})
	var log jetstream.Stream
	wait.NoError(t, "the event log responds", func() error { // JetStream drops requests during an election
		log, err = there.Stream(attempt(t), "events")
		return err
	})
	require.Equal(t, 3, log.CachedInfo().Config.Replicas)
	require.Equal(t, []string{"1"}, call(nodes[1], &api.Publish, publication("events", "a")).IDs)
	for _, n := range nodes {
		require.Len(t, call(n, &api.ReadLog, &api.LogRequest{Topic: "events", Wait: operation.Duration(time.Minute)}).Messages, 1)
	}

	// A removal is rejected until the other replicas have applied the last message.
	wait.For(t, "n3 is removed", func() bool {
		_, err = client.Call(t.Context(), nodes[0].client, &peerapi.RemoveMember, &peerapi.RemoveRequest{ID: "n3"})
		return !errs.Has(err, errs.FailedPrecond)
	})
	require.NoError(t, err)

	// A node that was removed serves no clients, and does not count for the majority of the streams.
	wait.For(t, "the NATS listener of n3 closes", func() bool { return nodes[2].app.NATSAddr() == nil })
	wait.For(t, "the streams are kept by two", func() bool {
		return server.Find[*broker.Door](nodes[0].app).Peers()+server.Find[*broker.Door](nodes[1].app).Peers() == 2
	})
}

func (n *node) nats() *api.NATS { return call(n, &api.GetNATS, &api.NATSRequest{}) }

// awaitIntake waits until every node knows the others' subscriptions for the topics of a queue. Until
// the leader's has arrived, a node spreads publishes over the followers, in no order.
func awaitIntake(t *testing.T, nodes []*node, queue string) {
	for i, n := range nodes {
		call(n, &api.GetQueue, &api.GetQueueRequest{Queue: queue})
		require.NoError(t, server.Find[*broker.Door](n.app).CatchUp())

		// Subscriptions cross a route in order.
		marker := fmt.Sprintf("marker.%d", i)
		_, err := n.connect().SubscribeSync(marker)
		require.NoError(t, err)
		for _, other := range nodes {
			wait.For(t, "the subscription has arrived", func() bool { return server.Find[*broker.Door](other.app).HasInterest(marker) })
		}
	}
}

// Every node accepts and delivers messages, and each is stored once. A client's asynchronous publishes
// reach the consumer in order, however small its pulls are.
func TestQueuesAreReachedThroughEveryNode(t *testing.T) {
	t.Parallel()
	nodes := startThree(t)
	nodes[1].makeQueue("orders", "work", api.QueueSpec{})
	awaitIntake(t, nodes, "work")
	const each = 200
	for i, n := range nodes {
		js := n.queues()
		n.publish(js, &nats.Msg{Subject: fmt.Sprintf("orders.%d.%04d", i, 0)})
		for k := 1; k < each; k++ {
			_, err := js.PublishMsgAsync(&nats.Msg{Subject: fmt.Sprintf("orders.%d.%04d", i, k)})
			require.NoError(t, err)
		}
		wait.Receive(t, "all publishes are acknowledged", js.PublishAsyncComplete())
	}

	var want, got []string
	for i, n := range nodes {
		work, err := n.queues().Consumer(t.Context(), "orders", "work")
		require.NoError(t, err)
		reading, err := work.Messages(jetstream.PullMaxMessages(8))
		require.NoError(t, err)
		for k := range each {
			want = append(want, fmt.Sprintf("orders.%d.%04d", i, k))
			m, err := reading.Next(jetstream.NextMaxWait(wait.Timeout))
			require.NoError(t, err)
			got = append(got, m.Subject())
			require.NoError(t, m.Ack())
		}
		reading.Drain()
		for {
			m, err := reading.Next() // messages in flight
			if err != nil {
				break
			}
			require.NoError(t, m.Nak())
		}
	}
	require.Equal(t, want[:each], got[:each])
	require.ElementsMatch(t, want, got)
	require.Equal(t, uint64(3*each), call(nodes[0], &api.GetQueue, &api.GetQueueRequest{Queue: "work"}).Groups[0].Published)
}

func TestJetStreamSyncsEachWriteUnlessAnIntervalIsSet(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.Node.DataDir = t.TempDir() })
	require.True(t, server.Find[*broker.Door](n.app).SyncsEachWrite())

	n = startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.Node.DataDir, cfg.NATS.SyncInterval = t.TempDir(), time.Second })
	require.False(t, server.Find[*broker.Door](n.app).SyncsEachWrite())
}

func TestRejectedMessagesLeaveTheRestOfTheirBatchInOrder(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.makeQueue("orders", "work", api.QueueSpec{})
	conn := n.connect()

	var want []string
	for i := range 300 {
		m := &nats.Msg{Subject: "orders", Data: []byte(fmt.Sprint(i))}
		if i%37 == 0 {
			m.Subject += "." + strings.Repeat("k", 2000) // too long for a key
		} else {
			want = append(want, string(m.Data))
		}
		require.NoError(t, conn.PublishMsg(m))
	}
	require.Equal(t, want, n.takeTexts("work", len(want)))
}
