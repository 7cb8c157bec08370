package mq_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/testkit/growth"
	"nekoq/services/testkit/virtual"
)

// startQueue returns a leader whose queue "work" has the large messages "first" and "second".
func startQueue(t *testing.T) *mq.Service {
	_, s := startQueueIn(t)
	return s
}

func startQueueIn(t *testing.T) (*group, *mq.Service) {
	g := startGroup(t)
	s, ctx := g.of(g.WaitLeader()), t.Context()
	_, err := s.SetTopic(ctx, &api.SetTopicRequest{Topic: "orders"})
	require.NoError(t, err)
	_, err = s.SetQueue(ctx, &api.SetQueueRequest{Queue: "work"})
	require.NoError(t, err)
	_, err = s.Bind(ctx, &api.Binding{Topic: "orders", Queue: "work"})
	require.NoError(t, err)

	content := api.Content{Data: make([]byte, 2*memory.Small)}
	_, err = s.Publish(ctx, &api.PublishRequest{Topic: "orders", Messages: []api.NewMessage{{Key: "first", Content: content}, {Key: "second", Content: content}}})
	require.NoError(t, err)
	return g, s
}

func requireFirstDelivery(t *testing.T, s *mq.Service) {
	taken, err := s.Take(t.Context(), &api.TakeRequest{Queue: "work"})
	require.NoError(t, err)
	require.Equal(t, "first", taken.Messages[0].Key)
	require.EqualValues(t, 1, taken.Messages[0].Attempt)
}

func TestTakeWithoutMemoryKeepsTheOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startQueue(t)
		budget := memory.NewBudget(memory.Copies << 20)
		other := memory.Account{Budget: budget}
		require.NoError(t, other.Reserve(t.Context(), 1<<20))

		_, err := s.Take(memory.NewContext(t.Context(), &memory.Account{Budget: budget}), &api.TakeRequest{Queue: "work"})
		require.ErrorIs(t, err, memory.ErrBusy)
		requireFirstDelivery(t, s)
	})
}

func TestDiscardedTakeKeepsTheOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startQueue(t)
		var account memory.Account
		_, err := s.Take(memory.NewContext(t.Context(), &account), &api.TakeRequest{Queue: "work"})
		require.NoError(t, err)

		account.Discard()
		requireFirstDelivery(t, s)
	})
}

func TestCancelledTakeKeepsTheOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		g, leader := startQueueIn(t)
		follower := g.Followers()[0]
		g.Slow(follower, 50*time.Millisecond)

		// Each round is cancelled at another step of the take.
		for patience := 10 * time.Millisecond; ; patience += 20 * time.Millisecond {
			time.Sleep(time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			_, err := g.of(follower).Take(ctx, &api.TakeRequest{Queue: "work", Wait: operation.Duration(time.Minute)})
			cancel()
			if err == nil {
				require.Greater(t, patience, 50*time.Millisecond)
				return
			}

			held, err := leader.Peek(t.Context(), &api.PeekRequest{Queue: "work", Held: new(true)})
			require.NoError(t, err)
			require.Empty(t, held.Messages, "a retry after %s would get the second message", patience)
		}
	})
}

func TestDeliveryCostsTheSameAmongManyWaitingTakes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startQueue(t)
		var takes sync.WaitGroup
		var received atomic.Int64
		take := func(wait time.Duration) {
			if taken, err := s.Take(t.Context(), &api.TakeRequest{Queue: "work", Wait: operation.Duration(wait), AckWait: 9 * longWait}); err != nil {
				t.Error(err)
			} else {
				received.Add(int64(len(taken.Messages)))
			}
		}
		published := 2
		publish := func(n int) {
			_, err := s.Publish(t.Context(), &api.PublishRequest{Topic: "orders", Messages: make([]api.NewMessage, n)})
			require.NoError(t, err)
			published += n
			time.Sleep(prompt)
		}

		growth.CheckConstant(t, 700, func(int) { takes.Go(func() { take(time.Duration(longWait)) }) }, func() {
			publish(1)
			take(0)
			take(hop)
		})
		publish(1000)
		publish(1000)
		require.EqualValues(t, published, received.Load(), "later takes move up")
		takes.Wait()
	})
}
