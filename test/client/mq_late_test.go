package client_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// lateQueue is the queue "work" with an ack wait of 2 s, and a consumer's client that has a faulty link to it.
type lateQueue struct {
	t         *testing.T
	address   string
	near, far *client.Client
	link      *faultproxy.Link
	log       recordedLog // of far
}

func newLateQueue(t *testing.T, topic client.TopicSpec, queue client.QueueSpec) *lateQueue {
	address := nodes.Local(t).Config.Native.Listen
	q := &lateQueue{t: t, address: address, near: nodes.Connect(t, client.Config{Endpoints: []string{address}})}
	queue.AckWait = operation.Duration(2 * time.Second)
	require.NoError(t, second(q.near.MQ().CreateTopic(t.Context(), "orders", topic)))
	require.NoError(t, second(q.near.MQ().CreateQueue(t.Context(), "work", queue)))
	require.NoError(t, second(q.near.MQ().Bind(t.Context(), client.Binding{Topic: "orders", Queue: "work"})))

	q.far, q.link = q.connectFar()
	return q
}

// connectFar returns another client, with a link of its own.
func (q *lateQueue) connectFar() (*client.Client, *faultproxy.Link) {
	host := loopback.For(q.t)
	link := faultproxy.New(func(ctx context.Context) (net.Conn, error) { return host.Dial(ctx, q.address) })
	q.t.Cleanup(link.Close)

	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		own, other := net.Pipe()
		return own, link.Carry(ctx, other)
	}
	return nodes.Connect(q.t, client.Config{Endpoints: []string{q.address}, Logger: q.log.logger(), Dialer: dial}), link
}

func (q *lateQueue) publish(key, body string) {
	require.NoError(q.t, second(q.near.MQ().Publish(q.t.Context(), "orders", client.NewMessageOf(key, []byte(body)))))
}

func (q *lateQueue) subscribe(s client.Subscription) {
	s.Queue = "work"
	runUntilCleanup(q.t, q.far.MQ().Subscribe, s)
}

// takeOver waits until another consumer has the message, and keeps it.
func (q *lateQueue) takeOver() client.Message {
	request := client.TakeMessages{Queue: "work", Wait: operation.Duration(time.Minute), AckWait: operation.Duration(time.Hour)}
	taken, err := q.near.MQ().Take(q.t.Context(), request)
	require.NoError(q.t, err)
	require.Len(q.t, taken, 1)
	return taken[0]
}

// settle ends a delivery from takeOver.
func (q *lateQueue) settle(action string, m client.Message) {
	request := client.SettleMessages{Queue: "work", Action: action, Receipts: []string{m.Receipt}}
	require.NoError(q.t, second(q.near.MQ().Settle(q.t.Context(), request)))
}

// remaining returns the messages in any state.
func (q *lateQueue) remaining() []client.Message {
	messages, err := q.near.MQ().Peek(q.t.Context(), client.PeekMessages{Queue: "work"})
	require.NoError(q.t, err)
	return messages
}

// lateHandler is a handler whose consumer is cut off as it starts. Its work takes longer than the ack wait.
type lateHandler func(ctx context.Context, m *client.Message, work func(), c *client.Client) error

// countsLate reports whether a handler's result removes a message that another consumer has got meanwhile.
func countsLate(t *testing.T, timeout time.Duration, handle lateHandler) (counts bool, log string) {
	q := newLateQueue(t, client.TopicSpec{}, client.QueueSpec{})
	q.publish("key", "packed")

	started := make(chan struct{})
	q.subscribe(client.Subscription{Timeout: timeout, Handle: func(ctx context.Context, m *client.Message) error {
		q.link.Stall(faultproxy.Out)
		q.link.Stall(faultproxy.Back)
		close(started)
		return handle(ctx, m, func() { time.Sleep(4 * time.Second) }, q.near)
	}})
	<-started
	q.takeOver()
	time.Sleep(4 * time.Second)
	q.link.Break() // or its next take could arrive before the takeover
	q.link.Heal()

	time.Sleep(10 * time.Second)
	return len(q.remaining()) == 0, q.log.String()
}

func ignoreContext(_ context.Context, _ *client.Message, work func(), _ *client.Client) error {
	work()
	return nil
}

