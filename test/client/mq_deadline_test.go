package client_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// distantConsumer has a faulty link to the queue "work", whose messages are ordered by key.
type distantConsumer struct {
	t       *testing.T
	client  *client.Client
	near    client.MQ
	link    *faultproxy.Link
	started chan context.Context // of each handler, which runs until it is canceled and then succeeds, unless its message is "fails"
}

func startDistantConsumer(t *testing.T, ackWait time.Duration) *distantConsumer {
	address := nodes.Local(t).Config.Native.Listen
	d := &distantConsumer{t: t, started: make(chan context.Context, 10)}
	d.client = nodes.Connect(t, client.Config{Endpoints: []string{address}})
	d.near = d.client.MQ()
	require.NoError(t, second(d.near.CreateTopic(t.Context(), "orders", client.TopicSpec{OrderBy: "key"})))
	require.NoError(t, second(d.near.CreateQueue(t.Context(), "work", client.QueueSpec{AckWait: operation.Duration(ackWait)})))
	require.NoError(t, second(d.near.Bind(t.Context(), client.Binding{Topic: "orders", Queue: "work"})))

	host := loopback.For(t)
	d.link = faultproxy.New(func(ctx context.Context) (net.Conn, error) { return host.Dial(ctx, address) })
	t.Cleanup(d.link.Close)
	far := nodes.Connect(t, client.Config{Endpoints: []string{address}, Dialer: func(ctx context.Context, _ string) (net.Conn, error) {
		own, other := net.Pipe()
		return own, d.link.Carry(ctx, other)
	}})

	runUntilCleanup(t, far.MQ().Subscribe, client.Subscription{Queue: "work", Prefetch: 2, Handle: func(ctx context.Context, m *client.Message) error {
		d.started <- ctx
		<-ctx.Done()
		if string(m.Bytes()) == "fails" {
			return ctx.Err()
		}
		return nil
	}})
	time.Sleep(100 * time.Millisecond) // it waits in a long poll
	return d
}

func (d *distantConsumer) publish(bodies ...string) {
	var messages []client.NewMessage
	for _, body := range bodies {
		messages = append(messages, client.NewMessageOf("key", []byte(body)))
	}
	require.NoError(d.t, second(d.near.Publish(d.t.Context(), "orders", messages...)))
}

// takeOver waits until another consumer gets the first message.
func (d *distantConsumer) takeOver() {
	taken, err := d.near.Take(d.t.Context(), client.TakeMessages{Queue: "work", Wait: operation.Duration(time.Minute), AckWait: operation.Duration(time.Hour)})
	require.NoError(d.t, err)
	require.Len(d.t, taken, 1)
	require.Greater(d.t, taken[0].Attempt, uint64(1))
}

func TestCutOffHandlerIsCanceledBeforeItsMessageMoves(t *testing.T) {
	for name, test := range map[string]struct{ ackWait, idle, connected time.Duration }{
		"first deadline":      {ackWait: 5 * time.Second},
		"after extensions":    {ackWait: 5 * time.Second, connected: time.Minute},
		"after a long poll":   {ackWait: 5 * time.Second, idle: 15 * time.Second, connected: time.Minute},
		"very short ack wait": {ackWait: time.Millisecond, connected: 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				d := startDistantConsumer(t, test.ackWait)
				time.Sleep(test.idle)
				d.publish("packed")
				handler := <-d.started
				time.Sleep(test.connected)
				require.NoError(t, handler.Err())

				d.link.Stall(faultproxy.Out)
				d.takeOver()
				require.Equal(t, errs.DeadlineExceeded, errs.CodeOf(context.Cause(handler)))
				d.link.Heal()
			})
		})
	}
}

func TestErrorOfACanceledHandlerIsALoss(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startDistantConsumer(t, 10*time.Second)
		d.publish("fails")
		handler := <-d.started
		d.link.Stall(faultproxy.Back) // the extensions arrive, so the receipt stays valid
		<-handler.Done()
		d.link.Heal()
		<-d.started

		page, err := client.Call(t.Context(), d.client, &api.Peek, &api.PeekRequest{Queue: "work"})
		require.NoError(t, err)
		require.Equal(t, "the client disconnected", page.Messages[0].Past[0].Reason)
	})
}

func TestLateResponseStartsNoHandler(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startDistantConsumer(t, time.Second)
		d.link.Stall(faultproxy.Back)
		d.publish("packed", "delivered")
		time.Sleep(100 * time.Millisecond)
		d.takeOver()

		// The receipt of the second message is still valid, but it must not overtake the first.
		d.link.Heal()
		time.Sleep(time.Minute)
		require.Empty(t, d.started)
	})
}

func TestHandlerOutlastsAStallWithDefaultSettings(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startDistantConsumer(t, 0)
		d.publish("packed")
		handler := <-d.started

		// Each stall begins at another point between two extensions.
		for range 10 {
			d.link.Stall(faultproxy.Out)
			time.Sleep(3 * time.Second)
			d.link.Heal()
			time.Sleep(1100 * time.Millisecond)
		}
		require.NoError(t, context.Cause(handler))
	})
}

func TestMessageOfALostResponseDoesNotWaitForItsDeadline(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		d := startDistantConsumer(t, time.Hour)
		d.link.Stall(faultproxy.Back)
		d.publish("packed")
		time.Sleep(100 * time.Millisecond)
		d.link.Break()
		d.link.Heal()

		time.Sleep(5 * time.Second)
		require.Len(t, d.started, 1)
	})
}
