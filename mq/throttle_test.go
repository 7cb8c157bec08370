package mq_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
)

func (q *sharedQueue) limit(rate, maxUnacked int64) error {
	s := q.of(q.WaitLeader())
	queue, err := s.GetQueue(q.t.Context(), &api.GetQueueRequest{Queue: "work"})
	require.NoError(q.t, err)

	queue.Rate = rate
	queue.MaxUnacked = maxUnacked
	_, err = s.SetQueue(q.t.Context(), &api.SetQueueRequest{Queue: "work", QueueSpec: queue.QueueSpec, IfRevision: &queue.Revision})
	return err
}

// timeDeliveries waits for n deliveries, and returns when and on which node each came.
func (q *sharedQueue) timeDeliveries(n int) (times []time.Time, nodes []string) {
	for range n {
		nodes = append(nodes, q.collect(1)...)
		times = append(times, time.Now())
	}
	return times, nodes
}

// busiestSecond returns the highest number of the sorted times that fall within one second.
func busiestSecond(times []time.Time) (highest int) {
	for i, start := range times {
		end, _ := slices.BinarySearchFunc(times, start.Add(time.Second), time.Time.Compare)
		highest = max(highest, end-i)
	}
	return highest
}

func TestNodesShareTheRate(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		require.NoError(t, q.limit(600, 0))
		q.consume(10, q.Members...)
		q.publish(100)

		times, nodes := q.timeDeliveries(63)
		require.InDelta(t, 6, times[62].Sub(times[0]).Seconds(), 0.1)
		require.LessOrEqual(t, busiestSecond(times), 13)
		for _, m := range q.Members {
			require.GreaterOrEqual(t, shareOf(m, nodes), 15, "node %s", m.ID)
		}
		require.Less(t, int(q.takes.Load()), 2*len(times), "waiting for the rate takes no commands")
	})
}

func TestRateHoldsAcrossALeaderChange(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		require.NoError(t, q.limit(6, 0))
		q.publish(10)
		q.consume(10, q.near, q.far)
		q.collect(1)
		first := time.Now()

		q.Cut(q.leader)
		q.leader.Kill()
		time.Sleep(5 * time.Second)
		require.Empty(t, q.received)
		q.collect(1)
		require.InDelta(t, 10, time.Since(first).Seconds(), 0.3)
	})
}

func TestAcknowledgementOnAnyNodeFreesAPlace(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		require.NoError(t, q.limit(0, 1))
		q.publish(31)
		held := q.take(q.near, longWait)

		q.consume(10, q.leader, q.far)
		q.takes.Store(0)
		time.Sleep(3 * time.Second)
		require.Empty(t, q.received)
		require.Zero(t, q.takes.Load())

		_, err := q.of(q.near).Settle(t.Context(), &api.SettleRequest{Queue: "work", Action: api.Ack, Receipts: []string{held[0].Receipt}})
		require.NoError(t, err)
		start := time.Now()
		times, nodes := q.timeDeliveries(30)
		require.Less(t, times[0].Sub(start), prompt)
		for i := 1; i < len(times); i++ {
			require.GreaterOrEqual(t, times[i].Sub(times[i-1]), handling)
			require.Less(t, times[i].Sub(times[i-1]), handling+3*prompt)
		}
		require.GreaterOrEqual(t, shareOf(q.far, nodes), 10)
	})
}

func TestRemovedLimitWakesConsumers(t *testing.T) {
	withSharedQueue(t, queueOptions{}, func(t *testing.T, q *sharedQueue) {
		require.NoError(t, q.limit(1, 0))
		q.publish(2)
		q.consume(1, q.far)
		q.collect(1)

		time.Sleep(time.Second)
		require.NoError(t, q.limit(0, 0))
		start := time.Now()
		q.collect(1)
		require.Less(t, time.Since(start), prompt)
	})
}
