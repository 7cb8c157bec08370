package workloads_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

func (w *queueSite) enqueue(queue, id string, delay time.Duration) client.Published {
	w.t.Helper()
	p := client.Publication{Queue: queue, Delay: operation.Duration(delay), Messages: []api.NewMessage{{ID: id}}}
	published, err := w.root.MQ().Send(w.t.Context(), p)
	require.NoError(w.t, err)
	return published
}

func (w *queueSite) setDedupeWindow(window time.Duration) *api.Queue {
	w.t.Helper()
	queue := call(w, &api.GetQueue, &api.GetQueueRequest{Queue: "work"})
	queue.DedupeWindow = operation.Duration(window)
	return call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "work", QueueSpec: queue.QueueSpec, IfRevision: &queue.Revision})
}

func TestQueueIgnoresDuplicatesWithinItsWindow(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		first := w.enqueue("work", "a", 0)
		time.Sleep(110 * time.Second)
		again := w.enqueue("work", "a", 0)
		require.Equal(t, first.IDs, again.IDs)
		require.Equal(t, []int{0}, again.DuplicatesAt)
		require.EqualValues(t, 1, w.group().Waiting)

		time.Sleep(20 * time.Second)
		require.Zero(t, w.enqueue("work", "a", 0).Duplicates)

		// A longer window covers the IDs that are known.
		w.setDedupeWindow(10 * time.Minute)
		time.Sleep(9 * time.Minute)
		require.Equal(t, 1, w.enqueue("work", "a", 0).Duplicates)

		w.setDedupeWindow(-time.Second)
		require.Zero(t, w.enqueue("work", "a", 0).Duplicates)
	})
}

func TestEachQueueHasItsOwnIDs(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		w.enqueue("work", "a", time.Hour)

		call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "other"})
		require.Zero(t, w.enqueue("other", "a", 0).Duplicates)

		call(w, &api.SetTopic, &api.SetTopicRequest{Topic: "work"})
		call(w, &api.Bind, &api.Binding{Topic: "work", Queue: "work"})
		call(w, &api.Publish, &api.PublishRequest{Topic: "work", Messages: []api.NewMessage{{ID: "a"}}})
		require.EqualValues(t, 1, w.group().Waiting, "a topic of the same name")

		call(w, &api.Forward, &api.ForwardRequest{Queue: "work", Messages: []api.NewMessage{{ID: "a"}, {ID: "a"}}})
		require.EqualValues(t, 3, w.group().Waiting, "a pipeline")

		call(w, &api.DeleteQueue, &api.DeleteQueueRequest{Queue: "work"})
		call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "work"})
		require.Empty(t, call(w, &api.ListDelayed, &api.DelayedRequest{Queue: "work"}).Messages)
		require.Zero(t, w.enqueue("work", "a", 0).Duplicates)
	})
}

func TestCreationWithoutADedupeWindowKeepsIt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		withDefault := &api.SetQueueRequest{Queue: "work", DedupeWindow: operation.Duration(2 * time.Minute)}
		call(w, &api.SetQueue, withDefault)

		w.setDedupeWindow(time.Hour)
		require.EqualValues(t, time.Hour, call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "work"}).DedupeWindow)
		requireRejected(w, &api.SetQueue, withDefault, errs.AlreadyExists)
		require.Zero(t, w.setDedupeWindow(0).DedupeWindow)
	})
}

func TestDelayedMessagesOfAQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "other"})
		soon := w.enqueue("work", "", 10*time.Second).IDs[0]
		never := w.enqueue("work", "a", time.Hour).IDs[0]
		require.Zero(t, w.group().Waiting)

		require.Len(t, call(w, &api.ListDelayed, &api.DelayedRequest{}).Messages, 2)
		require.Len(t, call(w, &api.ListDelayed, &api.DelayedRequest{Queue: "work"}).Messages, 2)
		require.Empty(t, call(w, &api.ListDelayed, &api.DelayedRequest{Queue: "other"}).Messages)
		require.Empty(t, call(w, &api.ListDelayed, &api.DelayedRequest{Topic: "orders"}).Messages)

		requireRejected(w, &api.CancelEnqueued, &api.CancelEnqueuedRequest{Queue: "other", ID: never}, errs.NotFound)
		requireRejected(w, &api.Cancel, &api.CancelRequest{Topic: "orders", ID: never}, errs.NotFound)
		require.NoError(t, w.root.MQ().CancelEnqueued(t.Context(), "work", never))
		require.Equal(t, soon, w.take(5)[0].ID)
		require.Zero(t, w.group().Delayed)
		require.Zero(t, w.enqueue("work", "a", 0).Duplicates, "the cancellation has freed the ID")
	})
}

func TestEnqueueInATransaction(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		message := api.NewMessage{ID: "a"}
		_, err := w.root.Transact(t.Context(), client.EnqueueStep("work", message), client.EnqueueStep("missing", message))
		require.True(t, errs.Has(err, errs.NotFound), "%v", err)

		delayed := client.NewStep(&api.Enqueue, &api.EnqueueRequest{Queue: "work", At: time.Now().Add(time.Hour), Messages: []api.NewMessage{message}})
		repeated := client.EnqueueStep("work", message)
		_, err = w.root.Transact(t.Context(), delayed, repeated)
		require.NoError(t, err)
		require.Zero(t, delayed.Answer.Duplicates, "the failed transaction has left no ID")
		require.Equal(t, delayed.Answer.IDs, repeated.Answer.IDs)
		require.EqualValues(t, 1, w.group().Delayed)
	})
}
