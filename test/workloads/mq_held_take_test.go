package workloads_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/mq/api"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

const (
	promptDelay = 20 * time.Millisecond // a response that takes longer has waited for a timeout
	longPoll    = operation.Duration(20 * time.Second)
)

// steadyQueue is the queue "work" on whole nodes. In a cluster, its producer and its consumer use different followers.
type steadyQueue struct {
	t                  *testing.T
	cluster            *nodes.Cluster // nil for a LocalSwitch
	producerNode, node *nodes.Node
	producer, consumer *client.Client
}

func onlyMessaging(cfg *configs.Config) { cfg.Services = configs.Services{MQ: true, Warehouse: true} }

func newSteadyQueue(t *testing.T, c *nodes.Cluster, producer, consumer *nodes.Node) *steadyQueue {
	q := &steadyQueue{t, c, producer, consumer, producer.Client(), consumer.Client()}
	mq := q.producer.MQ()
	_, err := mq.CreateTopic(t.Context(), "work", client.TopicSpec{})
	require.NoError(t, err)
	_, err = mq.CreateQueue(t.Context(), "work", client.QueueSpec{})
	require.NoError(t, err)
	_, err = mq.Bind(t.Context(), client.Binding{Topic: "work", Queue: "work"})
	require.NoError(t, err)
	return q
}

func steadyQueueInCluster(t *testing.T) *steadyQueue {
	c := nodes.NewCluster(t, nodes.Options{Setup: func(n *nodes.Node) {
		onlyMessaging(&n.Config)
	}})
	return newSteadyQueue(t, c, c.Followers()[0], c.Followers()[1])
}

func inBothModes(t *testing.T, test func(*testing.T, *steadyQueue)) {
	virtual.Run(t, "LocalSwitch", func(t *testing.T) {
		n := nodes.Local(t, onlyMessaging)
		test(t, newSteadyQueue(t, nil, n, n))
	})
	virtual.Run(t, "cluster", func(t *testing.T) { test(t, steadyQueueInCluster(t)) })
}

func (q *steadyQueue) publish(delay time.Duration) {
	q.t.Helper()
	p := client.Publication{Topic: "work", Messages: []client.NewMessage{{}}, Delay: operation.Duration(delay)}
	_, err := q.producer.MQ().Send(q.t.Context(), p)
	require.NoError(q.t, err)
}

// poll is the outcome of a Take call.
type poll struct {
	messages []client.Message
	err      error
}

// poll starts a Take call, and returns when the leader has had time to receive its take.
func (q *steadyQueue) poll(ctx context.Context, c *client.Client, wait operation.Duration) <-chan poll {
	result := make(chan poll, 1)
	go func() {
		messages, err := c.MQ().Take(ctx, client.TakeMessages{Queue: "work", Wait: wait})
		result <- poll{messages, err}
	}()
	time.Sleep(promptDelay / 2)
	return result
}

func (q *steadyQueue) promptly(result <-chan poll) (p poll) {
	q.t.Helper()
	select {
	case p = <-result:
	case <-time.After(promptDelay):
		require.FailNow(q.t, "the call of Take still waits")
	}
	return p
}

func (q *steadyQueue) promptMessage(result <-chan poll) client.Message {
	q.t.Helper()
	p := q.promptly(result)
	require.NoError(q.t, p.err)
	require.Len(q.t, p.messages, 1)
	return p.messages[0]
}

// deliver passes a message to the consumer. The next take of its node is held.
func (q *steadyQueue) deliver() client.Message {
	q.t.Helper()
	result := q.poll(q.t.Context(), q.consumer, longPoll)
	q.publish(0)
	return q.promptMessage(result)
}

// entriesPerMessage measures a stream of messages that are delivered and acknowledged one by one.
func (q *steadyQueue) entriesPerMessage() float64 {
	const messages = 50
	q.deliver()
	before := q.node.Applied()
	for range messages {
		require.NoError(q.t, q.consumer.MQ().Ack(q.t.Context(), "work", q.deliver()))
	}
	return float64(q.node.Applied()-before) / messages
}

// requireNothingWasTaken publishes a message, which must stay ready and then be delivered for the first time.
func (q *steadyQueue) requireNothingWasTaken() {
	q.t.Helper()
	delivered := func() uint64 {
		queue, err := q.producer.MQ().GetQueue(q.t.Context(), "work")
		require.NoError(q.t, err)
		return queue.Groups[0].Delivered
	}

	before := delivered()
	q.publish(0)
	require.Equal(q.t, before, delivered(), "a take has followed the publish")
	require.EqualValues(q.t, 1, q.promptMessage(q.poll(q.t.Context(), q.producer, longPoll)).Attempt)
}

// The second entry is the acknowledgement, whose caller waits.
func TestTakeSharesTheEntryOfThePublish(t *testing.T) {
	inBothModes(t, func(t *testing.T, q *steadyQueue) { require.InDelta(t, 2, q.entriesPerMessage(), 0.2) })
}

