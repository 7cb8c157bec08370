package table

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
)

// orderedQueue is a queue "q" that gets all messages of a topic "t", which orders them by key.
type orderedQueue struct {
	*meter.Machine
	tb testing.TB
}

const kindRebuild command.Kind = 0x50ff

func newOrderedQueue(tb testing.TB, queue topology.QueueSpec) *orderedQueue {
	q := &orderedQueue{tb: tb}
	q.Machine = meter.Open(tb, func(reg *state.Registry) {
		register(reg)
		reg.Handle(kindRebuild, "rebuild", 1, func(tx *state.Tx, _ *command.Command) ([]byte, error) {
			tx.Index(queuetable.IndexWork).Rebuild(tx)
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
func (q *orderedQueue) rebuild() { q.Apply(kindRebuild, nil) }

func (q *orderedQueue) do(kind command.Kind, payload record.Fields) []byte {
	data, _ := q.Apply(kind, record.Encode(payload))
	return data
}

func (q *orderedQueue) keep() {
	q.do(topology.KindSetTopic, &topology.SetTopic{Name: "t", Change: true, Spec: topology.TopicSpec{OrderBy: "key", KeepMessages: 10_000}})
}

func (q *orderedQueue) take(limits ...uint64) queuetable.Taken {
	take := queuetable.Take{Queue: "q"}
	for _, limit := range limits {
		take.Workers = append(take.Workers, queuetable.Worker{Name: queuetable.PullMember, MaxMessages: limit, MaxBytes: 1 << 20})
	}
	taken, err := record.Decode[queuetable.Taken](q.do(queuetable.KindTake, &take))
	require.NoError(q.tb, err)
	return taken
}

func receiptsOf(taken queuetable.Taken) (receipts []queuetable.Receipt) {
	for _, s := range taken.Slots {
		receipts = append(receipts, queuetable.Receipt{Group: taken.Group, Priority: s.Priority, ID: s.ID, Token: taken.Token})
	}
	return receipts
}

// expectTake returns what a take must deliver, from the rows alone.
func (q *orderedQueue) expectTake(limits []uint64) (slots []queuetable.Delivery) {
	view := q.View()
	defer view.Release()
	group, _ := topology.Read(view).GetGroup("q", topology.DefaultGroup)

	var ready []queuetable.Delivery
	hashes, owners := map[stored.ID]uint64{}, map[uint64]int{}
	require.NoError(q.tb, queuetable.ScanMessages(view, group.Number, nil, func(key []byte, w queuetable.QueuedMessage) bool {
		hashes[w.ID] = w.Order
		if w.Held {
			owners[w.Order] = -1
		} else if w.Expires == 0 || w.Expires > q.Now {
			ready = append(ready, queuetable.Delivery{Priority: uint64(255 - key[stored.PrefixBytes]), ID: w.ID})
		}
		return true
	}))

	for worker, limit := range limits {
		ready = slices.DeleteFunc(ready, func(s queuetable.Delivery) bool {
			hash := hashes[s.ID]
			if owner, busy := owners[hash]; limit == 0 || (hash != 0 && busy && owner != worker) {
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
	for seed := range uint64(18) {
		r := rand.New(rand.NewPCG(seed, 3))
		byID := seed >= 12
		spec := topology.QueueSpec{HeldFor: 3000, MaxDeliveries: 3, MaxMessages: 300, DropOldest: true}
		if byID {
			spec.MaxDeliveries = 1000 // no message becomes a suspect that a take skips
		}
		q := newOrderedQueue(t, spec)
		q.keep()
		if seed%3 > 0 { // TestReplayOfIsolation covers the later version, in which a take may skip a suspect
			q.Apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.PrefetchedMessages-1).Payload)
		}

		if byID {
			q.Upgrade()
		}

		var held [][]queuetable.Receipt
		for i, step := 0, uint64(0); i < 500; i++ {
			if byID && i%3 == 0 {
				q.checkStatesAndSettleByID(r)
			}

			switch n := r.IntN(100); {
			case n < 30:
				q.Apply(queuetable.KindPublish, randomBacklog(r).Encode())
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
				action := []queuetable.Action{queuetable.Ack, queuetable.Ack, queuetable.Ack, queuetable.Retry, queuetable.Extend, queuetable.Reject, queuetable.Return}[r.IntN(7)]
				settle := queuetable.Settle{Action: action, Delay: r.Uint64N(2) * 700, Receipts: held[at]}
				if seed%3 == 2 { // the receipts stay, to be used late
					q.do(queuetable.KindAcknowledge, &queuetable.Acknowledge{Settles: []queuetable.Settle{settle}})
					continue
				}
				q.do(queuetable.KindSettle, &settle)
				held = slices.Delete(held, at, at+1)
			case n < 95:
				q.Now += 500
				q.Apply(leasetable.KindStep, leasetable.EncodeStep(step, 500))
				step++
				q.do(queuetable.KindCome, &queuetable.FireTimers{Now: q.Now})
				q.do(queuetable.KindSweep, &queuetable.Sweep{Group: 2})
			case n == 95:
				q.Try(queuetable.KindRedrive, record.Encode(&queuetable.Redrive{Queue: "q", Limit: 20}))
			case n == 96:
				q.do(queuetable.KindSeek, &queuetable.Seek{Queue: "q", Topic: "t", Time: q.Now - 2000})
			case n == 97:
				q.do(queuetable.KindPurge, &queuetable.Purge{Queue: "q", Time: q.Now - r.Uint64N(3000)})
			case seed%2 == 0:
				q.rebuild()
			}
		}
		checkFigures(t, q.Machine.Machine)
	}
}

// checkStatesAndSettleByID compares the counted states with those of the rows, and retries or rejects some messages.
func (q *orderedQueue) checkStatesAndSettleByID(r *rand.Rand) {
	view := q.View()
	defer view.Release()
	group, _ := topology.Read(view).GetGroup("q", topology.DefaultGroup)
	statuses, err := queuetable.NewStatusReader(view, group.Number)
	require.NoError(q.tb, err)

	settle := queuetable.SettleByID{Queue: "q", Reject: r.IntN(3) == 0}
	pick := func(id stored.ID) bool {
		if r.IntN(10) == 0 {
			settle.IDs = append(settle.IDs, id)
		}
		return true
	}

	listed := map[queuetable.MessageState]uint64{}
	require.NoError(q.tb, queuetable.ScanMessages(view, group.Number, nil, func(_ []byte, m queuetable.QueuedMessage) bool {
		listed[statuses.StatusOf(&m).State]++
		return pick(m.ID)
	}))
	want := queuetable.StateCounts{
		Ready: listed[queuetable.Ready], Running: listed[queuetable.Running], Retrying: listed[queuetable.Retrying], Blocked: listed[queuetable.Blocked],
	}
	require.Equal(q.tb, want, queuetable.CountStates(view, group.Number))

	require.NoError(q.tb, queuetable.ScanDelayed(view, stored.ID{}, func(id stored.ID, _ queuetable.DelayedMessage) bool { return pick(id) }))
	require.NoError(q.tb, queuetable.ScanDead(view, group.Number, stored.ID{}, func(id stored.ID, _ queuetable.DeadLetter) bool { return pick(id) }))
	q.do(queuetable.KindSettleByID, &settle)
}

// Only the head of a group is read, and the index counts the rest.
func TestLongBacklogOfOneKeyCountsAsBlocked(t *testing.T) {
	q := newOrderedQueue(t, topology.QueueSpec{HeldFor: 3000})
	for _, key := range []string{"a", "a", "a", "a", "a", "a", "b", "a"} {
		batch := slices.Repeat([][]byte{stored.EncodeMessage(&stored.Message{Key: key})}, 1000)
		q.Apply(queuetable.KindPublish, (&queuetable.Publish{Topic: "t", Messages: batch}).Encode())
	}
	group := q.take(1).Group

	view := q.View()
	defer view.Release()
	require.Equal(t, queuetable.StateCounts{Ready: 1000, Running: 1, Blocked: 6999}, queuetable.CountStates(view, group))
}

func randomBacklog(r *rand.Rand) *queuetable.Publish {
	p := &queuetable.Publish{Topic: "t"}
	if r.IntN(5) == 0 {
		p.After = r.Uint64N(3000)
	}
	unordered := r.IntN(4) == 0
	for range 1 + r.IntN(15) {
		m := stored.Message{Key: []string{"a", "a", "a", "a", "b", "b", "c", "", fmt.Sprint(r.IntN(50))}[r.IntN(9)]}
		if unordered {
			m.Key = ""
		}
		if r.IntN(10) == 0 {
			m.Priority = 5
		}
		if r.IntN(10) == 0 {
			m.TTL = 1 + r.Uint64N(4000)
		}
		p.Messages = append(p.Messages, stored.EncodeMessage(&m))
	}
	return p
}
