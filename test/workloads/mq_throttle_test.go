package workloads_test

import (
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

var workQueue = &api.PauseQueueRequest{Queue: "work"}

func TestPausedQueueDeliversNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{AckWait: operation.Duration(time.Minute)})
		w.publish("a")
		held := w.take(1)

		require.True(t, call(w, &api.PauseQueue, workQueue).Paused)
		w.publish("b")
		w.settle(api.Ack, held...)
		require.True(t, call(w, &api.Take, &api.TakeRequest{Queue: "work"}).Paused)
		require.Empty(t, call(w, &api.Take, &api.TakeRequest{Queue: "work", Wait: operation.Duration(time.Second)}).Messages)
		require.Equal(t, api.WaitQueuePaused, w.group().WaitReason)

		_, metrics := w.http("GET", "/metrics", "")
		require.Contains(t, metrics, `nekoq_mq_paused{group="",queue="work"} 1`)

		// The pause outlasts an update, and covers a new group.
		queue := call(w, &api.GetQueue, &api.GetQueueRequest{Queue: "work"})
		require.True(t, call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "work", IfRevision: &queue.Revision}).Paused)
		late := call(w, &api.SetGroup, &api.SetGroupRequest{Queue: "work", Group: "late", Paused: new(true), New: true})
		require.Equal(t, api.WaitQueuePaused, late.WaitReason)

		resumed := call(w, &api.ResumeQueue, workQueue)
		require.False(t, resumed.Paused)
		require.Empty(t, resumed.Groups[0].WaitReason)
		require.Equal(t, api.WaitGroupPaused, resumed.Groups[1].WaitReason)
		require.Equal(t, []string{"b"}, keysOf(w.take(1)))
		requireRejected(w, &api.PauseQueue, &api.PauseQueueRequest{Queue: "none"}, errs.NotFound)
	})
}

// Messages with one ordering key are taken together, and the pause stops them between two requests.
func TestPauseStopsAWebhook(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{OrderBy: "key"}, api.QueueSpec{})
		var requests atomic.Int64
		url := serveWebhook(t, func(http.ResponseWriter, *http.Request) {
			requests.Add(1)
			time.Sleep(time.Second)
		})
		w.publish("a", "a", "a")
		call(w, &api.SetWebhook, &api.Webhook{Queue: "work", URL: url})

		time.Sleep(time.Second / 2)
		call(w, &api.PauseQueue, workQueue)
		time.Sleep(10 * time.Second)
		require.EqualValues(t, 1, requests.Load())
		require.True(t, call(w, &api.ListWebhooks, &api.ListWebhooksRequest{}).Webhooks[0].QueuePaused)

		call(w, &api.ResumeQueue, workQueue)
		w.until("all are through", func(g api.Group) bool { return g.Acked == 3 })
		require.EqualValues(t, 3, requests.Load())
	})
}

func TestQueueRateAppliesToAWebhook(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{Rate: 60})
		w.publish(slices.Repeat([]string{"a"}, 20)...)
		call(w, &api.SetWebhook, &api.Webhook{Queue: "work", URL: serveWebhook(t, func(http.ResponseWriter, *http.Request) {})})

		time.Sleep(4500 * time.Millisecond)
		require.EqualValues(t, 5, w.group().Acked)
		require.Equal(t, api.WaitRate, w.group().WaitReason)
		_, metrics := w.http("GET", "/metrics", "")
		require.Contains(t, metrics, `nekoq_mq_limited{group="",queue="work"} 1`)
	})
}

func TestPollerThatSleepsReachesTheRate(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{Rate: 600, AckWait: operation.Duration(time.Minute)})
		w.publish(slices.Repeat([]string{"a"}, 100)...)

		for range 3 {
			require.Len(t, call(w, &api.Take, &api.TakeRequest{Queue: "work", Max: 100}).Messages, 10)
			time.Sleep(time.Second)
			require.Equal(t, api.WaitRate, w.group().WaitReason)
		}
		time.Sleep(time.Second)
		require.Empty(t, w.group().WaitReason, "nobody asks for the messages")

		first := call(w, &api.Take, &api.TakeRequest{Queue: "work", Max: 100, ConsumerID: "worker"})
		require.Len(t, first.Messages, 3, "a consumer that starts gets no larger burst than one that waits")
	})
}

func TestDeliveryLimitsInADefinition(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{Rate: 600, MaxUnacked: 5})
		set := func(spec api.QueueSpec) *api.SetQueueRequest {
			return &api.SetQueueRequest{Queue: "work", QueueSpec: spec}
		}

		for _, spec := range []api.QueueSpec{{Rate: -1}, {Rate: 6_000_001}, {MaxUnacked: -1}, {MaxUnacked: 100_001}} {
			requireRejected(w, &api.SetQueue, set(spec), errs.InvalidArgument)
		}
		requireRejected(w, &api.SetQueue, set(api.QueueSpec{Rate: 60, MaxUnacked: 5}), errs.AlreadyExists)

		created := call(w, &api.SetQueue, set(api.QueueSpec{}))
		require.EqualValues(t, 600, created.Rate, "a program that creates its queue at every start keeps the limits")
		require.EqualValues(t, 5, created.MaxUnacked)

		updated := call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "work", IfRevision: &created.Revision})
		require.Zero(t, updated.Rate)
		require.Zero(t, updated.MaxUnacked)
	})
}

func TestDeliveryLimitsRejectAtMostOnceTopics(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{Rate: 600})
		direct := api.TopicSpec{Level: api.AtMostOnce}

		orders := call(w, &api.GetTopic, &api.GetTopicRequest{Topic: "orders"})
		requireRejected(w, &api.SetTopic, &api.SetTopicRequest{Topic: "orders", TopicSpec: direct, IfRevision: &orders.Revision}, errs.FailedPrecond)

		call(w, &api.SetTopic, &api.SetTopicRequest{Topic: "ticks", TopicSpec: direct})
		requireRejected(w, &api.Bind, &api.Binding{Topic: "ticks", Queue: "work"}, errs.FailedPrecond)

		prices := call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "prices"})
		call(w, &api.Bind, &api.Binding{Topic: "ticks", Queue: "prices"})
		limited := &api.SetQueueRequest{Queue: "prices", QueueSpec: api.QueueSpec{MaxUnacked: 1}, IfRevision: &prices.Revision}
		requireRejected(w, &api.SetQueue, limited, errs.FailedPrecond)
	})
}