func TestCompletedWorkCountsLate(t *testing.T) {
	for name, test := range map[string]struct {
		timeout time.Duration
		handle  lateHandler
	}{
		"ignores its context": {handle: ignoreContext},
		"meets its timeout":   {handle: ignoreContext, timeout: time.Minute},
		"checks its context before the work": {handle: func(ctx context.Context, _ *client.Message, work func(), _ *client.Client) error {
			err := ctx.Err()
			work()
			return err
		}},
		"returns before the cancellation": {handle: func(ctx context.Context, _ *client.Message, _ func(), c *client.Client) error {
			return c.Ping(ctx)
		}},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			counts, log := countsLate(t, test.timeout, test.handle)
			require.True(t, counts, "the message is still in the queue")
			require.Equal(t, 1, strings.Count(log, "acknowledged a message after its ack deadline"), log)
			require.NotContains(t, log, "suspended")
		})
	}
}

func TestDoubtfulWorkDoesNotCountLate(t *testing.T) {
	// afterWork returns a handler that returns nil after its work and then last.
	afterWork := func(last func(ctx context.Context, m *client.Message, c *client.Client)) lateHandler {
		return func(ctx context.Context, m *client.Message, work func(), c *client.Client) error {
			work()
			last(ctx, m, c)
			return nil
		}
	}
	ackOf := func(m *client.Message) *client.SettleMessages {
		return &client.SettleMessages{Queue: "work", Action: api.Ack, Receipts: []string{m.Receipt}}
	}

	for name, test := range map[string]struct {
		timeout time.Duration
		handle  lateHandler
	}{
		"times out": {handle: ignoreContext, timeout: 3500 * time.Millisecond},
		"fails": {handle: func(_ context.Context, _ *client.Message, work func(), _ *client.Client) error {
			work()
			return errors.New("no")
		}},
		"waits for Done": {handle: func(ctx context.Context, _ *client.Message, _ func(), _ *client.Client) error {
			<-ctx.Done()
			return nil
		}},
		"waits for a derived context": {timeout: time.Minute, handle: func(ctx context.Context, _ *client.Message, _ func(), _ *client.Client) error {
			derived, cancel := context.WithCancel(ctx)
			defer cancel()
			<-derived.Done()
			return nil
		}},
		"reads Err":   {handle: afterWork(func(ctx context.Context, _ *client.Message, _ *client.Client) { _ = ctx.Err() })},
		"reads Cause": {handle: afterWork(func(ctx context.Context, _ *client.Message, _ *client.Client) { _ = context.Cause(ctx) })},
		"AckStep fails": {handle: afterWork(func(_ context.Context, m *client.Message, c *client.Client) {
			_, _ = c.Transact(context.Background(), client.AckStep("work", *m))
		})},
		"own step fails": {handle: afterWork(func(_ context.Context, m *client.Message, c *client.Client) {
			_, _ = c.Transact(context.Background(), client.NewStep(&api.Settle, ackOf(m)))
		})},
		"another step cannot be encoded": {handle: afterWork(func(_ context.Context, m *client.Message, c *client.Client) {
			_, _ = c.Transact(context.Background(), client.RunJobStep("", "\xff", nil), client.AckStep("work", *m))
		})},
		"own ack fails": {handle: afterWork(func(_ context.Context, m *client.Message, c *client.Client) {
			_, _ = c.MQ().Settle(context.Background(), *ackOf(m))
		})},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			counts, _ := countsLate(t, test.timeout, test.handle)
			require.False(t, counts, "the message was removed")
		})
	}
}

func TestLateWorkIsNoDeadLetter(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		q := newLateQueue(t, client.TopicSpec{}, client.QueueSpec{MaxDeliveries: 1})
		q.publish("key", "packed")
		q.subscribe(client.Subscription{Handle: func(context.Context, *client.Message) error {
			q.link.Stall(faultproxy.Out)
			return nil
		}})
		time.Sleep(4 * time.Second)
		require.Equal(t, api.StateDead, q.remaining()[0].State)

		q.link.Heal()
		time.Sleep(10 * time.Second)
		require.Empty(t, q.remaining())
	})
}

