package broker_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// consumerOf creates a topic and a queue of one name.
func (n *node) consumerOf(name string, spec api.QueueSpec) jetstream.Consumer {
	n.t.Helper()
	n.makeQueue(name, name, spec)
	consumer, err := n.queues().Consumer(n.t.Context(), name, name)
	require.NoError(n.t, err)
	return consumer
}

// deliverOne publishes to the topic of consumerOf, and fetches a message.
func (n *node) deliverOne(consumer jetstream.Consumer) jetstream.Msg {
	n.t.Helper()
	call(n, &api.Publish, publication(consumer.CachedInfo().Stream, "key"))
	return fetchOne(n.t, consumer)
}

func (n *node) acked(queue string) uint64 {
	return call(n, &api.GetQueue, &api.GetQueueRequest{Queue: queue}).Groups[0].Acked
}

func (n *node) awaitAcked(queue string, messages uint64) {
	n.t.Helper()
	wait.For(n.t, "the acknowledgements of "+queue+" are stored", func() bool { return n.acked(queue) == messages })
}

// startClusterOfOne returns a node that counts its held commands, which a LocalSwitch does not.
func startClusterOfOne(t *testing.T) (*nodes.Cluster, *node) {
	c := nodes.NewCluster(t, nodes.Options{Nodes: 1, Setup: func(n *nodes.Node) { enableNATS(&n.Config) }})
	return c, &node{t, c.Nodes[0].App, c.Nodes[0].Client()}
}

func TestSteadyNATSStreamCostsOneEntryPerMessage(t *testing.T) {
	t.Parallel()
	t.Run("LocalSwitch", func(t *testing.T) {
		n := startNode(t, server.Deps{}, nil)
		requireOneEntryPerMessage(t, n, n)
	})
	t.Run("cluster", func(t *testing.T) {
		var followers []*node
		for _, n := range startThree(t) {
			if !n.app.Replica().IsLeader() {
				followers = append(followers, n)
			}
		}
		requireOneEntryPerMessage(t, followers[0], followers[1])
	})
}

// requireOneEntryPerMessage repeats its measurement, because a busy machine lets holds end before the next publish.
func requireOneEntryPerMessage(t *testing.T, producer, consumer *node) {
	const messages, pace = 10, 5 * time.Millisecond
	reading, err := consumer.consumerOf("work", api.QueueSpec{}).Messages()
	require.NoError(t, err)
	defer reading.Stop()
	ticks := time.NewTicker(pace)
	defer ticks.Stop()

	var published uint64
	wait.NoError(t, "a message costs one entry", func() error {
		before, _ := consumer.app.Machine().Applied()
		for range messages {
			call(producer, &api.Publish, publication("work", "key"))
			m, err := reading.Next(jetstream.NextMaxWait(wait.Timeout))
			require.NoError(t, err)
			require.NoError(t, m.Ack())

			published++
			ticks.Reset(pace)
			<-ticks.C
		}
		if after, _ := consumer.app.Machine().Applied(); after-before > messages*3/2 {
			return fmt.Errorf("%d entries for %d messages", after-before, messages)
		}
		return nil
	})
	consumer.awaitAcked("work", published) // no publish follows the last one
}

func TestAckIsHeldOnlyIfNothingWaitsForIt(t *testing.T) {
	t.Parallel()
	c, n := startClusterOfOne(t)
	requireNotHeld := func(queue string, ack error) {
		t.Helper()
		require.NoError(t, ack)
		n.awaitAcked(queue, 1)
		require.Zero(t, c.Metric(nodes.HeldAcks), queue)
	}

	requireNotHeld("sync", n.deliverOne(n.consumerOf("sync", api.QueueSpec{})).DoubleAck(t.Context()))
	requireNotHeld("max_unacked", n.deliverOne(n.consumerOf("max_unacked", api.QueueSpec{MaxUnacked: 1})).Ack())

	m := n.deliverOne(n.consumerOf("backlog", api.QueueSpec{}))
	call(n, &api.Publish, publication("backlog", "key"))
	requireNotHeld("backlog", m.Ack())

	config := n.consumerOf("max_ack_pending", api.QueueSpec{}).CachedInfo().Config
	config.MaxAckPending = 1
	limited, err := n.queues().UpdateConsumer(t.Context(), "max_ack_pending", config)
	require.NoError(t, err)
	requireNotHeld("max_ack_pending", n.deliverOne(limited).Ack())

	require.NoError(t, n.deliverOne(n.consumerOf("plain", api.QueueSpec{})).Ack())
	n.awaitAcked("plain", 1)
	wait.For(t, "the acknowledgement was held", func() bool { return c.Metric(nodes.HeldAcks) == 1 })
}

func TestStoppingNodeStoresItsHeldAcks(t *testing.T) {
	t.Parallel()
	local := nodes.Local(t, enableNATS)
	n := &node{t, local.App, local.Client()}
	m := n.deliverOne(n.consumerOf("work", api.QueueSpec{}))

	nc := n.connect()
	require.NoError(t, nc.Publish(m.Reply(), nil))
	require.NoError(t, nc.FlushTimeout(wait.Timeout))
	local.Stop()

	local.Start().WaitReady()
	restarted := &node{t, local.App, local.Client()}
	require.EqualValues(t, 1, restarted.acked("work"))
}

func TestHeldTakeOfAClosedPullUsesUpNoDelivery(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	consumer := n.consumerOf("work", api.QueueSpec{})
	reading, err := consumer.Messages()
	require.NoError(t, err)
	call(n, &api.Publish, publication("work", "key"))
	m, err := reading.Next(jetstream.NextMaxWait(wait.Timeout))
	require.NoError(t, err)

	reading.Stop()
	require.NoError(t, m.DoubleAck(t.Context())) // the server has seen the end of the subscription
	metadata, err := n.deliverOne(consumer).Metadata()
	require.NoError(t, err)
	require.EqualValues(t, 1, metadata.NumDelivered)
}
