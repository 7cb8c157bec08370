package workloads_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// queueSite is a LocalSwitch with the topic "orders" and the queue "work", which receives all its messages.
type queueSite struct{ *site }

func startQueue(t testing.TB, topic api.TopicSpec, queue api.QueueSpec) *queueSite {
	return setUpQueue(startSite(t), topic, queue)
}

func setUpQueue(s *site, topic api.TopicSpec, queue api.QueueSpec) *queueSite {
	w := &queueSite{s}
	call(w, &api.SetTopic, &api.SetTopicRequest{Topic: "orders", TopicSpec: topic})
	call(w, &api.SetQueue, &api.SetQueueRequest{Queue: "work", QueueSpec: queue})
	call(w, &api.Bind, &api.Binding{Topic: "orders", Queue: "work"})
	return w
}

func (w *queueSite) publish(keys ...string) []string {
	w.t.Helper()
	r := &api.PublishRequest{Topic: "orders"}
	for _, key := range keys {
		r.Messages = append(r.Messages, api.NewMessage{Key: key, Content: api.ContentOf([]byte("of " + key))})
	}
	return call(w, &api.Publish, r).IDs
}

func (w *queueSite) take(most int) []api.Message {
	w.t.Helper()
	return call(w, &api.Take, &api.TakeRequest{Queue: "work", Max: most, Wait: operation.Duration(20 * time.Second)}).Messages
}

func (w *queueSite) settle(action string, messages ...api.Message) {
	w.t.Helper()
	r := &api.SettleRequest{Queue: "work", Action: action}
	for _, m := range messages {
		r.Receipts = append(r.Receipts, m.Receipt)
	}
	require.Empty(w.t, call(w, &api.Settle, r).Refused)
}

func keysOf(messages []api.Message) (keys []string) {
	for _, m := range messages {
		keys = append(keys, m.Key)
	}
	return keys
}

func (w *queueSite) group() api.Group {
	w.t.Helper()
	return call(w, &api.GetQueue, &api.GetQueueRequest{Queue: "work"}).Groups[0]
}

// The first messages wake the consumer faster than it can check the queue, and none of them can be delivered to it.
func TestWaitingTakeOutlastsABurstOfBlockedMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{OrderBy: "key"}, api.QueueSpec{AckWait: operation.Duration(time.Hour)})
		w.publish("held")
		require.Len(t, w.take(1), 1)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var taken *api.Taken
		ended := make(chan error, 1)
		go func() {
			var err error
			taken, err = client.Call(ctx, w.root, &api.Take, &api.TakeRequest{Queue: "work", Wait: operation.Duration(5 * time.Minute)})
			ended <- err
		}()

		var burst sync.WaitGroup
		for range 8 {
			burst.Go(func() {
				for range 50 {
					_, err := client.Call(ctx, w.root, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: []api.NewMessage{{Key: "held"}}})
					assert.NoError(t, err)
				}
			})
		}
		burst.Wait()

		w.publish("free")
		require.NoError(t, <-ended)
		require.Equal(t, []string{"free"}, keysOf(taken.Messages))
	})
}

func TestDeletingAQueueEndsAWaitingTake(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		ended := make(chan error, 1)
		go func() {
			_, err := client.Call(ctx, w.root, &api.Take, &api.TakeRequest{Queue: "work", Member: "waiter", Wait: operation.Duration(50 * time.Second)})
			ended <- err
		}()

		w.until("the consumer waits", func(api.Group) bool {
			return len(call(w, &api.ListConsumers, &api.ListConsumersRequest{Queue: "work"}).Consumers) > 0
		})
		call(w, &api.DeleteQueue, &api.DeleteQueueRequest{Queue: "work"})
		err := <-ended
		require.Equal(t, errs.NotFound, errs.CodeOf(err), "%v", err)
	})
}

func TestMessagesAreDeliveredOnceInOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		ids := w.publish("a", "b", "c")
		first := w.take(2)
		require.Equal(t, []string{"a", "b"}, keysOf(first))
		require.Equal(t, ids[0], first[0].ID)
		require.Equal(t, "of a", string(first[0].Bytes()))
		rest := w.take(5)
		require.Equal(t, []string{"c"}, keysOf(rest))
		w.settle(api.Ack, append(first, rest...)...)

		group := w.group()
		require.Zero(t, group.Waiting+group.Held+group.Bytes)
		require.EqualValues(t, 3, group.Acked)
		requireRejected(w, &api.Settle, &api.SettleRequest{Queue: "work", Action: api.Ack, Receipts: []string{first[0].Receipt}}, errs.NotFound)
	})
}

