package queuetable

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

// indexedQueue is a queue "q" that gets all messages of a topic "t", which orders them by key.
type indexedQueue struct {
	*meter.Machine
	tb   testing.TB
	work *workIndex
}

const kindRebuild command.Kind = 0x50ff

func newIndexedQueue(tb testing.TB, queue topology.QueueSpec) *indexedQueue {
	q := &indexedQueue{tb: tb}
	q.Machine = meter.Open(tb, func(reg *state.Registry) {
		leasetable.Register(reg)
		topology.Register(reg, EnforceStreamLimits, ReleaseBytes, CountWaiting)
		Register(reg, nil /* fireAMQP */)
		reg.Handle(kindRebuild, "rebuild", 1, func(tx *state.Tx, _ *command.Command) ([]byte, error) {
			q.work = workIndexOf(tx)
			q.work.Rebuild(tx)
			return nil, nil
		})
	})
	q.rebuild()
	q.do(topology.KindSetTopic, &topology.SetTopic{Name: "t", Spec: topology.TopicSpec{OrderBy: "key"}})
	q.do(topology.KindSetQueue, &topology.SetQueue{Name: "q", Spec: queue})
	q.do(topology.KindBind, &topology.Binding{Topic: "t", Queue: "q"})
	return q
}

// rebuild makes the index that of a node that has just started.
func (q *indexedQueue) rebuild() { q.Apply(kindRebuild, nil) }

func (q *indexedQueue) do(kind command.Kind, payload record.Fields) []byte {
	data, _ := q.Apply(kind, record.Encode(payload))
	return data
}

func (q *indexedQueue) keep() {
	q.do(topology.KindSetTopic, &topology.SetTopic{Name: "t", Change: true, Spec: topology.TopicSpec{OrderBy: "key", KeepMessages: 10_000}})
}

func (q *indexedQueue) take(limits ...uint64) Taken {
	take := Take{Queue: "q"}
	for _, limit := range limits {
		take.Workers = append(take.Workers, Worker{MaxMessages: limit, MaxBytes: 1 << 20})
	}
	taken, err := record.Decode[Taken](q.do(KindTake, &take))
	require.NoError(q.tb, err)
	return taken
}

func receiptsOf(taken Taken) (receipts []Receipt) {
	for _, s := range taken.Slots {
		receipts = append(receipts, Receipt{Group: taken.Group, Priority: s.Priority, ID: s.ID, Token: taken.Token})
	}
	return receipts
}

// fill publishes messages that take turns among some keys.
func (q *indexedQueue) fill(messages, keys, batch int, delay uint64) {
	for sent := 0; sent < messages; {
		p := Publish{Topic: "t", After: delay}
		for ; len(p.Messages) < batch; sent++ {
			p.Messages = append(p.Messages, stored.EncodeMessage(&stored.Message{Key: fmt.Sprint(sent % keys)}))
		}
		q.Apply(KindPublish, p.Encode())
	}
}

func (q *indexedQueue) repeat(kind command.Kind, payload record.Fields) {
	for more := true; more; {
		moved, err := record.Decode[BatchResult](q.do(kind, payload))
		require.NoError(q.tb, err)
		more = moved.More
	}
}

// A take reads as many rows behind a long backlog of busy keys as behind a short one.
func TestTakeSkipsBlockedMessages(t *testing.T) {
	const keys = 5
	for name, fill := range map[string]func(q *indexedQueue, messages int){
		"published in batches": func(q *indexedQueue, n int) { q.fill(n, keys, 100, 0) },
		"published one by one": func(q *indexedQueue, n int) { q.fill(n, keys, 1, 0) },
		"stored before a restart": func(q *indexedQueue, n int) {
			q.fill(n, keys, 100, 0)
			q.rebuild()
		},
		"delayed": func(q *indexedQueue, n int) {
			q.fill(n, keys, 100, 1)
			q.fill(1, 1, 1, 0)
			q.do(KindSettle, &Settle{Receipts: receiptsOf(q.take(1))})
			q.Now++
			q.repeat(KindCome, &FireTimers{Now: q.Now})
		},
		"replayed": func(q *indexedQueue, n int) {
			q.keep()
			q.fill(n, keys, 100, 0)
			q.repeat(KindPurge, &Purge{Queue: "q"})
			for at := (SeekResult{More: true}); at.More; {
				var err error
				at, err = record.Decode[SeekResult](q.do(KindSeek, &Seek{Queue: "q", Topic: "t", From: at.From, Until: at.Until}))
				require.NoError(q.tb, err)
			}
		},
		"half consumed, with retries": func(q *indexedQueue, n int) {
			q.fill(n, keys, 100, 0)
			for range n / 2 / keys {
				q.do(KindSettle, &Settle{Action: Retry, Receipts: receiptsOf(q.take(keys))})
				q.do(KindSettle, &Settle{Receipts: receiptsOf(q.take(keys))})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			visits := func(messages int) int {
				q := newIndexedQueue(t, topology.QueueSpec{})
				fill(q, messages)
				q.Apply(KindPublish, (&Publish{Topic: "t", Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: "other"})}}).Encode())

				before := q.work.visited
				require.Len(t, q.take(keys).Slots, keys)
				require.Len(t, q.take(10).Slots, 1, "only the other key is free")
				return q.work.visited - before
			}

			short := visits(300)
			require.LessOrEqual(t, short, keys*(shortBacklog+2))
			require.Equal(t, short, visits(3000))
		})
	}
}

