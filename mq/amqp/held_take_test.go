package amqp_test

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

const (
	hop     = 50 * time.Microsecond // the latency of the network
	atOnce  = 5 * time.Millisecond  // enough for a few commands, and less than any hold
	ackHold = 20 * time.Millisecond // the limit that the manual states
)

// steadyQueue is the queue "q". In a cluster, its producer and its consumers use different followers.
type steadyQueue struct {
	*broker                 // of the consumers
	cluster  *nodes.Cluster // nil for a LocalSwitch
	producer *broker
	ch       *amqp091.Channel // of the producer
}

func steadyQueueInCluster(t *testing.T) *steadyQueue {
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		configure(t, nil)(&n.Config)
	}})
	c.Network().SetLatency(hop)
	producer := brokerOn(t, c.Followers()[0])
	return &steadyQueue{brokerOn(t, c.Followers()[1]), c, producer, producer.queueOfNumbers(0, nil)}
}

func inBothModes(t *testing.T, test func(*testing.T, *steadyQueue)) {
	virtual.Run(t, "LocalSwitch", func(t *testing.T) {
		virtual.Network(t).SetLatency(hop)
		b := startBroker(t)
		test(t, &steadyQueue{b, nil, b, b.queueOfNumbers(0, nil)})
	})
	virtual.Run(t, "cluster", func(t *testing.T) { test(t, steadyQueueInCluster(t)) })
}

func (q *steadyQueue) publish() {
	publishBodies(q.t, q.ch, "", "q", "x")
	time.Sleep(atOnce)
}

// arrived returns a message that the subscriber must have by now.
func (q *steadyQueue) arrived(s *subscriber) (d amqp091.Delivery) {
	q.t.Helper()
	select {
	case d = <-s.deliveries:
	case <-time.After(hop):
		require.FailNow(q.t, "no message has arrived")
	}
	return d
}

// deliver passes a message to the subscriber. The next take of its node is held, if it has credit.
func (q *steadyQueue) deliver(s *subscriber) amqp091.Delivery {
	q.t.Helper()
	q.publish()
	return q.arrived(s)
}

func (q *steadyQueue) counts() api.Counts { return q.producer.queueNamed("q").Groups[0].Counts }

// ack acknowledges a message, and waits for as long as that takes without a hold.
func (q *steadyQueue) ack(d amqp091.Delivery) {
	require.NoError(q.t, d.Ack(false))
	time.Sleep(atOnce)
}

// entriesPerMessage measures a stream of messages that are delivered and acknowledged one by one.
func (q *steadyQueue) entriesPerMessage(s *subscriber) float64 {
	const messages = 50
	q.ack(q.deliver(s))
	before := q.Applied()
	for range messages {
		q.ack(q.deliver(s))
	}
	return float64(q.Applied()-before) / messages
}

// requireNothingWasTaken publishes a message, which must stay ready and then be delivered for the first time.
func (q *steadyQueue) requireNothingWasTaken() {
	q.t.Helper()
	before := q.counts().Delivered
	q.publish()
	require.Equal(q.t, before, q.counts().Delivered, "a take has followed the publish")

	d, found, err := q.ch.Get("q", true)
	require.NoError(q.t, err)
	require.True(q.t, found)
	require.False(q.t, d.Redelivered)
}

func TestSteadyStreamCostsOneEntryPerMessage(t *testing.T) {
	inBothModes(t, func(t *testing.T, q *steadyQueue) {
		for _, prefetch := range []int{0, 1, 10} {
			s := q.subscribeWithPrefetch(prefetch, nil)
			require.InDelta(t, 1, q.entriesPerMessage(s), 0.2, "prefetch %d", prefetch)
			require.NoError(t, s.Close())
		}
		require.Equal(t, q.counts().Published, q.counts().Acked)
	})
}

func TestHeldTakeIsWithdrawnWhenItsConsumerLeaves(t *testing.T) {
	for name, leave := range map[string]func(*subscriber) error{
		"cancel": func(s *subscriber) error { return s.Cancel("c", false) },
		"close":  func(s *subscriber) error { return s.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, q *steadyQueue) {
				s := q.subscribeWithPrefetch(10, nil)
				q.ack(q.deliver(s))

				start := time.Now()
				require.NoError(t, leave(s))
				require.Less(t, time.Since(start), atOnce)
				q.requireNothingWasTaken()
			})
		})
	}
}

func TestHeldTakeGetsNothingAfterItsConsumerHasLostAccess(t *testing.T) {
	inBothModes(t, func(t *testing.T, q *steadyQueue) {
		token := q.producer.addUser("worker", "allow * queue/q")
		time.Sleep(time.Second) // the clients connect again
		q.ch = q.producer.channel()
		s := subscribeTo(t, openChannel(t, q.dialAs("worker", token)), "c", nil)
		q.ack(q.deliver(s))

		q.producer.setRules("worker", "allow * queue/other")
		q.requireNothingWasTaken()
		require.Equal(t, "end", s.got())
	})
}