// A consumer that exceeds the ack timeout loses the message, and its late acknowledgement is rejected.
func TestLateAckIsRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{AckWait: operation.Duration(50 * time.Millisecond)})
		w.publish("a")
		late := w.take(1)
		second := w.take(1)
		require.Equal(t, late[0].ID, second[0].ID)
		require.EqualValues(t, 2, second[0].Attempt)
		requireRejected(w, &api.Settle, &api.SettleRequest{Queue: "work", Action: api.Ack, Receipts: []string{late[0].Receipt}}, errs.StaleToken)
		w.settle(api.Ack, second...)
	})
}

func TestDeadLetters(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{MaxDeliveries: 2})
		ids := w.publish("bad", "good")
		for range 2 {
			messages := w.take(1)
			require.Equal(t, []string{"bad"}, keysOf(messages))
			call(w, &api.Settle, &api.SettleRequest{Queue: "work", Action: api.Retry, Receipts: []string{messages[0].Receipt}, Reason: "no address"})
		}
		require.Equal(t, []string{"good"}, keysOf(w.take(5)))

		dead := call(w, &api.ListDead, &api.DeadRequest{Queue: "work", Query: "ADDRESS"}).Messages
		require.Len(t, dead, 1)
		require.Equal(t, "no address", dead[0].Death.Reason)
		require.Len(t, dead[0].Past, 2)

		mended := api.NewMessage{Key: "mended", Content: api.ContentOf([]byte("x"))}
		moved := call(w, &api.Redrive, &api.RedriveRequest{Queue: "work", IDs: ids[:1], Message: &mended})
		require.EqualValues(t, 1, moved.Messages)
		require.Equal(t, []string{"mended"}, keysOf(w.take(5)))
	})
}

// Messages with the same ordering key are delivered to one consumer at a time.
func TestOrderByKey(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{OrderBy: "key"}, api.QueueSpec{})
		w.publish("a", "a", "b", "a")
		one := w.take(1)
		require.Equal(t, []string{"a"}, keysOf(one))
		other := w.take(5)
		require.Equal(t, []string{"b"}, keysOf(other))
		w.settle(api.Ack, one...)
		require.Equal(t, []string{"a", "a"}, keysOf(w.take(5)))
	})
}

func TestDelayAndCancel(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		later := func(delay time.Duration, key string) string {
			return call(w, &api.Publish, &api.PublishRequest{Topic: "orders", Delay: operation.Duration(delay), Messages: []api.NewMessage{{Key: key}}}).IDs[0]
		}
		never, other := later(time.Hour, "never"), later(time.Hour, "other")
		require.Len(t, call(w, &api.ListDelayed, &api.DelayedRequest{Topic: "orders"}).Messages, 2)
		call(w, &api.Cancel, &api.CancelRequest{Topic: "orders", ID: other})
		soon := later(100*time.Millisecond, "soon")
		require.Equal(t, soon, w.take(5)[0].ID)
		call(w, &api.Cancel, &api.CancelRequest{Topic: "orders", ID: never})
		requireRejected(w, &api.Cancel, &api.CancelRequest{Topic: "orders", ID: never}, errs.NotFound)
		require.Zero(t, w.group().Delayed)
	})
}

func TestPrepareAndCommit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{Level: api.ExactlyOnce}, api.QueueSpec{})
		prepare := func(key string) []string {
			return call(w, &api.Prepare, &api.PublishRequest{Topic: "orders", Producer: "shop", Messages: []api.NewMessage{{Key: key}}}).IDs
		}
		dropped, kept := prepare("dropped"), prepare("kept")
		require.Zero(t, w.group().Waiting)
		call(w, &api.Finish, &api.FinishRequest{Topic: "orders", Outcome: "rollback", IDs: dropped})
		call(w, &api.Finish, &api.FinishRequest{Topic: "orders", Outcome: "commit", IDs: kept})
		requireRejected(w, &api.Finish, &api.FinishRequest{Topic: "orders", Outcome: "commit", IDs: kept}, errs.NotFound)

		// An acknowledgement whose response was lost can be retried until the message is released.
		messages := w.take(5)
		require.Equal(t, []string{"kept"}, keysOf(messages))
		w.settle(api.Ack, messages...)
		w.settle(api.Ack, messages...)
		w.settle(api.Release, messages...)
		requireRejected(w, &api.Settle, &api.SettleRequest{Queue: "work", Action: api.Ack, Receipts: []string{messages[0].Receipt}}, errs.NotFound)
	})
}

func TestPublishesAreDeduplicated(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		send := func() *api.Published {
			return call(w, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: []api.NewMessage{{ID: "order-1"}, {ID: "order-1"}}})
		}
		first, again := send(), send()
		require.Equal(t, 1, first.Duplicates)
		require.Equal(t, 2, again.Duplicates)
		require.Equal(t, first.IDs, again.IDs)
		require.EqualValues(t, 1, w.group().Waiting)
	})
}

