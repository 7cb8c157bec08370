package workloads_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

// Requests whose messages exceed the budget of one command still do all their work.
func TestLargeRequestsTakeSeveralCommands(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const messages = 36
		w := startQueue(t, api.TopicSpec{Level: api.ExactlyOnce}, api.QueueSpec{AckWait: operation.Duration(time.Hour)})
		var ids []string
		for range messages {
			prepare := &api.PublishRequest{Topic: "orders", Messages: []api.NewMessage{{Content: api.ContentOf(make([]byte, 1_000_000))}}}
			ids = append(ids, call(w, &api.Prepare, prepare).IDs...)
		}

		committed := call(w, &api.Finish, &api.FinishRequest{Topic: "orders", Outcome: "commit", IDs: append(ids, ids[0])})
		require.Equal(t, []int{messages}, committed.DuplicatesAt)
		ids = committed.IDs[:messages]

		for left := messages; left > 0; {
			taken := w.take(messages)
			w.settle(api.Reject, taken...)
			left -= len(taken)
		}
		require.EqualValues(t, messages, call(w, &api.Redrive, &api.RedriveRequest{Queue: "work", IDs: ids}).Messages)
		require.Len(t, w.take(1)[0].Bytes(), 1_000_000)
	})
}
