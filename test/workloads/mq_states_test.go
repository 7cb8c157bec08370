package workloads_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/zeebo/xxh3"

	"nekoq/client"
	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

// stageStates leaves one message in each state, and returns their IDs by state.
func stageStates(t *testing.T) (*queueSite, map[string]string) {
	w := startQueue(t, api.TopicSpec{OrderBy: "key"}, api.QueueSpec{AckWait: operation.Duration(time.Hour)})
	ids := w.publish("hangs", "fails", "rejected", "fails", "waits")
	delayed := call(w, &api.Publish, &api.PublishRequest{Topic: "orders", Delay: operation.Duration(time.Hour), Messages: []api.NewMessage{{Key: "later"}}})

	taken := w.take(3)
	time.Sleep(time.Minute)
	call(w, &api.Settle, &api.SettleRequest{Queue: "work", Action: api.Retry, Receipts: []string{taken[1].Receipt}, Delay: -1, Reason: "no route"})
	w.settle(api.Reject, taken[2])
	return w, map[string]string{
		api.StateRunning: ids[0], api.StateRetrying: ids[1], api.StateDead: ids[2], api.StateBlocked: ids[3], api.StateReady: ids[4],
		api.StateDelayed: delayed.IDs[0],
	}
}

func (w *queueSite) peekOne(r client.PeekMessages) api.Message {
	w.t.Helper()
	r.Queue = "work"
	messages, err := w.root.MQ().Peek(w.t.Context(), r)
	require.NoError(w.t, err)
	require.Len(w.t, messages, 1)
	return messages[0]
}

func TestEachMessageHasOneState(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w, ids := stageStates(t)
		for state, id := range ids {
			require.Equal(t, id, w.peekOne(client.PeekMessages{State: state}).ID, state)
			require.Equal(t, state, w.peekOne(client.PeekMessages{ID: id}).State)
		}

		retrying := w.peekOne(client.PeekMessages{Query: "no route"})
		require.Equal(t, "no route", retrying.LastError)
		require.WithinDuration(t, time.Now(), retrying.Since, time.Second, "it is retrying since its failure, not since its delivery")
		require.WithinDuration(t, time.Now().Add(-time.Minute), w.peekOne(client.PeekMessages{State: api.StateRunning}).Since, time.Second)
		require.Equal(t, retrying.ID, w.peekOne(client.PeekMessages{State: api.StateBlocked}).BlockedBy)

		g := w.group()
		require.Equal(t, []uint64{1, 1, 1, 1, 1, 1}, []uint64{g.Ready, g.Running, g.Retrying, g.Blocked, g.Delayed, g.Dead})
		require.Equal(t, []uint64{2, 2}, []uint64{g.Waiting, g.Held}, "the released fields keep their meanings")
		require.Len(t, call(w, &api.Peek, &api.PeekRequest{Queue: "work"}).Messages, 4, "so does the list without a state")

		var paged []string
		for req := (api.PeekRequest{Queue: "work", State: api.AllStates, Page: operation.Page{Limit: 1}}); ; {
			page := call(w, &api.Peek, &req)
			paged = append(paged, page.Messages[0].State)
			if req.PageToken = page.NextPageToken; req.PageToken == "" {
				break
			}
		}
		require.Equal(t, []string{"running", "retrying", "blocked", "ready", "delayed", "dead"}, paged)

		require.EqualValues(t, 3, call(w, &api.Purge, &api.PurgeRequest{Queue: "work"}).Messages)
		g = w.group()
		require.Equal(t, []uint64{0, 1, 0, 0, 1, 1}, []uint64{g.Ready, g.Running, g.Retrying, g.Blocked, g.Delayed, g.Dead})
	})
}

func TestTimeoutIsTheLastErrorBeforeTheNextDelivery(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		w.publish("a")
		w.take(1)
		time.Sleep(time.Minute)
		require.Equal(t, "not acknowledged in time", w.peekOne(client.PeekMessages{State: api.StateReady}).LastError)
	})
}