func TestFullQueueRejectsPublishes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{MaxMessages: 2})
		w.publish("a")
		requireRejected(w, &api.Publish, &api.PublishRequest{Topic: "orders", Messages: make([]api.NewMessage, 2)}, errs.QuotaExceeded)
		require.EqualValues(t, 1, w.group().Waiting, "all or none")
	})
}

// A full queue drops its oldest message, not the one with the highest priority. Delayed messages count
// once they are due.
func TestFullQueueDropsTheOldest(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{MaxMessages: 3, WhenFull: "drop_oldest"})
		for i, key := range []string{"first", "urgent", "held", "soon", "last"} {
			r := &api.PublishRequest{Topic: "orders", Messages: []api.NewMessage{{Key: key, Priority: i % 3 * 2}}}
			if key == "soon" {
				r.Delay = operation.Duration(time.Millisecond)
			}
			call(w, &api.Publish, r)
			if key == "held" {
				require.Equal(t, []string{"held"}, keysOf(w.take(1)))
			}
		}
		wait.For(t, "the delayed message is due", func() bool { return w.group().Delayed == 0 })
		waiting := call(w, &api.Peek, &api.PeekRequest{Queue: "work"}).Messages
		require.ElementsMatch(t, []string{"held", "soon", "last"}, keysOf(waiting))
	})
}

// A message whose consumer has disappeared counts as waiting again, even before it is redelivered.
func TestAbandonedMessageCountsAsWaiting(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{AckWait: operation.Duration(50 * time.Millisecond)})
		w.publish("a", "b")
		require.Len(t, w.take(1), 1)
		wait.For(t, "the hold expires", func() bool { g := w.group(); return g.Waiting == 2 && g.Held == 0 })
		first := call(w, &api.Peek, &api.PeekRequest{Queue: "work"}).Messages[0]
		require.Nil(t, first.Holder)
		require.EqualValues(t, 1, first.Attempt)
		require.Equal(t, []string{"a", "b"}, keysOf(w.take(2)))
	})
}

func TestRabbitMQWildcardIsRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		requireRejected(w, &api.Bind, &api.Binding{Topic: "orders", Queue: "work", Key: "eu.#"}, errs.InvalidArgument)
		call(w, &api.Bind, &api.Binding{Topic: "orders", Queue: "work", Key: "room.#7"})
	})
}

// Waiting consumers get their messages although one command delivers at most 1,000, and although more
// expired messages than that precede them.
func TestTakesContinuePastThePerCommandLimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		batch := &api.PublishRequest{Topic: "orders", Messages: make([]api.NewMessage, 1000)}
		for i := range batch.Messages {
			batch.Messages[i].TTL = operation.Duration(time.Millisecond)
		}
		call(w, &api.Publish, batch)
		call(w, &api.Publish, batch)
		for i := range batch.Messages {
			batch.Messages[i].TTL = 0
		}
		call(w, &api.Publish, batch)
		call(w, &api.Publish, batch)

		got := make(chan int)
		for range 4 {
			go func() {
				taken, err := client.Call(t.Context(), w.root, &api.Take, &api.TakeRequest{Queue: "work", Max: 500, Wait: operation.Duration(50 * time.Second)})
				if err != nil {
					got <- -1
					return
				}
				got <- len(taken.Messages)
			}()
		}
		for range 4 {
			select {
			case n := <-got:
				require.Equal(t, 500, n)
			case <-time.After(20 * time.Second):
				t.Fatal("a worker waits though there are messages")
			}
		}
	})
}

func TestSeekReplays(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{KeepMessages: 100}, api.QueueSpec{})
		var ids []string
		for i := range 5 {
			ids = append(ids, w.publish(fmt.Sprint(i))...)
		}
		w.settle(api.Ack, w.take(5)...)
		call(w, &api.Seek, &api.SeekRequest{Queue: "work", Topic: "orders", ID: ids[3]})
		require.Equal(t, []string{"3", "4"}, keysOf(w.take(5)))
	})
}

// cancelledUnnoticed has ended, but a select does not see that: as if it ended just after the select.
type cancelledUnnoticed struct{ context.Context }

func (cancelledUnnoticed) Err() error { return context.Canceled }

func TestTakeThatEndsAtDeliveryReturnsItsMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{AckWait: operation.Duration(time.Hour), MaxDeliveries: 1})
		w.publish("a")

		_, err := server.Find[*mq.Service](w.node.App).Take(cancelledUnnoticed{t.Context()}, &api.TakeRequest{Queue: "work"})
		require.Equal(t, errs.Canceled, errs.CodeOf(err), "%v", err)
		require.Equal(t, []string{"a"}, keysOf(w.take(1)))
	})
}

