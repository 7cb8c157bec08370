package workloads_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

func TestLimitsOfDeadLettersCanBeSet(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		spec := api.QueueSpec{AckWait: operation.Duration(time.Hour), DeadMaxMessages: 2, DeadMaxBytes: 1000, DeadRetention: operation.Duration(-time.Second)}
		w := startQueue(t, api.TopicSpec{}, spec)
		w.publish("a", "b", "c")
		w.settle(api.Reject, w.take(3)...)
		require.Equal(t, []string{"b", "c"}, keysOf(call(w, &api.ListDead, &api.DeadRequest{Queue: "work"}).Messages))
		require.EqualValues(t, 1, w.group().DeadDropped)

		queue := call(w, &api.GetQueue, &api.GetQueueRequest{Queue: "work"})
		require.Equal(t, api.DeadLimits{MaxMessages: 2, MaxBytes: 1000, Retention: -time.Second}, queue.DeadLimits())
		queue.DeadRetention = operation.Duration(time.Millisecond)
		call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "work", QueueSpec: queue.QueueSpec, IfRevision: &queue.Revision})
		w.until("the retention is over", func(g api.Group) bool { return g.Dead == 0 && g.DeadBytes == 0 && g.Dropped == 3 })

		requireRejected(w, &api.SetQueue, &api.SetQueueRequest{Queue: "other", QueueSpec: api.QueueSpec{DeadMaxBytes: -1}}, errs.InvalidArgument)
		defaults := api.DeadLimits{MaxMessages: api.DefaultDeadMessages, MaxBytes: 1 << 30, Retention: api.DefaultDeadRetention}
		other := call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "other"})
		require.Equal(t, defaults, other.TrimLimits())
		defaults.Retention = -time.Second
		require.Equal(t, defaults, other.DeadLimits())
	})
}

func TestEmptySelectionOfDeadLettersIsRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{AckWait: operation.Duration(time.Hour)})
		w.publish("a", "b")
		w.settle(api.Reject, w.take(2)...)

		requireRejected(w, &api.Redrive, &api.RedriveRequest{Queue: "work", IDs: []string{}}, errs.InvalidArgument)
		requireRejected(w, &api.Redrive, &api.RedriveRequest{Queue: "work", IDs: []string{"1-0"}, All: true}, errs.InvalidArgument)
		requireRejected(w, &api.DropDead, &api.DropDeadRequest{Queue: "work"}, errs.InvalidArgument)
		_, err := w.root.MQ().Redrive(t.Context(), client.RedriveMessages{Queue: "work"})
		require.ErrorContains(t, err, "set all")

		redriven, err := w.root.MQ().Redrive(t.Context(), client.RedriveMessages{Queue: "work", All: true})
		require.NoError(t, err)
		require.EqualValues(t, 2, redriven)
	})
}

func TestRedriveStopsAtAFullQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{AckWait: operation.Duration(time.Hour), MaxMessages: 3})
		w.publish("a", "b", "c")
		w.settle(api.Reject, w.take(3)...)
		call(w, &api.Prepare, &api.PublishRequest{Topic: "orders", Messages: make([]api.NewMessage, 1)})

		_, err := client.Call(t.Context(), w.root, &api.Redrive, &api.RedriveRequest{Queue: "work"})
		require.Equal(t, errs.QuotaExceeded, errs.CodeOf(err))
		require.ErrorContains(t, err, "2 messages were requeued")
		g := w.group()
		require.Equal(t, []uint64{2, 1, 1}, []uint64{g.Waiting, g.Prepared, g.Dead})
	})
}

// A producer repeats a prepare whose response it has lost, and commits all the ids that it knows.
func TestRepeatedPrepareIsDeliveredOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{Level: api.ExactlyOnce}, api.QueueSpec{})
		prepare := func() *api.Published {
			return call(w, &api.Prepare, &api.PublishRequest{Topic: "orders", Messages: []api.NewMessage{{ID: "order-1"}}})
		}
		commit := func(ids ...string) *api.Published {
			return call(w, &api.Finish, &api.FinishRequest{Topic: "orders", Outcome: "commit", IDs: ids})
		}

		first, again := prepare(), prepare()
		require.Equal(t, []int{0}, again.DuplicatesAt)
		committed := commit(first.IDs[0], again.IDs[0])
		require.Equal(t, []int{1}, committed.DuplicatesAt)
		require.Equal(t, committed.IDs[0], committed.IDs[1])

		late := commit(prepare().IDs[0], again.IDs[0])
		require.Equal(t, 2, late.Duplicates)
		require.Equal(t, committed.IDs, late.IDs)
		require.EqualValues(t, 1, w.group().Published)
	})
}

// Two consumers wait, and the one that gets the message dies. The other one gets it without a new request.
func TestWaitingConsumerGetsAnAbandonedMessage(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{AckWait: operation.Duration(50 * time.Millisecond)})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		attempts := make(chan uint64, 2)
		for range 2 {
			go func() {
				var attempt uint64
				taken, err := client.Call(ctx, w.root, &api.Take, &api.TakeRequest{Queue: "work", Wait: operation.Duration(50 * time.Second)})
				if err == nil && len(taken.Messages) == 1 {
					attempt = taken.Messages[0].Attempt
				}
				attempts <- attempt
			}()
		}

		w.publish("a")
		require.ElementsMatch(t, []uint64{1, 2}, []uint64{<-attempts, <-attempts})
	})
}