func TestHeldTakeIsWithdrawnWhenItsConsumerLeaves(t *testing.T) {
	inBothModes(t, func(t *testing.T, q *steadyQueue) {
		q.deliver()
		ctx, cancel := context.WithCancel(t.Context())
		q.poll(ctx, q.consumer, longPoll)

		cancel()
		time.Sleep(promptDelay)
		q.requireNothingWasTaken()
	})
}

func TestHeldTakeIsWithdrawnWhenItsNodeStops(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		q := steadyQueueInCluster(t)
		q.deliver()
		q.poll(t.Context(), q.consumer, longPoll)

		start := time.Now()
		q.node.Stop()
		time.Sleep(promptDelay)
		require.Less(t, time.Since(start), time.Second/2, "the hold may have ended by itself")
		q.requireNothingWasTaken()
	})
}

func TestHeldTakeGetsNothingAfterItsConsumerHasLostAccess(t *testing.T) {
	inBothModes(t, func(t *testing.T, q *steadyQueue) {
		setRules := func(rules ...string) {
			callAsProducer(q, &access.SetRole, &access.SetRoleRequest{Role: "worker", Rules: rules})
		}
		connectAs := func(user string, n *nodes.Node) *client.Client {
			callAsProducer(q, &access.SetUser, &access.SetUserRequest{User: user, Roles: &[]string{user}})
			token := callAsProducer(q, &access.CreateToken, &access.CreateTokenRequest{User: user}).Text
			return nodes.Connect(t, client.Config{Endpoints: []string{n.Config.Native.Listen}, NoDiscovery: true, Token: token})
		}
		setRules("allow * queue/work")
		q.consumer = connectAs("worker", q.node)
		root := connectAs("root", q.producerNode)
		callAsProducer(q, &access.Enable, &access.EnableRequest{})
		q.producer = root
		time.Sleep(time.Second) // the clients connect again

		q.deliver()
		result := q.poll(t.Context(), q.consumer, longPoll)
		setRules("allow * queue/other")
		q.requireNothingWasTaken()
		require.Equal(t, errs.Forbidden, errs.CodeOf(q.promptly(result).err))
	})
}

func callAsProducer[Q, A any](q *steadyQueue, op *operation.Call[Q, A], req *Q) *A {
	q.t.Helper()
	resp, err := client.Call(q.t.Context(), q.producer, op, req)
	require.NoError(q.t, err)
	return resp
}

func TestHeldTakeDelaysNoEmptyResult(t *testing.T) {
	const shortWait = 100 * time.Millisecond
	inBothModes(t, func(t *testing.T, q *steadyQueue) {
		requireEmptyAfter := func(wait time.Duration) {
			result := q.poll(t.Context(), q.consumer, operation.Duration(wait))
			time.Sleep(wait)
			p := q.promptly(result)
			require.NoError(t, p.err)
			require.Empty(t, p.messages)
		}

		q.deliver()
		requireEmptyAfter(shortWait) // its own take is held

		for _, wait := range []time.Duration{0, shortWait} {
			q.deliver()
			held := q.poll(t.Context(), q.consumer, longPoll)
			requireEmptyAfter(wait)

			q.publish(0)
			q.promptMessage(held)
		}
	})
}

// These messages become ready without a command that the held take follows.
func TestHeldTakeDelaysNoMessage(t *testing.T) {
	const delay = 200 * time.Millisecond
	retry := func(q *steadyQueue, m client.Message, delay time.Duration) {
		callAsProducer(q, &api.Settle, &api.SettleRequest{Queue: "work", Action: api.Retry, Receipts: []string{m.Receipt}, Delay: operation.Duration(delay)})
	}

	for name, makeReady := range map[string]func(*steadyQueue, client.Message){
		"delayed": func(q *steadyQueue, _ client.Message) {
			q.publish(delay)
			time.Sleep(delay)
		},
		"retried": func(q *steadyQueue, m client.Message) { retry(q, m, 0) },
		"retried after a delay": func(q *steadyQueue, m client.Message) {
			retry(q, m, delay)
			time.Sleep(delay + promptDelay) // the first check may come too early by the leader's clock
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(t *testing.T, q *steadyQueue) {
				earlier := q.deliver()
				held := q.poll(t.Context(), q.consumer, longPoll)
				makeReady(q, earlier)
				q.promptMessage(held)
			})
		})
	}
}

func TestIdleConsumerCausesNoCalls(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		q := steadyQueueInCluster(t)
		calls := func() float64 {
			time.Sleep(2 * time.Second) // longer than a hold
			before := q.cluster.Metric("nekoq_peer_calls_total")
			time.Sleep(10 * time.Second)
			return q.cluster.Metric("nekoq_peer_calls_total") - before
		}

		require.NoError(t, q.consumer.MQ().Ack(t.Context(), "work", q.deliver()))
		baseline := calls()
		q.poll(t.Context(), q.consumer, longPoll)
		require.InDelta(t, baseline, calls(), 3)
	})
}
