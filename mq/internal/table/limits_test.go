package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
)

func TestUpgradeDeletesNoDeadLetters(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{MaxMessages: 2, DropOldest: true}, 1)
	bury := func(messages int) {
		for range messages {
			b.send(queuetable.KindPublish, 1, 10, 0)
			b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Reject, Receipts: b.take("0")})
		}
	}
	bury(5)
	b.Now += 2 * queuetable.DefaultDeadRetention
	b.Upgrade()

	bury(3)
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "q", Change: true, Spec: topology.QueueSpec{MaxMessages: 2, DropOldest: true, Description: "changed"}})
	b.drain()
	require.Len(t, b.deadLetters("0"), 5+2)

	b.Now += queuetable.DefaultDeadRetention
	b.drain()
	require.Len(t, b.deadLetters("0"), 5)
	require.EqualValues(t, 3, b.count("0").DeadDropped)
	b.deleteAll()
}

func TestLowerLimitTrimsDeadLettersInSteps(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{TTL: 1}, 1)
	b.Upgrade()
	for range 3 {
		b.send(queuetable.KindPublish, queuetable.MaxRowsPerCommand, 1, 0)
	}
	b.Now += queuetable.ExpiryStep
	b.drain()
	require.Equal(t, 3*queuetable.MaxRowsPerCommand, b.Rows(queuetable.Dead))

	b.do(topology.KindSetQueueV2, &topology.SetQueueV2{SetQueue: topology.SetQueue{Name: "q", Change: true, Spec: topology.QueueSpec{QueueOptions: topology.QueueOptions{DeadMaxMessages: 1}}}})
	b.do(b.duty())
	require.Greater(t, b.Rows(queuetable.Dead), 1)
	b.drain()
	require.Equal(t, 1, b.Rows(queuetable.Dead))
	b.deleteAll()
}

// Delayed messages of cluster version 1 cannot be evicted, so they must not cause the eviction of other messages.
func TestUpgradeKeepsQueueWithManyDelayedMessagesUsable(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{MaxMessages: 2, DropOldest: true}, 1)
	b.send(queuetable.KindPublish, 5, 1, 60_000)
	b.Upgrade()
	b.send(queuetable.KindPublish, 2, 1, 0)
	require.Len(t, b.take("0"), 2)
	require.EqualValues(t, 5, b.count("0").Delayed)
}

func TestTopicLimitsUnroutedMessages(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{KeepMessages: 10}, topology.QueueSpec{}, 1)
	b.Upgrade()
	b.do(topology.KindUnbind, &topology.Binding{Topic: "t", Queue: "q"})
	prepared := b.send(queuetable.KindPrepare, 2, 10, 0)
	b.send(queuetable.KindPublish, 1, 10, 1000)

	unrouted := func() (queuetable.Count, queuetable.Log) {
		view := b.View()
		defer view.Release()
		topic, _ := topology.Read(view).GetTopic("t")
		kept, err := queuetable.ReadLog(view, topic.Number)
		require.NoError(t, err)
		return queuetable.ReadCount(view, topic.Number), kept
	}
	count, _ := unrouted()
	messages, bytes := count.Used()
	require.EqualValues(t, 3, messages)
	require.True(t, count.FitsUnrouted(queuetable.MaxUnroutedBytes-bytes))
	require.False(t, count.FitsUnrouted(queuetable.MaxUnroutedBytes-bytes+1))

	twice := queuetable.Finish{Topic: "t", Commit: true, IDs: []stored.ID{prepared[0], prepared[0]}}
	result, _ := b.Try(queuetable.KindFinish, record.Encode(&twice))
	require.Equal(t, errs.InvalidArgument, errs.CodeOf(result.Err))

	b.do(queuetable.KindFinish, &queuetable.Finish{Topic: "t", Commit: true, IDs: prepared})
	b.Now += 1000
	b.drain()
	count, kept := unrouted()
	messages, bytes = count.Used()
	require.Zero(t, messages+bytes)
	require.EqualValues(t, 3, kept.Messages)
}
