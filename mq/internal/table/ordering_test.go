package table

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

// orderedQueue is a queue "q" that gets all messages of a topic "t", which orders them by key.
type orderedQueue struct {
	*meter.Machine
	tb   testing.TB
	work *workIndex
}

const kindRebuild command.Kind = 0x50ff

func newOrderedQueue(tb testing.TB, queue QueueSpec) *orderedQueue {
	q := &orderedQueue{tb: tb}
	q.Machine = meter.Open(tb, func(reg *state.Registry) {
		register(reg)
		reg.Handle(kindRebuild, "rebuild", 1, func(tx *state.Tx, _ *command.Command) ([]byte, error) {
			q.work = workIndexOf(tx)
			q.work.Rebuild(tx)
			return nil, nil
		})
	})
	q.rebuild()
	q.do(KindSetTopic, &SetTopic{Name: "t", Spec: TopicSpec{OrderBy: "key"}})
	q.do(KindSetQueue, &SetQueue{Name: "q", Spec: queue})
	q.do(KindBind, &Binding{Topic: "t", Queue: "q"})
	return q
}

// rebuild makes the index that of a node that has just started.
func (q *orderedQueue) rebuild() { q.Apply(kindRebuild, nil) }

func (q *orderedQueue) do(kind command.Kind, payload record.Fields) []byte {
	data, _ := q.Apply(kind, record.Encode(payload))
	return data
}

func (q *orderedQueue) keep() {
	q.do(KindSetTopic, &SetTopic{Name: "t", Change: true, Spec: TopicSpec{OrderBy: "key", KeepMessages: 10_000}})
}

// fill publishes messages that take turns among some keys.
func (q *orderedQueue) fill(messages, keys, batch int, delay uint64) {
	for sent := 0; sent < messages; {
		p := Publish{Topic: "t", After: delay}
		for ; len(p.Messages) < batch; sent++ {
			p.Messages = append(p.Messages, EncodeMessage(&Message{Key: fmt.Sprint(sent % keys)}))
		}
		q.Apply(KindPublish, p.Encode())
	}
}

