package workloads_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

const lateAckWait = time.Second

// blockedHandler has received the only message of a queue, and has let its deadline pass.
type blockedHandler struct {
	*queueSite
	first api.Message
}

func startBlockedHandler(t *testing.T, topic api.TopicSpec, queue api.QueueSpec) *blockedHandler {
	topic.KeepMessages = 10
	queue.AckWait = operation.Duration(lateAckWait)
	w := startQueue(t, topic, queue)
	w.publish("video")

	h := &blockedHandler{queueSite: w, first: w.take(1)[0]}
	h.letTheDeadlinePass()
	return h
}

func (h *blockedHandler) letTheDeadlinePass() { time.Sleep(4 * lateAckWait) }

func (h *blockedHandler) redeliver() api.Message {
	h.t.Helper()
	messages := h.take(1)
	require.Len(h.t, messages, 1)
	return messages[0]
}

func (h *blockedHandler) lateAck(unstarted ...api.Message) *api.SettleRequest {
	req := &api.SettleRequest{Queue: "work", Action: api.Ack, Receipts: []string{h.first.Receipt}, Late: true}
	for _, m := range unstarted {
		req.Unstarted = append(req.Unstarted, m.Receipt)
	}
	return req
}

func (h *blockedHandler) requireCounts(req *api.SettleRequest) {
	h.t.Helper()
	call(h, &api.Settle, req)
	require.Empty(h.t, call(h, &api.Peek, &api.PeekRequest{Queue: "work", State: api.AllStates}).Messages)
	require.EqualValues(h.t, 1, h.group().Acked)
}

func (h *blockedHandler) requireStale(req *api.SettleRequest) {
	h.t.Helper()
	requireRejected(h, &api.Settle, req, errs.StaleToken)
	require.NotEmpty(h.t, call(h, &api.Peek, &api.PeekRequest{Queue: "work", State: api.AllStates}).Messages)
}

func TestLateAckCounts(t *testing.T) {
	for name, c := range map[string]struct {
		queue     api.QueueSpec
		meanwhile func(*blockedHandler)
	}{
		"ready":   {meanwhile: func(h *blockedHandler) { h.redeliver(); h.letTheDeadlinePass() }},
		"running": {meanwhile: func(h *blockedHandler) { h.redeliver() }},
		"retried": {meanwhile: func(h *blockedHandler) { h.settle(api.Retry, h.redeliver()) }},
		"out of deliveries": {api.QueueSpec{MaxDeliveries: 1}, func(h *blockedHandler) {
			require.EqualValues(h.t, 1, h.group().Dead)
		}},
		"expired": {api.QueueSpec{TTL: operation.Duration(lateAckWait / 2)}, func(h *blockedHandler) {
			require.Empty(h.t, h.take(1))
			require.EqualValues(h.t, 1, h.group().Dead)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				h := startBlockedHandler(t, api.TopicSpec{}, c.queue)
				c.meanwhile(h)

				plain := h.lateAck()
				plain.Late = false
				_, err := h.root.MQ().Settle(t.Context(), *plain)
				require.Error(t, err, "a plain receipt stays strict")

				h.requireCounts(h.lateAck())
				requireRejected(h, &api.Settle, h.lateAck(), errs.NotFound)
			})
		})
	}
}

func TestLateAckUndoesNoDecision(t *testing.T) {
	seek := func(h *blockedHandler) { call(h, &api.Seek, &api.SeekRequest{Queue: "work", Topic: "orders"}) }
	redrive := func(h *blockedHandler) { call(h, &api.Redrive, &api.RedriveRequest{Queue: "work", All: true}) }
	deliver := func(h *blockedHandler) { h.redeliver() }
	acknowledge := func(h *blockedHandler) { h.settle(api.Ack, h.redeliver()) }
	reject := func(h *blockedHandler) { h.settle(api.Reject, h.redeliver()) }
	wait := (*blockedHandler).letTheDeadlinePass

	for name, c := range map[string]struct {
		maxDeliveries int64
		steps         []func(*blockedHandler)
	}{
		"rejected by another consumer":  {5, []func(*blockedHandler){reject}},
		"redriven":                      {1, []func(*blockedHandler){redrive}},
		"redriven and running":          {1, []func(*blockedHandler){redrive, deliver}},
		"redriven and dead again":       {1, []func(*blockedHandler){redrive, deliver, wait}},
		"replayed after an ack":         {5, []func(*blockedHandler){acknowledge, seek, deliver}},
		"replayed beside a dead letter": {1, []func(*blockedHandler){seek}},
		"still queued at a seek":        {5, []func(*blockedHandler){seek, deliver}},
		"running at a seek":             {5, []func(*blockedHandler){deliver, seek}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				h := startBlockedHandler(t, api.TopicSpec{}, api.QueueSpec{MaxDeliveries: c.maxDeliveries})
				for _, step := range c.steps {
					step(h)
				}
				h.requireStale(h.lateAck())
			})
		})
	}
}