// Each group gets all messages, and a consumer that disconnects while waiting loses none.
func TestConsumerGroupsAndDisconnects(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		for _, name := range []string{"one", "two"} {
			call(w, &api.SetGroup, &api.SetGroupRequest{Queue: "work", Group: name})
		}
		requireRejected(w, &api.Take, &api.TakeRequest{Queue: "work"}, errs.InvalidArgument)

		ctx, leave := context.WithCancel(t.Context())
		left := make(chan error, 1)
		go func() {
			_, err := client.Call(ctx, w.root, &api.Take, &api.TakeRequest{Queue: "work", Group: "one", Wait: operation.Duration(time.Minute)})
			left <- err
		}()
		leave()
		require.Error(t, <-left)
		w.publish("a")
		for _, name := range []string{"one", "two"} {
			taken := call(w, &api.Take, &api.TakeRequest{Queue: "work", Group: name, Wait: operation.Duration(20 * time.Second)})
			require.Equal(t, []string{"a"}, keysOf(taken.Messages))
		}
	})
}

// Messages that reach no queue are counted on the topic, and in /metrics with the queue metrics.
func TestUnroutedMessagesAreCounted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		w.publish("one", "two")
		call(w, &api.SetTopic, &api.SetTopicRequest{Topic: "lost"})
		call(w, &api.Bind, &api.Binding{Topic: "lost", Queue: "work", Key: "other"})
		call(w, &api.Publish, &api.PublishRequest{Topic: "lost", Messages: []api.NewMessage{{Key: "a"}, {Key: "b"}}})

		topic := call(w, &api.GetTopic, &api.GetTopicRequest{Topic: "lost"})
		require.EqualValues(t, 2, topic.Unrouted.Messages)
		require.Equal(t, "b", topic.Unrouted.Key)
		require.Nil(t, call(w, &api.GetTopic, &api.GetTopicRequest{Topic: "orders"}).Unrouted)

		_, metrics := w.http("GET", "/metrics", "")
		for _, line := range []string{
			`nekoq_mq_unrouted_total{topic="lost"} 2`, `nekoq_mq_waiting{group="",queue="work"} 2`, `nekoq_mq_published_total{group="",queue="work"} 2`, `nekoq_mq_dead{group="",queue="work"} 0`,
		} {
			require.Contains(t, metrics, line+"\n")
		}
		require.Contains(t, metrics, `nekoq_mq_oldest_seconds{group="",queue="work"}`)
	})
}

func TestGroupShowsWhyItDroppedMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{MaxMessages: 1, WhenFull: "drop_oldest"})
		w.publish("one")
		require.Nil(t, w.group().Drops)

		w.publish("two", "three")
		call(w, &api.Purge, &api.PurgeRequest{Queue: "work"})
		drops := w.group().Drops
		require.Equal(t, map[string]uint64{"queue_full": 2, "purged": 1}, drops.ByReason)
		require.Equal(t, "purged", drops.LastReason)
		require.WithinDuration(t, time.Now(), drops.Last, time.Second)

		_, metrics := w.http("GET", "/metrics", "")
		require.Contains(t, metrics, `nekoq_mq_dropped_total{group="",queue="work"} 3`+"\n")
		require.Contains(t, metrics, `nekoq_mq_dropped_by_reason_total{group="",queue="work",reason="queue_full"} 2`+"\n")
		require.NotContains(t, metrics, `queue="work",reason="seek"`)
	})
}

func TestSeekKeepsEarlierMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{KeepMessages: 100}, api.QueueSpec{})
		ids := w.publish("a", "b", "c")

		call(w, &api.Seek, &api.SeekRequest{Queue: "work", Topic: "orders", ID: ids[2]})
		call(w, &api.Seek, &api.SeekRequest{Queue: "work", Topic: "orders", Time: time.Now().Add(time.Hour)})
		require.Equal(t, []string{"a", "b", "c"}, keysOf(w.take(5)))
	})
}

func TestPausingAMissingGroupCreatesNone(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{}, api.QueueSpec{})
		for _, paused := range []bool{true, false} {
			requireRejected(w, &api.SetGroup, &api.SetGroupRequest{Queue: "work", Group: "typo", Paused: &paused}, errs.NotFound)
		}
		require.Empty(t, w.group().Name, "the default group stays")
	})
}

func TestSeekCountsTheMessagesThatItDrops(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		w := startQueue(t, api.TopicSpec{KeepMessages: 100}, api.QueueSpec{})
		var ids []string
		for i := range 5 {
			ids = append(ids, w.publish(fmt.Sprint(i))...)
		}

		requireRejected(w, &api.Seek, &api.SeekRequest{Queue: "work", Topic: "orders", Skip: true}, errs.InvalidArgument)

		moved := call(w, &api.Seek, &api.SeekRequest{Queue: "work", Topic: "orders", ID: ids[3], Skip: true})
		require.EqualValues(t, 3, moved.Messages)
		require.Equal(t, []string{"3", "4"}, keysOf(w.take(5)))
	})
}
