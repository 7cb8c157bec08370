package workloads_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

func TestAtLeastOnceRedeliversEveryFiveSecondsUntilAcknowledged(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{Level: api.AtLeastOnce}, api.QueueSpec{})
		w.publish("order")
		messages := w.take(5)

		for attempt := 2; attempt <= 4; attempt++ {
			delivered := time.Now()
			messages = w.take(5)
			require.Equal(t, []string{"order"}, keysOf(messages))
			require.EqualValues(t, attempt, messages[0].Attempt)
			require.WithinDuration(t, delivered.Add(5*time.Second), time.Now(), 200*time.Millisecond)
		}

		w.settle(api.Ack, messages...)
		require.Empty(t, w.take(5))
	})
}

// Each step of the exchange is followed by an interruption, after which the client repeats it, as if the response had
// been lost. An empty take waits for longer than ack_wait.
func TestExactlyOnceDeliversNoDuplicates(t *testing.T) {
	for name, interrupt := range map[string]func(*queueSite){
		"reconnect": func(w *queueSite) {
			require.NoError(w.t, w.root.Close())
			w.root = w.connect("")
		},
		"crash": func(w *queueSite) {
			w.node.Kill()
			w.node.Start()
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			w := setUpQueue(siteOf(t, nodes.Local(t)), api.TopicSpec{Level: api.ExactlyOnce}, api.QueueSpec{})

			prepare := &api.PublishRequest{Topic: "orders", Producer: "shop", Messages: []api.NewMessage{{ID: "1", Key: "order"}}}
			ids := call(w, &api.Prepare, prepare).IDs
			interrupt(w)
			require.Equal(t, ids, call(w, &api.Prepare, prepare).IDs)
			require.Empty(t, w.take(5), "before the commit")

			commit := &api.FinishRequest{Topic: "orders", Outcome: "commit", IDs: ids}
			call(w, &api.Finish, commit)
			interrupt(w)
			call(w, &api.Finish, commit)

			messages := w.take(5)
			require.Equal(t, []string{"order"}, keysOf(messages))
			interrupt(w)
			require.Empty(t, call(w, &api.Take, &api.TakeRequest{Queue: "work"}).Messages, "after the delivery")
			release := &api.SettleRequest{Queue: "work", Action: api.Release, Receipts: []string{messages[0].Receipt}}
			requireRejected(w, &api.Settle, release, errs.NotFound) // The acknowledgement must come first.

			w.settle(api.Ack, messages...)
			interrupt(w)
			w.settle(api.Ack, messages...)
			require.Empty(t, w.take(5), "after the acknowledgement")

			call(w, &api.Settle, release)
			interrupt(w)
			requireRejected(w, &api.Settle, release, errs.NotFound)
			require.Empty(t, w.take(5), "after the release")
			require.Equal(t, api.Counts{Published: 1, Delivered: 1, Acked: 1}, w.group().Counts)
		})
	}
}
