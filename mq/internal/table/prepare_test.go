package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
)

func TestUndecidedMessageStaysWhileItIsAwaited(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, 1)
	passWeeks := func() {
		for range 3 {
			b.Now += queuetable.PreparedFor
			b.drain()
		}
	}

	b.send(queuetable.KindPrepare, 1, 10, 0)
	passWeeks()
	require.Zero(t, b.Rows(queuetable.Prepared), "an older log keeps its results")

	ids := b.send(queuetable.KindPrepare, 1, 10, 0)
	b.Upgrade()
	passWeeks()
	b.do(queuetable.KindFinish, &queuetable.Finish{Topic: "t", Commit: true, IDs: ids})
	require.Len(t, b.take("0"), 1)

	b.send(queuetable.KindPrepare, 1, 10, 0)
	b.do(topology.KindDeleteTopic, &topology.Named{Name: "t"})
	passWeeks()
	require.Equal(t, 1, b.Rows(queuetable.Prepared), "its queue still awaits it")

	b.do(topology.KindDeleteQueue, &topology.Named{Name: "q"})
	passWeeks()
	require.Zero(t, b.Rows(queuetable.Prepared))
}
