package mq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
)

func seconds(counts ...int) (durations []operation.Duration) {
	for _, count := range counts {
		durations = append(durations, operation.Duration(time.Duration(count)*time.Second))
	}
	return durations
}

// startQueueOf returns a follower of a cluster whose queue "work" has the messages "a", "b" and "c".
func startQueueOf(t *testing.T, version uint32, spec api.QueueSpec) *mq.Service {
	g := startGroup(t)
	g.submit(t, state.SetClusterVersion(version))
	s := g.of(g.Followers()[0])
	_, err := s.SetQueue(t.Context(), &api.SetQueueRequest{Queue: "work", QueueSpec: spec})
	require.NoError(t, err)

	for _, text := range []string{"a", "b", "c"} {
		_, err = s.Enqueue(t.Context(), &api.EnqueueRequest{Queue: "work", Messages: []api.NewMessage{{Content: api.Content{Text: &text}}}})
		require.NoError(t, err)
	}
	return s
}

func takeOne(t *testing.T, s *mq.Service, req api.TakeRequest) api.Message {
	t.Helper()
	req.Queue = "work"
	taken, err := s.Take(t.Context(), &req)
	require.NoError(t, err)
	require.Len(t, taken.Messages, 1)
	return taken.Messages[0]
}

func TestAckDeadlines(t *testing.T) {
	const minute = operation.Duration(time.Minute)
	sdk := api.TakeRequest{ConsumerID: "process"}
	backOff := seconds(1, 10, 60)

	for name, test := range map[string]struct {
		queue api.QueueSpec
		take  api.TakeRequest
		want  []operation.Duration // for each delivery
	}{
		"default":             {take: sdk, want: seconds(15, 15)},
		"back-off":            {queue: api.QueueSpec{BackOff: backOff}, take: sdk, want: seconds(15, 15, 60, 60)},
		"long back-off":       {queue: api.QueueSpec{BackOff: seconds(20, 60)}, take: sdk, want: seconds(20, 60)},
		"long ack_wait":       {queue: api.QueueSpec{AckWait: minute, BackOff: seconds(1, 600)}, take: sdk, want: seconds(60, 60)},
		"short ack_wait":      {queue: api.QueueSpec{AckWait: minute / 30, BackOff: backOff}, take: sdk, want: seconds(2, 2, 2)},
		"max_unacked":         {queue: api.QueueSpec{MaxUnacked: 1, BackOff: backOff}, take: sdk, want: seconds(15, 15, 15)},
		"consumer's ack_wait": {queue: api.QueueSpec{BackOff: backOff}, take: api.TakeRequest{ConsumerID: "process", AckWait: minute / 12}, want: seconds(5, 5, 5)},
		"other consumer":      {queue: api.QueueSpec{AckWait: minute / 2, BackOff: backOff}, want: seconds(1, 10, 60)},
		"other, by default":   {want: seconds(5, 5)},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				s := startQueueOf(t, clusterversion.Latest, test.queue)

				var got []operation.Duration
				for range test.want {
					m := takeOne(t, s, test.take)
					got = append(got, m.AckWait)
					_, err := s.Settle(t.Context(), &api.SettleRequest{Queue: "work", Action: api.Retry, Receipts: []string{m.Receipt}})
					require.NoError(t, err)
				}
				require.Equal(t, test.want, got)
			})
		})
	}
}

func TestOnlyLostTakesAreReturned(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startQueueOf(t, clusterversion.Latest, api.QueueSpec{})
		takeOne(t, s, api.TakeRequest{ConsumerID: "other process", TakeID: 8})
		takeOne(t, s, api.TakeRequest{ConsumerID: "process", TakeID: 7})
		lost := takeOne(t, s, api.TakeRequest{ConsumerID: "process", TakeID: 8})

		retry := api.TakeRequest{Queue: "work", ConsumerID: "process", TakeID: 9, LostTakes: 1}
		again := takeOne(t, s, retry)
		require.Equal(t, lost.ID, again.ID)
		require.EqualValues(t, 1, again.Attempt)

		// A copy of the request that arrives late must leave the message with its handler.
		taken, err := s.Take(t.Context(), &retry)
		require.NoError(t, err)
		require.Empty(t, taken.Messages)
	})
}

func TestInvalidTakeNumbers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startQueueOf(t, clusterversion.Latest, api.QueueSpec{})
		for _, req := range []api.TakeRequest{{Queue: "work", TakeID: 1}, {Queue: "work", ConsumerID: "process", TakeID: 1, LostTakes: 1}} {
			_, err := s.Take(t.Context(), &req)
			require.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
		}
	})
}

func TestOutcomesAreStoredBeforeTheUpgrade(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startQueueOf(t, clusterversion.CompletedWork-1, api.QueueSpec{})
		first := takeOne(t, s, api.TakeRequest{})
		_, err := s.Settle(t.Context(), &api.SettleRequest{Queue: "work", Action: api.Retry, Receipts: []string{first.Receipt}, Stack: "f (a.py:1)"})
		require.NoError(t, err)

		second := takeOne(t, s, api.TakeRequest{})
		_, err = s.Settle(t.Context(), &api.SettleRequest{Queue: "work", Action: api.Ack, Receipts: []string{first.Receipt}, Late: true})
		require.Equal(t, errs.StaleToken, errs.CodeOf(err))
		_, err = s.Settle(t.Context(), &api.SettleRequest{Queue: "work", Action: api.Ack, Receipts: []string{second.Receipt}, Late: true})
		require.NoError(t, err)
	})
}
