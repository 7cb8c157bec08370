package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/record"
)

func TestUpgradeDeletesNoDeadLetters(t *testing.T) {
	b := newBroker(t, TopicSpec{}, QueueSpec{MaxMessages: 2}, 1)
	bury := func(messages int) {
		for range messages {
			b.send(KindPublish, 1, 10, 0)
			b.do(KindSettle, &Settle{Action: Reject, Receipts: b.take("0")})
		}
	}
	bury(5)
	b.Now += 2 * DefaultDeadRetention
	b.Upgrade()

	bury(3)
	b.do(KindSetQueue, &SetQueue{Name: "q", Change: true, Spec: QueueSpec{MaxMessages: 2, Description: "changed"}})
	b.drain()
	require.Len(t, b.deadLetters("0"), 5+2)

	b.Now += DefaultDeadRetention
	b.drain()
	require.Len(t, b.deadLetters("0"), 5)
	require.EqualValues(t, 3, b.count("0").DeadDropped)
	b.deleteAll()
}

func TestLowerLimitTrimsDeadLettersInSteps(t *testing.T) {
	b := newBroker(t, TopicSpec{}, QueueSpec{TTL: 1}, 1)
	b.Upgrade()
	for range 3 {
		b.send(KindPublish, maxRowsPerCommand, 1, 0)
	}
	b.Now += expiryStep
	b.drain()
	require.Equal(t, 3*maxRowsPerCommand, b.Rows(Dead))

	b.do(KindSetQueueV2, &SetQueueV2{SetQueue{Name: "q", Change: true, Spec: QueueSpec{QueueOptions: QueueOptions{DeadMaxMessages: 1}}}})
	b.do(b.duty())
	require.Greater(t, b.Rows(Dead), 1)
	b.drain()
	require.Equal(t, 1, b.Rows(Dead))
	b.deleteAll()
}

// Delayed messages of cluster version 1 cannot be evicted, so they must not cause the eviction of other messages.
func TestUpgradeKeepsQueueWithManyDelayedMessagesUsable(t *testing.T) {
	b := newBroker(t, TopicSpec{}, QueueSpec{MaxMessages: 2, DropOldest: true}, 1)
	b.send(KindPublish, 5, 1, 60_000)
	b.Upgrade()
	b.send(KindPublish, 2, 1, 0)
	require.Len(t, b.take("0"), 2)
	require.EqualValues(t, 5, b.count("0").Delayed)
}

func TestTopicLimitsUnroutedMessages(t *testing.T) {
	b := newBroker(t, TopicSpec{KeepMessages: 10}, QueueSpec{}, 1)
	b.Upgrade()
	b.do(KindUnbind, &Binding{Topic: "t", Queue: "q"})
	prepared := b.send(KindPrepare, 2, 10, 0)
	b.send(KindPublish, 1, 10, 1000)

	unrouted := func() (Count, Log) {
		view := b.View()
		defer view.Release()
		topic, _ := ReadTopology(view).GetTopic("t")
		kept, err := ReadLog(view, topic.Number)
		require.NoError(t, err)
		return ReadCount(view, topic.Number), kept
	}
	count, _ := unrouted()
	messages, bytes := count.Used()
	require.EqualValues(t, 3, messages)
	require.True(t, count.fitsUnrouted(MaxUnroutedBytes-bytes))
	require.False(t, count.fitsUnrouted(MaxUnroutedBytes-bytes+1))

	twice := Finish{Topic: "t", Commit: true, IDs: []ID{prepared[0], prepared[0]}}
	result, _ := b.Try(KindFinish, record.Encode(&twice))
	require.Equal(t, errs.InvalidArgument, errs.CodeOf(result.Err))

	b.do(KindFinish, &Finish{Topic: "t", Commit: true, IDs: prepared})
	b.Now += 1000
	b.drain()
	count, kept := unrouted()
	messages, bytes = count.Used()
	require.Zero(t, messages+bytes)
	require.EqualValues(t, 3, kept.Messages)
}
