package table

import (
	"math/rand/v2"
	"slices"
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

// Runs of acknowledgements that start and end anywhere in the shared timers leave those of the other messages.
func TestAcksRemoveOnlyTheirOwnTimers(t *testing.T) {
	q, rnd := newWorkQueue(t), rand.New(rand.NewPCG(1, 2))
	for range 10 {
		q.publish(30)
	}
	var held []Receipt
	for i := range 25 {
		q.Now -= uint64(i % 2) // two takes with the same deadline still have separate timers
		held = append(held, q.take(12)...)
	}

	for len(held) > 0 {
		from := rnd.IntN(len(held))
		to := min(from+1+rnd.IntN(20), len(held))
		q.ack(held[from:to])
		held = slices.Delete(held, from, to)

		view := q.View()
		work := view.Frozen(IndexWork).(*workIndex)
		view.Release()
		var timed []ID
		for _, shared := range work.timers.Items() {
			for place := shared.Place - shared.preceding; place <= shared.Place; place++ {
				timed = append(timed, ID{shared.Revision, place})
			}
		}
		require.True(t, slices.EqualFunc(held, timed, func(r Receipt, id ID) bool { return r.ID == id }))
		require.Equal(t, work.timers.Items(), work.wallTimers.Items())
	}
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
