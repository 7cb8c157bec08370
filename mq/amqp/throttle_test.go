package amqp_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

func (b *broker) limitDeliveries(rate, maxUnacked int64) {
	b.t.Helper()
	q := call(b, &api.GetQueue, &api.GetQueueRequest{Queue: "q"})
	q.Rate = rate
	q.MaxUnacked = maxUnacked
	call(b, &api.SetQueue, &api.SetQueueRequest{Queue: "q", QueueSpec: q.QueueSpec, IfRevision: &q.Revision})
}

// countWaiting returns how many deliveries have arrived, and discards them.
func (s *subscriber) countWaiting() (n int) {
	for {
		select {
		case <-s.deliveries:
			n++
		case <-time.After(time.Millisecond):
			return n
		}
	}
}

func TestConsumersOnAllNodesShareTheRate(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCluster(t)
		leader, follower := brokerOn(t, c.Leader()), brokerOn(t, c.Followers()[0])
		c.Slow(follower.Node, 2*time.Millisecond)
		ch := leader.queueOfNumbers(200, nil)
		leader.limitDeliveries(600, 0)
		declareQueue(t, ch, "q", nil) // keeps the limit

		near, far := leader.subscribeWithPrefetch(0, nil), follower.subscribeWithPrefetch(0, nil)
		entries := leader.entriesDuring(6 * time.Second)
		atNear, atFar := near.countWaiting(), far.countWaiting()
		require.InDelta(t, 63, atNear+atFar, 2)
		require.InDelta(t, atNear, atFar, 8)
		require.Less(t, entries, uint64(3*60), "waiting for the rate takes no commands")
	})
}

func TestProtocolsShareMaxUnacked(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.queueOfNumbers(9, nil)
		b.limitDeliveries(0, 3)
		call(b, &api.Take, &api.TakeRequest{Queue: "q", AckWait: operation.Duration(10 * time.Second)})

		s := b.subscribeWithPrefetch(0, nil)
		require.Equal(t, "2 3", s.got())
		require.Empty(t, drainQueue(t, ch, "q"))
		require.Empty(t, call(b, &api.Take, &api.TakeRequest{Queue: "q"}).Messages)

		require.NoError(t, s.last.Ack(false))
		require.Equal(t, "4", s.got())
		time.Sleep(10 * time.Second)
		require.Equal(t, "1*", s.got(), "the other protocol's delivery has timed out")

		require.NoError(t, s.Close())
		require.Len(t, strings.Fields(b.subscribeWithPrefetch(0, nil).got()), 3)
	})
}

func TestPausedQueueKeepsItsConsumersAndItsLength(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		b := startBroker(t)
		ch := b.queueOfNumbers(1, amqp091.Table{"x-max-length": 2})
		s := b.subscribeWithPrefetch(10, nil)
		require.Equal(t, "1", s.got())

		call(b, &api.PauseQueue, &api.PauseQueueRequest{Queue: "q"})
		publishBodies(t, ch, "", "q", "2", "3", "4")
		require.NoError(t, s.last.Ack(false))
		require.Empty(t, s.got())
		require.Empty(t, drainQueue(t, ch, "q"))
		require.EqualValues(t, 1, call(b, &api.GetQueue, &api.GetQueueRequest{Queue: "q"}).Groups[0].Acked)

		call(b, &api.ResumeQueue, &api.PauseQueueRequest{Queue: "q"})
		require.Equal(t, "3 4", s.got())
	})
}