func TestTakeScansHeldMessagesOnce(t *testing.T) {
	q := newIndexedQueue(t, topology.QueueSpec{})
	q.fill(500, 500, 100, 0)
	q.take(500)
	q.rebuild()
	q.take(1)

	before := q.work.visited
	require.Empty(t, q.take(1).Slots)
	require.Equal(t, before, q.work.visited)
}

func TestIndexKeepsOnlyLongBacklogs(t *testing.T) {
	q := newIndexedQueue(t, topology.QueueSpec{})
	size := func() int { return q.work.blocked.Len() + q.work.free.Len() + q.work.spans.Len() }
	q.fill(100*shortBacklog, 100, 100, 0)
	require.Zero(t, size())

	q.fill(1000, 200, 100, 0)
	require.NotZero(t, size())
	q.repeat(KindPurge, &Purge{Queue: "q"})
	require.Zero(t, size()+len(q.work.backlogs))
}

// The first take of a second consumer, while the first holds all keys of a backlog.
func BenchmarkTakeBehindBacklog(b *testing.B) {
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}

	for _, messages := range []int{100_000, 1_000_000} {
		for _, keys := range []int{1, 100} {
			b.Run(fmt.Sprintf("messages=%d/keys=%d", messages, keys), func(b *testing.B) {
				var q *indexedQueue
				for b.Loop() {
					b.StopTimer()
					q = newIndexedQueue(b, topology.QueueSpec{})
					q.fill(messages, keys, MaxPublish, 0)
					q.take(uint64(keys))
					b.StartTimer()

					require.Empty(b, q.take(1).Slots)
				}

				with := heap()
				q.work.clear()
				b.ReportMetric((with-heap())/float64(messages), "index-B/message")
			})
		}
	}
}

// Runs of acknowledgements that start and end anywhere in the shared timers leave those of the other messages.
func TestAcksRemoveOnlyTheirOwnTimers(t *testing.T) {
	q, rnd := newIndexedQueue(t, topology.QueueSpec{}), rand.New(rand.NewPCG(1, 2))
	q.Upgrade()
	for range 10 {
		q.Apply(KindPublish, (&Publish{Topic: "t", Messages: slices.Repeat([][]byte{stored.EncodeMessage(&stored.Message{})}, 30)}).Encode())
	}
	var held []Receipt
	for i := range 25 {
		q.Now += uint64(1 - i%2) // two takes with the same deadline still have separate timers
		held = append(held, receiptsOf(q.take(12))...)
	}
	require.Len(t, held, 300)

	for len(held) > 0 {
		from := rnd.IntN(len(held))
		to := min(from+1+rnd.IntN(20), len(held))
		q.do(KindSettle, &Settle{Receipts: held[from:to]})
		held = slices.Delete(held, from, to)

		view := q.View()
		work := view.Frozen(IndexWork).(*workIndex)
		view.Release()
		var timed []stored.ID
		for _, shared := range work.timers.Items() {
			for place := shared.Place - shared.preceding; place <= shared.Place; place++ {
				timed = append(timed, stored.ID{Revision: shared.Revision, Place: place})
			}
		}
		require.True(t, slices.EqualFunc(held, timed, func(r Receipt, id stored.ID) bool { return r.ID == id }))
		require.Equal(t, work.timers.Items(), work.wallTimers.Items())
	}
}