func (q *orderedQueue) take(limits ...uint64) Taken {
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

func (q *orderedQueue) repeat(kind command.Kind, payload record.Fields) {
	for more := true; more; {
		moved, err := record.Decode[BatchResult](q.do(kind, payload))
		require.NoError(q.tb, err)
		more = moved.More
	}
}

// A take reads as many rows behind a long backlog of busy keys as behind a short one.
func TestTakeSkipsBlockedMessages(t *testing.T) {
	const keys = 5
	for name, fill := range map[string]func(q *orderedQueue, messages int){
		"published in batches": func(q *orderedQueue, n int) { q.fill(n, keys, 100, 0) },
		"published one by one": func(q *orderedQueue, n int) { q.fill(n, keys, 1, 0) },
		"stored before a restart": func(q *orderedQueue, n int) {
			q.fill(n, keys, 100, 0)
			q.rebuild()
		},
		"delayed": func(q *orderedQueue, n int) {
			q.fill(n, keys, 100, 1)
			q.fill(1, 1, 1, 0)
			q.do(KindSettle, &Settle{Receipts: receiptsOf(q.take(1))})
			q.Now++
			q.repeat(KindCome, &FireTimers{Now: q.Now})
		},
		"replayed": func(q *orderedQueue, n int) {
			q.keep()
			q.fill(n, keys, 100, 0)
			q.repeat(KindPurge, &Purge{Queue: "q"})
			for at := (SeekResult{More: true}); at.More; {
				var err error
				at, err = record.Decode[SeekResult](q.do(KindSeek, &Seek{Queue: "q", Topic: "t", From: at.From, Until: at.Until}))
				require.NoError(q.tb, err)
			}
		},
		"half consumed, with retries": func(q *orderedQueue, n int) {
			q.fill(n, keys, 100, 0)
			for range n / 2 / keys {
				q.do(KindSettle, &Settle{Action: Retry, Receipts: receiptsOf(q.take(keys))})
				q.do(KindSettle, &Settle{Receipts: receiptsOf(q.take(keys))})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			visits := func(messages int) int {
				q := newOrderedQueue(t, QueueSpec{})
				fill(q, messages)
				q.Apply(KindPublish, (&Publish{Topic: "t", Messages: [][]byte{EncodeMessage(&Message{Key: "other"})}}).Encode())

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
	q := newOrderedQueue(t, QueueSpec{})
	q.fill(500, 500, 100, 0)
	q.take(500)
	q.rebuild()
	q.take(1)

	before := q.work.visited
	require.Empty(t, q.take(1).Slots)
	require.Equal(t, before, q.work.visited)
}

func TestIndexKeepsOnlyLongBacklogs(t *testing.T) {
	q := newOrderedQueue(t, QueueSpec{})
	size := func() int { return q.work.blocked.Len() + q.work.free.Len() + q.work.spans.Len() }
	q.fill(100*shortBacklog, 100, 100, 0)
	require.Zero(t, size())

	q.fill(1000, 200, 100, 0)
	require.NotZero(t, size())
	q.repeat(KindPurge, &Purge{Queue: "q"})
	require.Zero(t, size()+len(q.work.backlogs))
}

// expectTake returns what a take must deliver, from the rows alone.
func (q *orderedQueue) expectTake(limits []uint64) (slots []Delivery) {
	view := q.View()
	defer view.Release()
	group, _ := ReadTopology(view).GetGroup("q", DefaultGroup)

	var ready []Delivery
	hashes, owners := map[ID]uint64{}, map[uint64]int{}
	require.NoError(q.tb, ScanMessages(view, group.Number, nil, func(key []byte, w QueuedMessage) bool {
		hashes[w.ID] = w.Order
		if w.Held {
			owners[w.Order] = -1
		} else if w.Expires == 0 || w.Expires > q.Now {
			ready = append(ready, Delivery{Priority: uint64(255 - readSlot(key).rank), ID: w.ID})
		}
		return true
	}))

	for worker, limit := range limits {
		ready = slices.DeleteFunc(ready, func(s Delivery) bool {
			hash := hashes[s.ID]
			if owner, busy := owners[hash]; limit == 0 || hash != 0 && busy && owner != worker {
				return false
			}
			limit--
			owners[hash], s.Worker = worker, uint64(worker)
			slots = append(slots, s)
			return true
		})
	}
	return slots
}

// Regardless of the state of the index, each worker gets the first messages whose key no other worker holds.
func TestOrderedTakesDependOnlyOnRows(t *testing.T) {
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 3))
		q := newOrderedQueue(t, QueueSpec{HeldFor: 3000, MaxDeliveries: 3, MaxMessages: 300, DropOldest: true})
		q.keep()
		if seed%3 > 0 {
			q.Upgrade()
		}

		var held [][]Receipt
		for i, step := 0, uint64(0); i < 500; i++ {
			switch n := r.IntN(100); {
			case n < 30:
				q.Apply(KindPublish, randomBacklog(r).Encode())
			case n < 55:
				limits := []uint64{1 + r.Uint64N(12), r.Uint64N(4), r.Uint64N(4)}
				want, taken := q.expectTake(limits), q.take(limits...)
				for j := range taken.Slots {
					taken.Slots[j].Attempt, taken.Slots[j].HeldFor = 0, 0
				}
				require.Equal(t, want, taken.Slots, "seed %d, step %d", seed, i)
				receipts := receiptsOf(taken)
				r.Shuffle(len(receipts), func(i, j int) { receipts[i], receipts[j] = receipts[j], receipts[i] })
				held = slices.AppendSeq(held, slices.Chunk(receipts, 5))
			case n < 85 && len(held) > 0:
				at := len(held) - 1 - r.IntN(min(len(held), 4))
				action := []Action{Ack, Ack, Ack, Retry, Extend, Reject, Return}[r.IntN(7)]
				q.do(KindSettle, &Settle{Action: action, Delay: r.Uint64N(2) * 700, Receipts: held[at]})
				held = slices.Delete(held, at, at+1)
			case n < 95:
				q.Now += 500
				q.Apply(leasetable.KindStep, leasetable.EncodeStep(step, 500))
				step++
				q.do(KindCome, &FireTimers{Now: q.Now})
				q.do(KindSweep, &Sweep{Group: 2})
			case n == 95:
				q.Try(KindRedrive, record.Encode(&Redrive{Queue: "q", Limit: 20}))
			case n == 96:
				q.do(KindSeek, &Seek{Queue: "q", Topic: "t", Time: q.Now - 2000})
			case n == 97:
				q.do(KindPurge, &Purge{Queue: "q", Time: q.Now - r.Uint64N(3000)})
			case seed%2 == 0:
				q.rebuild()
			}
		}
		checkFigures(t, q.Machine.Machine)
	}
}

func randomBacklog(r *rand.Rand) *Publish {
	p := &Publish{Topic: "t"}
	if r.IntN(5) == 0 {
		p.After = r.Uint64N(3000)
	}
	unordered := r.IntN(4) == 0
	for range 1 + r.IntN(15) {
		m := Message{Key: []string{"a", "a", "a", "a", "b", "b", "c", "", fmt.Sprint(r.IntN(50))}[r.IntN(9)]}
		if unordered {
			m.Key = ""
		}
		if r.IntN(10) == 0 {
			m.Priority = 5
		}
		if r.IntN(10) == 0 {
			m.TTL = 1 + r.Uint64N(4000)
		}
		p.Messages = append(p.Messages, EncodeMessage(&m))
	}
	return p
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
				var q *orderedQueue
				for b.Loop() {
					b.StopTimer()
					q = newOrderedQueue(b, QueueSpec{})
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
