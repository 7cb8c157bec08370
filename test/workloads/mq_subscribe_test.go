package workloads_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// subscribe runs a subscription of the queue work until the test or the returned function ends
// it.
func (w *queueSite) subscribe(c *client.Client, s client.Subscription) (end func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	s.Queue = "work"
	var err error
	var running sync.WaitGroup
	running.Go(func() { err = c.MQ().Subscribe(ctx, s) })

	end = func() {
		cancel()
		running.Wait()
		assert.NoError(w.t, err)
	}
	w.t.Cleanup(end)
	return end
}

func (w *queueSite) until(what string, done func(g api.Group) bool) {
	w.t.Helper()
	wait.For(w.t, what, func() bool { return done(w.group()) })
}

// A subscription loses no message when its connections break.
func TestSubscribeSurvivesLostConnections(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		var mu sync.Mutex
		var conns []net.Conn
		host := loopback.For(t)
		c := w.connectWith(client.Config{Dialer: func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := host.Dial(ctx, address)
			mu.Lock()
			defer mu.Unlock()
			conns = append(conns, conn)
			return conn, err
		}})

		const all = 400
		var keys []string
		for i := range all {
			keys = append(keys, strconv.Itoa(i))
		}
		w.publish(keys...)
		handled := map[string]int{}
		w.subscribe(c, client.Subscription{Workers: 8, Prefetch: 20, Handle: func(_ context.Context, m *client.Message) error {
			mu.Lock()
			defer mu.Unlock()
			handled[m.Key]++
			if len(handled)%50 == 0 {
				for _, conn := range conns {
					conn.Close()
				}
				conns = nil
			}
			return nil
		}})
		w.until("all are acknowledged", func(g api.Group) bool { return g.Acked == all })
		mu.Lock()
		defer mu.Unlock()
		require.Len(t, handled, all)
	})
}

// A handler may take longer than the queue's ack timeout.
func TestSubscribeExtendsTheAckTimeout(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{AckWait: operation.Duration(3 * time.Second)})
		w.publish("long")
		begun, finish := make(chan struct{}, 9), make(chan struct{})
		w.subscribe(w.root, client.Subscription{Handle: func(context.Context, *client.Message) error {
			begun <- struct{}{}
			<-finish
			return nil
		}})
		<-begun
		other := call(w, &api.Take, &api.TakeRequest{Queue: "work", Wait: operation.Duration(4500 * time.Millisecond)})
		require.Empty(t, other.Messages)
		close(finish)
		w.until("it is acknowledged", func(g api.Group) bool { return g.Acked == 1 && g.Delivered == 1 })
	})
}

// A handler's error determines what happens to the message.
func TestSubscribeHandlerErrors(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{BackOff: []operation.Duration{operation.Duration(time.Millisecond), operation.Duration(time.Hour)}})
		w.publish("bad", "later", "soon", "good")
		w.subscribe(w.root, client.Subscription{Workers: 2, AckWait: time.Hour, Handle: func(_ context.Context, m *client.Message) error {
			switch {
			case m.Key == "bad":
				return fmt.Errorf("of no use: %w", client.Reject(errors.New("no address")))
			case m.Key == "later" && m.Attempt == 1:
				return client.RetryAfter(time.Millisecond, errors.New("busy"))
			case m.Key == "soon" && m.Attempt == 1:
				return errors.New("busy")
			}
			return nil
		}})
		w.until("all but one are acknowledged", func(g api.Group) bool { return g.Acked == 3 && g.Dead == 1 && g.Delivered == 6 })
		dead := call(w, &api.ListDead, &api.DeadRequest{Queue: "work"}).Messages
		require.Equal(t, "of no use: no address", dead[0].Death.Reason)
	})
}

// Messages with the same ordering key are handled in order, even if one is redelivered.
func TestSubscribeKeepsOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{OrderBy: "header:of"}, api.QueueSpec{MaxDeliveries: 2})
		r := &api.PublishRequest{Topic: "orders"}
		for i := range 60 {
			r.Messages = append(r.Messages, api.NewMessage{Key: strconv.Itoa(i), Headers: api.Headers{{Name: "of", Value: strconv.Itoa(i % 3)}}})
		}
		call(w, &api.Publish, r)

		var mu sync.Mutex
		done := map[string][]int{}
		w.subscribe(w.root, client.Subscription{Workers: 5, Prefetch: 30, Handle: func(_ context.Context, m *client.Message) error {
			n, _ := strconv.Atoi(m.Key)
			if n%7 == 0 && m.Attempt == 1 {
				return client.RetryAfter(20*time.Millisecond, errors.New("not yet"))
			}
			mu.Lock()
			defer mu.Unlock()
			of := m.Headers.Get("of")
			done[of] = append(done[of], n)
			return nil
		}})
		w.until("all are acknowledged", func(g api.Group) bool { return g.Acked == 60 })
		for of, numbers := range done {
			require.IsIncreasing(t, numbers, "of %s", of)
		}
	})
}

// A subscription that stops returns the messages that it has not started. Other consumers get them at
// once, as first deliveries.
func TestStoppedSubscriptionReturnsUnhandledMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{AckWait: operation.Duration(time.Hour), MaxDeliveries: 1})
		w.publish("a", "b", "c")
		begun, finish := make(chan struct{}, 9), make(chan struct{})
		end := w.subscribe(w.root, client.Subscription{Prefetch: 3, Handle: func(context.Context, *client.Message) error {
			begun <- struct{}{}
			<-finish
			return nil
		}})
		<-begun
		go end()
		rest := w.take(1)
		rest = append(rest, w.take(1)...)
		require.Equal(t, []string{"b", "c"}, keysOf(rest))
		require.EqualValues(t, 1, rest[0].Attempt)
		close(finish)
		end()
		require.EqualValues(t, 1, w.group().Acked)
	})
}

func TestInvalidSubscriptionsAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		handle := func(context.Context, *client.Message) error { return nil }
		err := w.root.MQ().Subscribe(t.Context(), client.Subscription{Queue: "wrok", Handle: handle})
		require.Equal(t, errs.NotFound, errs.CodeOf(err), "%v", err)
		err = w.root.MQ().Subscribe(t.Context(), client.Subscription{Queue: "work"})
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), "%v", err)
	})
}
