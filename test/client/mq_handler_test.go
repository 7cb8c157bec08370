package client_test

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// startOrderedQueue stores the bodies, with one ordering key, in the queue "work", which delivers each twice.
func startOrderedQueue(t *testing.T, bodies ...any) *client.Client {
	c := nodes.Connect(t, client.Config{Endpoints: []string{nodes.Local(t).Config.Native.Listen}})
	spec := client.QueueSpec{MaxDeliveries: 2, BackOff: []operation.Duration{operation.Duration(10 * time.Second)}}
	_, err := c.MQ().CreateQueue(t.Context(), "work", spec)
	require.NoError(t, err)
	_, err = c.MQ().CreateTopic(t.Context(), "orders", client.TopicSpec{OrderBy: "key"})
	require.NoError(t, err)
	_, err = c.MQ().Bind(t.Context(), client.Binding{Topic: "orders", Queue: "work"})
	require.NoError(t, err)

	for _, body := range bodies {
		message, err := client.NewMessageJSON("key", body)
		require.NoError(t, err)
		_, err = c.MQ().Publish(t.Context(), "orders", message)
		require.NoError(t, err)
	}
	return c
}

// consumeFor runs a subscription of the queue "work", and returns the dead letters.
func consumeFor(t *testing.T, c *client.Client, duration time.Duration, s client.Subscription) []client.Message {
	ctx, stop := context.WithTimeout(t.Context(), duration)
	defer stop()
	s.Queue = "work"
	require.NoError(t, c.MQ().Subscribe(ctx, s))

	dead, err := client.Call(t.Context(), c, &api.ListDead, &api.DeadRequest{Queue: "work"})
	require.NoError(t, err)
	return dead.Messages
}

func TestNewMessageJSON(t *testing.T) {
	for want, body := range map[string]any{
		`{"é<":[1,2.5,null,true,"AQI=",9223372036854775808]}`: map[string]any{"é<": []any{1.0, 2.5, nil, true, []byte{1, 2}, uint64(1 << 63)}},

		"text": "text",
		"\xff": []byte{0xff},
		"null": nil,
	} {
		message, err := client.NewMessageJSON("", body)
		require.NoError(t, err)
		require.Equal(t, want, string(message.Bytes()))
	}

	_, err := client.NewMessageJSON("", math.NaN())
	require.ErrorContains(t, err, "no JSON form")
}

func TestUndecodableBodyIsADeadLetter(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		type parcel struct{ Kilos int }
		c := startOrderedQueue(t, `{"Kilos":"two"}`, parcel{Kilos: 2})

		var got []parcel
		dead := consumeFor(t, c, time.Second, client.Subscription{Handle: client.HandleJSON(func(_ context.Context, _ *client.Message, p parcel) error {
			got = append(got, p)
			return nil
		})})

		require.Equal(t, []parcel{{Kilos: 2}}, got)
		require.Len(t, dead, 1)
		require.Regexp(t, "cannot decode the body: .*Kilos", dead[0].Death.Reason)
	})
}

func TestHandlerThatExceedsItsTimeoutFails(t *testing.T) {
	for name, hang := range map[string]func(handler, test context.Context) error{
		"returns its context's error": func(handler, _ context.Context) error { <-handler.Done(); return handler.Err() },
		"returns nil":                 func(handler, _ context.Context) error { <-handler.Done(); return nil },
		"ignores its context":         func(_, test context.Context) error { <-test.Done(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startOrderedQueue(t, "slow", "quick")

				seen := make(chan string, 10)
				handle := client.HandleJSON(func(ctx context.Context, _ *client.Message, body string) error {
					seen <- body
					if body == "slow" {
						return hang(ctx, t.Context())
					}
					return nil
				})
				dead := consumeFor(t, c, 2*time.Minute, client.Subscription{Timeout: 20 * time.Second, Handle: handle})

				require.Len(t, seen, 3)
				require.Equal(t, []string{"slow", "slow", "quick"}, []string{<-seen, <-seen, <-seen})
				require.Len(t, dead, 1)
				require.Equal(t, "timeout: the handler exceeded its time limit of 20s", dead[0].Past[0].Reason)
				require.GreaterOrEqual(t, dead[0].Past[1].Time.Sub(dead[0].Past[0].Time), 30*time.Second, "the limit and the back-off")
			})
		})
	}
}

func TestTimeoutCountsFromTheStartOfTheHandler(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startOrderedQueue(t, "1", "2", "3")

		var attempts []uint64
		consumeFor(t, c, time.Minute, client.Subscription{Timeout: time.Second, Prefetch: 3, Handle: func(_ context.Context, m *client.Message) error {
			attempts = append(attempts, m.Attempt)
			time.Sleep(800 * time.Millisecond)
			return nil
		}})
		require.Equal(t, []uint64{1, 1, 1}, attempts)
	})
}

func TestPastTimeMeansNow(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, one := startOrderedQueue(t), make([]client.NewMessage, 1)
		past, negative := time.Now().Add(-time.Hour), operation.Duration(-time.Hour)
		for _, p := range []client.Publication{
			{Topic: "orders", At: past},
			{Topic: "orders", Delay: negative},
			{Queue: "work", At: past},
			{Queue: "work", At: time.Date(1600, 1, 1, 0, 0, 0, 0, time.UTC)},
			{Queue: "work", Delay: negative},
			{Queue: "work", At: time.Now().Add(time.Hour)},
		} {
			p.Messages = one
			require.NoError(t, second(c.MQ().Send(t.Context(), p)))
		}
		require.NoError(t, second(c.Transact(t.Context(),
			client.NewStep(&api.Publish, &client.Publication{Topic: "orders", Messages: one, At: past}),
			client.NewStep(&api.Enqueue, &api.EnqueueRequest{Queue: "work", Messages: one, Delay: negative}))))

		retried := 0
		consumeFor(t, c, 5*time.Second, client.Subscription{Handle: func(_ context.Context, m *client.Message) error {
			if m.Attempt == 1 {
				return client.RetryAfter(time.Until(past), nil)
			}
			retried++
			return nil
		}})
		require.Equal(t, 7, retried, "all but the one for the future")
	})
}
