package table

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAllocationsPerMessageOfABatch(t *testing.T) {
	const messages, runs = 1000, 2
	q := newWorkQueue(t)
	var batches [][]Receipt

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

func TestDecodingOverAMessageLeavesItsCopiesUnchanged(t *testing.T) {
	want := []Message{
		{Key: "a", UniqueID: "1", Reply: "r", Priority: 3, TTL: 5, Headers: []Header{{"x", "1"}, {"y", "2"}}},
		{Key: "a", Headers: []Header{{"x", "1"}, {"y", "2"}}},
		{Key: "b", Headers: []Header{{"x", "1"}, {"y", ""}}},
		{Headers: []Header{{"x", "1"}}},
		{AMQP: &Envelope{Exchange: "e"}},
		{},
	}

	var m Message
	var got []Message
	for i := range want {
		want[i].Data = []byte{byte(i)}
		require.NoError(t, m.decode(EncodeMessage(&want[i])))
		got = append(got, m)
	}
	require.Equal(t, want, got)
}
