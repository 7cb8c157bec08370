package workloads_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/testkit/virtual"
)

func TestUndecidedPreparedMessageNeedsAttention(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{Level: api.ExactlyOnce}, api.QueueSpec{})
		attentionAfter := func(d time.Duration) string {
			time.Sleep(d)
			status, notices := w.http("GET", "/v1/system/attention", "")
			require.Equal(t, 200, status, notices)
			return notices
		}

		prepared := call(w, &api.Prepare, &api.PublishRequest{Topic: "orders", Messages: []api.NewMessage{{Key: "a"}}})
		require.NotContains(t, attentionAfter(time.Minute), "prepared_undecided", "its producer is still being asked")
		require.Contains(t, attentionAfter(time.Minute), "prepared_undecided")

		call(w, &api.Finish, &api.FinishRequest{Topic: "orders", Outcome: "commit", IDs: prepared.IDs})
		require.NotContains(t, attentionAfter(time.Minute), "prepared_undecided")
	})
}
