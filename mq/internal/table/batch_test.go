package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
)

func TestAllocationsPerMessageOfABatch(t *testing.T) {
	const messages, runs = 1000, 2
	q := newWorkQueue(t)
	var batches [][]queuetable.Receipt

	publish := testing.AllocsPerRun(runs, func() { q.publish(messages) })
	take := testing.AllocsPerRun(runs, func() { batches = append(batches, q.take(messages)) })
	ack := testing.AllocsPerRun(runs, func() {
		q.ack(batches[0])
		batches = batches[1:]
	})

	require.Less(t, publish/messages, 2.5) // its entry, and tree nodes
	require.Less(t, take/messages, 1.0)
	require.Less(t, ack/messages, 1.0)
}
