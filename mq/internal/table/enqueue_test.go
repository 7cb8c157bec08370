package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
)

func TestIDsOfAQueueAreDeletedAfterTheirWindow(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, 1)
		b.Upgrade()
		publish := queuetable.Publish{Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: "q", UniqueID: "a"})}}
		b.Apply(queuetable.KindEnqueue, publish.Encode())
		require.Equal(t, 1, b.Rows(queuetable.Seen))

		if deleted {
			b.do(topology.KindDeleteQueue, &topology.Named{Name: "q"})
		}
		b.Now += 2 * topology.DefaultDedupeWindow
		b.drain()
		require.Zero(t, b.Rows(queuetable.Seen))
	}
}