func TestLateAckDoesNotCountOnAnExactlyOnceTopic(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := startBlockedHandler(t, api.TopicSpec{Level: api.ExactlyOnce}, api.QueueSpec{MaxDeliveries: 2})
		h.requireStale(h.lateAck(h.redeliver()))

		h.letTheDeadlinePass()
		require.EqualValues(t, 1, h.group().Dead)
		h.requireStale(h.lateAck())
	})
}

func TestLateAckStartsNothingBesideARunningHandler(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *blockedHandler{
		"ordering key": func(t *testing.T) *blockedHandler {
			return startBlockedHandler(t, api.TopicSpec{OrderBy: "key"}, api.QueueSpec{})
		},
		"max_unacked": func(t *testing.T) *blockedHandler {
			return startBlockedHandler(t, api.TopicSpec{}, api.QueueSpec{MaxUnacked: 1})
		},
	} {
		t.Run(name+", held back by the same consumer", func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				h := start(t)
				second := h.redeliver()
				h.requireStale(h.lateAck())
				h.requireCounts(h.lateAck(second))

				h.publish("video")
				h.redeliver()
			})
		})
		t.Run(name+", with another consumer", func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				h := start(t)
				second := h.redeliver()
				h.letTheDeadlinePass()
				h.redeliver()
				h.requireStale(h.lateAck(second))

				h.letTheDeadlinePass()
				h.requireCounts(h.lateAck())
			})
		})
	}
}

func TestMisplacedFieldsOfASettlementAreRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := startBlockedHandler(t, api.TopicSpec{}, api.QueueSpec{})
		for field, req := range map[string]api.SettleRequest{
			"late":      {Action: api.Retry, Late: true},
			"unstarted": {Action: api.Ack, Unstarted: []string{h.first.Receipt}},
			"stack":     {Action: api.Ack, Stack: "f (a.py:1)"},
		} {
			req.Queue = "work"
			req.Receipts = []string{h.first.Receipt}
			failWith(t, errs.InvalidArgument, field+": it applies only", h.root, &api.Settle, &req)
		}

		_, err := h.root.Transact(t.Context(), client.NewStep(&api.Settle, h.lateAck()))
		require.ErrorContains(t, err, "late: a transaction needs the receipt of the latest delivery")

		tooLong := api.SettleRequest{Queue: "work", Action: api.Retry, Receipts: []string{h.first.Receipt}, Stack: strings.Repeat("x", 1025)}
		_, err = h.root.MQ().Settle(t.Context(), tooLong)
		require.ErrorContains(t, err, "stack")
		require.Empty(t, h.peekOne(client.PeekMessages{}).Stack)
	})
}

func TestMessageKeepsItsLatestStack(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := startBlockedHandler(t, api.TopicSpec{}, api.QueueSpec{})
		fail := func(action, stack string) api.Message {
			m := h.redeliver()
			require.Empty(t, m.Stack, "a delivery has no use for it")
			call(h, &api.Settle, &api.SettleRequest{Queue: "work", Action: action, Receipts: []string{m.Receipt}, Stack: stack})
			return h.peekOne(client.PeekMessages{State: api.AllStates})
		}

		require.Equal(t, "read (a.py:1)", fail(api.Retry, "read (a.py:1)").Stack)
		require.Equal(t, "read (a.py:1)", fail(api.Retry, "").Stack)
		require.Equal(t, "write (a.py:2)", fail(api.Retry, "write (a.py:2)").Stack)

		size := h.group().Bytes
		longest := strings.Repeat("x", 1024)
		require.Equal(t, longest, fail(api.Reject, longest).Stack)
		require.Equal(t, size+1024, h.group().DeadBytes)

		call(h, &api.Redrive, &api.RedriveRequest{Queue: "work", All: true})
		require.Empty(t, h.peekOne(client.PeekMessages{}).Stack)
		require.Zero(t, h.group().DeadBytes)
	})
}

func TestPastTimeOrNegativeDelayMeansNow(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		messages := []api.NewMessage{{}}
		past, negative := time.Now().Add(-time.Second), operation.Duration(-time.Second)

		call(w, &api.Enqueue, &api.EnqueueRequest{Queue: "work", Messages: messages, At: past})
		call(w, &api.Enqueue, &api.EnqueueRequest{Queue: "work", Messages: messages, Delay: negative})
		call(w, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: messages, At: past})
		call(w, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: messages, Delay: negative})
		_, err := w.root.Transact(t.Context(), client.NewStep(&api.Enqueue, &api.EnqueueRequest{Queue: "work", Messages: messages, Delay: negative}))
		require.NoError(t, err)
		require.Len(t, w.take(10), 5)

		requireRejected(w, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: messages, At: past, Delay: negative}, errs.InvalidArgument)
	})
}
