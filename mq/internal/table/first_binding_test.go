package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// offer submits one message, and returns the code of its rejection or "".
func (b *broker) offer(kind command.Kind, topic string, delay uint64) errs.Code {
	result, _ := b.Try(kind, (&queuetable.Publish{Topic: topic, After: delay, Messages: [][]byte{body(1)}}).Encode())
	if result.Err == nil {
		return ""
	}
	return errs.CodeOf(result.Err)
}

func TestTopicRejectsPublishesUntilItsFirstBinding(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, 1)
	b.Upgrade()
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "new"})

	require.Equal(t, errs.NoBinding, b.offer(queuetable.KindPublish, "new", 0))
	require.Equal(t, errs.NoBinding, b.offer(queuetable.KindPublish, "new", 1000))
	require.Equal(t, errs.NoBinding, b.offer(queuetable.KindPrepare, "new", 0))
	require.Empty(t, b.offer(queuetable.KindPublishLive, "new", 0))

	binding := &topology.Binding{Topic: "new", Queue: "q", Pattern: "other"}
	b.do(topology.KindBind, binding)
	require.Empty(t, b.offer(queuetable.KindPublish, "new", 0), "a key that no binding selects is filtered")
	b.do(topology.KindUnbind, binding)
	require.Empty(t, b.offer(queuetable.KindPublish, "new", 0), "deleting the last binding stops no producer")

	b.do(topology.KindDeleteTopic, &topology.Named{Name: "new"})
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "new"})
	require.Equal(t, errs.NoBinding, b.offer(queuetable.KindPublish, "new", 0), "a topic that is created again is new")
}

func TestTopicsThatNeedNoBinding(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, 1)
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "old"})
	b.Upgrade()

	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "old", Change: true, Spec: topology.TopicSpec{Description: "changed"}})
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "retaining", Spec: topology.TopicSpec{KeepMessages: 1}})
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "passing", Spec: topology.TopicSpec{Alternate: "t"}})
	b.do(streamtable.KindSetStream, &streamtable.SetStream{Stream: topology.Stream{Name: "stream", Subjects: []string{"stream.>"}}})
	for _, topic := range []string{"old", "retaining", "passing", "stream"} {
		require.Empty(t, b.offer(queuetable.KindPublish, topic, 0), topic)
	}

	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "retaining", Change: true})
	require.Equal(t, errs.NoBinding, b.offer(queuetable.KindPublish, "retaining", 0), "it has lost its retention")
}

// duplicatesAmong publishes a message for each key, all with one unique ID, and returns the number of duplicates.
func (b *broker) duplicatesAmong(topic string, delay uint64, keys ...string) int {
	b.t.Helper()
	p := queuetable.Publish{Topic: topic, After: delay}
	for _, key := range keys {
		p.Messages = append(p.Messages, stored.EncodeMessage(&stored.Message{Key: key, UniqueID: "order-1"}))
	}

	data, _ := b.Apply(queuetable.KindPublish, p.Encode())
	published, err := record.Decode[queuetable.Published](data)
	require.NoError(b.t, err)
	return len(published.Duplicates)
}

func TestOnlyAStoredMessageUsesUpItsID(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, 1)
	spec := topology.TopicSpec{DedupeWindow: 60_000}
	for _, topic := range []string{"old", "new"} {
		b.do(topology.KindSetTopic, &topology.SetTopic{Name: topic, Spec: spec})
		b.do(topology.KindBind, &topology.Binding{Topic: topic, Queue: "q", Pattern: "right"})
	}
	require.Equal(t, 1, b.duplicatesAmong("old", 0, "typo", "right"), "an older log keeps its results")
	b.Upgrade()

	require.Zero(t, b.duplicatesAmong("new", 0, "typo"))
	require.Zero(t, b.duplicatesAmong("new", 1000, "typo"))
	require.Zero(t, b.duplicatesAmong("new", 0, "typo", "right"))
	require.Equal(t, 2, b.duplicatesAmong("new", 0, "typo", "right"))
	require.Len(t, b.take("0"), 1)

	// A retained message is stored, and JetStream remembers an ID even if its stream keeps nothing.
	interest := topology.Stream{Name: "stream", Subjects: []string{"stream.>"}, Retention: topology.RetainInterest}
	b.do(streamtable.KindSetStream, &streamtable.SetStream{Spec: spec, Stream: interest})
	spec.KeepMessages = 10
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "retaining", Spec: spec})
	for _, topic := range []string{"stream", "retaining"} {
		require.Zero(t, b.duplicatesAmong(topic, 0, "any"), topic)
		require.Equal(t, 1, b.duplicatesAmong(topic, 0, "any"), topic)
	}
}

func TestDelayedExchangeFreesTheIDOfAnUnroutedMessage(t *testing.T) {
	b := newTransferBroker(t)
	b.Upgrade()
	b.declare("timer", delayedFanout())
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "timer", Change: true, Spec: topology.TopicSpec{DedupeWindow: 60_000}})
	isDuplicate := func() bool {
		message := stored.Message{UniqueID: "order-1", Headers: []stored.Header{{Name: "x-delay", Value: "500"}}}
		p := queuetable.Publish{Topic: "timer", Messages: [][]byte{stored.EncodeMessage(&message)}}
		data, _ := b.Apply(queuetable.KindPublish, p.Encode())
		published, err := record.Decode[queuetable.Published](data)
		require.NoError(t, err)
		return len(published.Duplicates) > 0
	}

	require.False(t, isDuplicate())
	require.True(t, isDuplicate(), "the first message waits in the exchange")

	b.Now += 1000
	b.drain()
	require.False(t, isDuplicate(), "the first message has matched no binding")
}