func TestRetryByID(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w, ids := stageStates(t)
		mq := w.root.MQ()
		_, err := mq.Retry(t.Context(), "work", ids[api.StateBlocked])
		require.ErrorContains(t, err, "is blocked by "+ids[api.StateRetrying])
		requireRejected(w, &api.RetryByID, &api.RetryRequest{Queue: "work", IDs: []string{ids[api.StateRunning]}}, errs.FailedPrecond)

		all := []string{ids[api.StateRunning], ids[api.StateRetrying], ids[api.StateDead], ids[api.StateDead], ids[api.StateDelayed], "1-0"}
		resp := call(w, &api.RetryByID, &api.RetryRequest{Queue: "work", IDs: all})
		require.EqualValues(t, 3, resp.Messages)
		require.Len(t, resp.Skipped, 2)
		require.Equal(t, []string{"failed_precondition", "not_found"}, []string{resp.Skipped[0].Code, resp.Skipped[1].Code})

		taken := w.take(10)
		require.Equal(t, []string{"fails", "rejected", "fails", "waits", "later"}, keysOf(taken))
		w.settle(api.Ack, taken...)
		time.Sleep(2 * time.Hour)
		require.Equal(t, []string{"hangs"}, keysOf(w.take(10)), "the delayed message does not come again when it is due")
	})
}

func TestRetryAndRejectMoreThanOneCommandHolds(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		mq := w.root.MQ()
		var ids []string
		for range 40 {
			large := client.NewMessageOf("", make([]byte, 512<<10))
			sent, err := mq.Send(t.Context(), client.Publication{Queue: "work", Delay: operation.Duration(time.Hour), Messages: []client.NewMessage{large}})
			require.NoError(t, err)
			ids = append(ids, sent.IDs...)
		}

		rejected, err := mq.Reject(t.Context(), "work", ids...)
		require.NoError(t, err)
		require.EqualValues(t, len(ids), rejected)

		retried, err := mq.Retry(t.Context(), "work", ids...)
		require.NoError(t, err)
		require.EqualValues(t, len(ids), retried)
	})
}

func TestRejectByIDUnblocksTheOrderingKey(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w, ids := stageStates(t)
		rejected, err := w.root.MQ().Reject(t.Context(), "work", ids[api.StateRetrying], ids[api.StateReady], ids[api.StateDelayed], ids[api.StateRunning])
		require.NoError(t, err)
		require.EqualValues(t, 3, rejected)

		dead := w.peekOne(client.PeekMessages{ID: ids[api.StateRetrying]})
		require.Equal(t, []string{"dead", "rejected", "no route"}, []string{dead.State, dead.Death.Reason, dead.LastError})
		require.Equal(t, []string{"fails"}, keysOf(w.take(10)))
	})
}

func TestRetryOfADelayedMessageLeavesOtherGroupsAlone(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		for _, group := range []string{"billing", "mail"} {
			call(w, &api.SetGroup, &api.SetGroupRequest{Queue: "work", Group: group})
		}
		large := api.NewMessage{Content: api.ContentOf(make([]byte, 100<<10))}
		id := call(w, &api.Publish, &api.PublishRequest{Topic: "orders", Delay: operation.Duration(time.Hour), Messages: []api.NewMessage{large}}).IDs[0]

		_, err := w.root.MQ().InGroup("mail").Retry(t.Context(), "work", id)
		require.NoError(t, err)
		require.Equal(t, api.StateDelayed, w.peekOne(client.PeekMessages{Group: "billing"}).State)

		time.Sleep(2 * time.Hour)
		for _, group := range []string{"billing", "mail"} {
			m := w.peekOne(client.PeekMessages{Group: group, State: api.StateReady})
			require.Len(t, m.Bytes(), 100<<10)
		}
	})
}

// A page token is not signed, so its cursor may name any row.
func TestPageTokenDoesNotReachAnotherQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		w.publish("private")
		call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "younger"})

		req := api.PeekRequest{Queue: "younger"}
		query, err := json.Marshal(&req)
		require.NoError(t, err)
		req.PageToken = operation.SealToken([]byte{0}, xxh3.HashSeed(query, xxh3.HashString(api.Peek.Name)))
		require.Empty(t, call(w, &api.Peek, &req).Messages)
	})
}