// These messages become ready without a command that the held take follows.
func TestHeldTakeDelaysNoMessage(t *testing.T) {
	inBothModes(t, func(t *testing.T, q *steadyQueue) {
		s := q.subscribeWithPrefetch(10, nil)
		require.NoError(t, q.deliver(s).Reject(true /* requeue */))
		time.Sleep(atOnce)
		require.True(t, q.arrived(s).Redelivered)

		const delay = 200 * time.Millisecond
		call(q.producer, &api.Enqueue, &api.EnqueueRequest{Queue: "q", Messages: []api.NewMessage{{}}, Delay: operation.Duration(delay)})
		time.Sleep(delay + atOnce)
		q.arrived(s)
	})
}

func TestNodesTakeTurnsWithHeldTakes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		q := steadyQueueInCluster(t)
		var all []*subscriber
		for _, b := range []*broker{brokerOn(t, q.cluster.Leader()), q.producer, q.broker, q.broker} {
			all = append(all, b.subscribeWithPrefetch(0, nil))
		}
		time.Sleep(atOnce)

		for range 40 {
			q.publish()
		}
		for _, s := range all {
			require.Equal(t, 10, s.countWaiting())
		}
		require.InDelta(t, 40, q.cluster.Metric(nodes.HeldTakes), 4)
	})
}

func TestHeldTakeYieldsToANewConsumerOfHigherPriority(t *testing.T) {
	inBothModes(t, func(t *testing.T, q *steadyQueue) {
		q.deliver(q.subscribeWithPrefetch(0, nil))
		preferred := q.producer.subscribeWithPrefetch(1, amqp091.Table{"x-priority": 5})
		q.deliver(preferred)
	})
}

func TestHeldTakeYieldsWhenAConsumerOfHigherPriorityHasCreditAgain(t *testing.T) {
	inBothModes(t, func(_ *testing.T, q *steadyQueue) {
		ordinary := q.subscribeWithPrefetch(0, nil)
		preferred := q.producer.subscribeWithPrefetch(1, amqp091.Table{"x-priority": 5})
		first := q.deliver(preferred)
		q.deliver(ordinary)

		q.ack(first)
		q.deliver(preferred)
	})
}

func TestLowerPrefetchEndsAHeldTake(t *testing.T) {
	inBothModes(t, func(t *testing.T, q *steadyQueue) {
		s := q.subscribeWithPrefetch(0, nil)
		q.deliver(s)
		require.NoError(t, s.Qos(1, 0, true /* global */))

		q.publish()
		require.Zero(t, s.countWaiting(), "the first message still uses the only credit")
	})
}

func TestHeldAckIsStoredInTime(t *testing.T) {
	inBothModes(t, func(t *testing.T, q *steadyQueue) {
		q.ack(q.deliver(q.subscribeWithPrefetch(10, nil)))
		time.Sleep(ackHold - atOnce)
		require.EqualValues(t, 1, q.counts().Acked)
	})
}

func TestAckIsNotHeldWhileSomethingWaitsForIt(t *testing.T) {
	for name, acknowledge := range map[string]func(*steadyQueue, *subscriber){
		"a backlog": func(q *steadyQueue, s *subscriber) {
			d := q.deliver(s)
			q.publish()
			q.ack(d)
		},
		"max_unacked": func(q *steadyQueue, s *subscriber) {
			q.producer.limitDeliveries(0, 1)
			q.ack(q.deliver(s))
		},
		"the next method": func(q *steadyQueue, s *subscriber) {
			q.ack(q.deliver(s))
			requireAtOnce(q.t, func() { require.NoError(q.t, s.Qos(1, 0, false)) }) // it needs no command
		},
		"the close of the channel": func(q *steadyQueue, s *subscriber) {
			q.ack(q.deliver(s))
			requireAtOnce(q.t, func() { require.NoError(q.t, s.Close()) })
		},
		"a stop": func(q *steadyQueue, s *subscriber) {
			q.ack(q.deliver(s))
			q.Stop()
			q.Start().WaitReady()
		},
		"a handover": func(q *steadyQueue, s *subscriber) {
			q.ack(q.deliver(s))
			q.producer.setSiteMode(state.SiteActive, state.SiteHandingOver)
			time.Sleep(ackHold) // from now on, it would be rejected
			q.producer.setSiteMode(state.SiteHandingOver, state.SiteActive)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, q *steadyQueue) {
				acknowledge(q, q.subscribeWithPrefetch(1, nil))
				require.EqualValues(t, 1, q.counts().Acked)
			})
		})
	}
}

func requireAtOnce(t *testing.T, call func()) {
	t.Helper()
	start := time.Now()
	call()
	require.Less(t, time.Since(start), atOnce)
}

func TestIdleConsumerCausesNoCalls(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		q := steadyQueueInCluster(t)
		calls := func() float64 {
			time.Sleep(2 * time.Second) // longer than a hold
			before := q.cluster.Metric("nekoq_peer_calls_total")
			time.Sleep(30 * time.Second)
			return q.cluster.Metric("nekoq_peer_calls_total") - before
		}

		q.channel() // its node renews a lease from now on
		baseline := calls()
		q.ack(q.deliver(q.subscribeWithPrefetch(10, nil)))
		require.InDelta(t, baseline, calls(), 10)
	})
}