func TestLaterDeliveryWaitsForTheEarlierHandler(t *testing.T) {
	for name, test := range map[string]struct {
		topic  client.TopicSpec
		result error
		want   string // the handlers that start after the first has returned
	}{
		"completes":               {},
		"completes, ordered":      {topic: client.TopicSpec{OrderBy: "key"}},
		"fails":                   {result: errors.New("no"), want: "slow"},
		"fails, ordered":          {result: errors.New("no"), want: "slow", topic: client.TopicSpec{OrderBy: "key"}},
		"completes, exactly once": {topic: client.TopicSpec{Level: api.ExactlyOnce}, want: "slow"},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			q := newLateQueue(t, test.topic, client.QueueSpec{})
			q.publish("a", "slow")

			started, finish := make(chan string, 10), make(chan struct{})
			q.subscribe(client.Subscription{Workers: 2, Handle: func(_ context.Context, m *client.Message) error {
				started <- string(m.Bytes())
				if string(m.Bytes()) != "slow" || m.Attempt > 1 {
					return nil
				}
				select {
				case <-finish:
				case <-t.Context().Done():
				}
				return test.result
			}})
			<-started
			time.Sleep(100 * time.Millisecond) // the idle worker waits in a long poll
			q.link.Stall(faultproxy.Out)
			time.Sleep(3 * time.Second)
			q.link.Heal()

			time.Sleep(5 * time.Second)
			later := q.remaining()[0]
			require.EqualValues(t, 2, later.Attempt)
			q.publish("b", "quick")
			time.Sleep(time.Minute)
			require.Len(t, started, 1)
			require.Equal(t, "quick", <-started, "the idle worker goes on")
			require.Equal(t, later.Since, q.remaining()[0].Since, "the later delivery stays with the consumer")

			close(finish)
			time.Sleep(10 * time.Second)
			got := ""
			for len(started) > 0 {
				got += <-started
			}
			require.Equal(t, test.want, got)
			require.Empty(t, q.remaining())
		})
	}
}

// Otherwise each of two consumers starts the message again, and so has the other's acknowledgement refused.
func TestRefusedAcknowledgementIsRepeatedAtTheNextDelivery(t *testing.T) {
	for name, test := range map[string]struct {
		action     string // of the other consumer
		wantStarts int
	}{
		"retried":  {action: api.Retry, wantStarts: 1},
		"redriven": {action: api.Reject, wantStarts: 2},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			q := newLateQueue(t, client.TopicSpec{OrderBy: "key"}, client.QueueSpec{})
			q.publish("key", "packed")

			started := make(chan struct{}, 10)
			q.subscribe(client.Subscription{Handle: func(context.Context, *client.Message) error {
				started <- struct{}{}
				if len(started) == 1 {
					q.link.Cut()
				}
				return nil
			}})
			time.Sleep(time.Second)
			other := q.takeOver()
			q.link.Heal()
			time.Sleep(time.Minute) // several takes end
			require.Contains(t, q.log.String(), "came too late")

			q.settle(test.action, other)
			if test.action == api.Reject {
				require.NoError(t, second(client.Call(t.Context(), q.near, &api.Redrive, &client.RedriveMessages{Queue: "work", IDs: []string{other.ID}})))
			}
			time.Sleep(time.Second)

			require.Empty(t, q.remaining())
			require.Len(t, started, test.wantStarts)
			require.Equal(t, test.wantStarts == 1, strings.Contains(q.log.String(), "after all"), q.log.String())
		})
	}
}

// The server takes a delivery for running while its response is on the way, and so refuses the acknowledgement.
func TestLateAcknowledgementSurvivesAShutdown(t *testing.T) {
	for _, lead := range []time.Duration{-10 * time.Millisecond, 0, 10 * time.Millisecond} {
		virtual.Run(t, "the handler returns "+lead.String()+" before it", func(t *testing.T) {
			q := newLateQueue(t, client.TopicSpec{OrderBy: "key"}, client.QueueSpec{})
			q.publish("key", "packed")

			finish := make(chan struct{})
			application, stop := context.WithCancel(t.Context())
			defer stop()
			ended := make(chan error, 1)
			go func() {
				ended <- q.far.MQ().Subscribe(application, client.Subscription{Queue: "work", Workers: 2, Handle: func(context.Context, *client.Message) error {
					<-finish
					return nil
				}})
			}()
			time.Sleep(100 * time.Millisecond)
			q.link.Cut()
			other := q.takeOver()
			q.link.Heal()
			time.Sleep(10 * time.Second) // the idle worker waits in a long poll again

			q.link.Stall(faultproxy.Back)
			q.settle(api.Retry, other)

			time.AfterFunc(50*time.Millisecond-lead, func() { close(finish) })
			time.AfterFunc(50*time.Millisecond, stop)
			time.AfterFunc(100*time.Millisecond, q.link.Heal)
			require.NoError(t, <-ended)
			require.Empty(t, q.remaining())
		})
	}
}
