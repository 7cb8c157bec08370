package table

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
	"nekoq/services/testkit/replay"
)

// leasedQueue is a broker whose default group is consumed under leases. It records its commands for a replay.
type leasedQueue struct {
	broker
	log script
}

func newLeasedQueue(t *testing.T, topic TopicSpec, queue QueueSpec) *leasedQueue {
	q := &leasedQueue{broker: broker{meter.Open(t, register), t}}
	q.apply(state.KindClusterVersion, state.SetClusterVersion(AMQPVersion).Payload)
	q.apply(KindSetTopic, record.Encode(&SetTopic{Name: "t", Spec: topic}))
	q.apply(KindSetQueue, record.Encode(&SetQueue{Name: "q", Spec: queue}))
	q.apply(KindBind, record.Encode(&Binding{Topic: "t", Queue: "q"}))
	return q
}

func (q *leasedQueue) apply(kind command.Kind, payload []byte) []byte {
	q.log.wall = q.Now
	q.log.addBytes(kind, payload)
	data, _ := q.Apply(kind, payload)
	return data
}

// open also ends the node's previous lease.
func (q *leasedQueue) open(node string) Client {
	return intact(record.Decode[Client](q.apply(KindOpenListener, record.Encode(&OpenListener{Node: node, TTL: 3_600_000}))))
}

func (q *leasedQueue) deliver(d Deliver, limits ...uint64) Delivered {
	d.Queue = "q"
	for _, limit := range limits {
		d.Receivers = append(d.Receivers, Receiver{MaxMessages: limit, MaxBytes: 1 << 20})
	}
	return intact(record.Decode[Delivered](q.apply(KindDeliver, record.Encode(&d))))
}

func TestLeasedHoldsEndOnlyWithTheirLease(t *testing.T) {
	q := newLeasedQueue(t, TopicSpec{}, QueueSpec{HeldFor: 100})
	dying, other := Deliver{Client: q.open("a")}, Deliver{Client: q.open("b")}
	var ids []ID
	for range 3 {
		ids = append(ids, q.send(KindPublish, 500, 1, 0)...)
		require.Len(t, q.deliver(dying, MaxTake).Slots, 500)
	}
	q.send(KindPublish, 1, 1, 0)
	q.pass(2 * leasedTimeLeft)
	require.Len(t, q.deliver(other, MaxTake).Slots, 1)
	q.do(KindPurge, &Purge{Queue: "q"})
	require.EqualValues(t, 1501, q.count("").Held)

	q.Apply(leasetable.KindRevoke, leasetable.EncodeID(dying.Client.Lease))
	require.EqualValues(t, 1501-maxRowsPerCommand, q.count("").Held)
	q.drain()
	var again []ID
	for _, s := range append(q.deliver(other, MaxTake).Slots, q.deliver(other, MaxTake).Slots...) {
		require.EqualValues(t, 2, s.Attempt)
		again = append(again, s.ID)
	}
	require.Equal(t, ids, again)

	result, _ := q.Try(KindDeliver, record.Encode(&dying))
	require.True(t, errs.Has(result.Err, errs.SessionExpired), result.Err)
}

func TestLeasedHoldsLeaveNoRows(t *testing.T) {
	for name, end := range map[string]func(*leasedQueue, []Receipt){
		"acknowledged":           func(q *leasedQueue, r []Receipt) { q.do(KindSettle, &Settle{Receipts: r}) },
		"acknowledged in a take": func(q *leasedQueue, r []Receipt) { q.deliver(Deliver{Client: q.open("b"), Acks: r}) },
		"expired":                func(q *leasedQueue, _ []Receipt) { q.open("a") },
		"deleted": func(q *leasedQueue, _ []Receipt) {
			q.do(KindDeleteQueue, &Named{Name: "q"})
			q.open("a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			q := newLeasedQueue(t, TopicSpec{Level: ExactlyOnce}, QueueSpec{TTL: 1000})
			q.send(KindPublish, 2, 1, 0)
			got := q.deliver(Deliver{Client: q.open("a")}, 2)
			q.pass(2000)
			q.drain()
			require.Equal(t, 2, q.Rows(Messages), "a message in flight outlives its TTL")

			end(q, receiptsOf(got.Taken))
			q.drain()
			require.Zero(t, q.Rows(Messages)+q.Rows(Held))
		})
	}
}

func TestDeliverServesInRoundRobin(t *testing.T) {
	q := newLeasedQueue(t, TopicSpec{}, QueueSpec{})
	q.send(KindPublish, 10, 100, 0)
	got := q.deliver(Deliver{Client: q.open("a"), Receivers: []Receiver{{MaxMessages: 9, MaxBytes: 150}}}, 1, 0, 4)

	var receivers []uint64
	for _, s := range got.Slots {
		receivers = append(receivers, s.Worker)
	}
	require.Equal(t, []uint64{0, 1, 3, 0, 3, 3, 3}, receivers)
	require.EqualValues(t, 3, got.Ready)
	require.False(t, got.Drained)
}

func TestWaitlistReservesMessagesUpToTheCredit(t *testing.T) {
	q := newLeasedQueue(t, TopicSpec{}, QueueSpec{})
	slow, fast := q.open("a"), q.open("b")
	take := func(c Client, credit uint64, overtake bool) int {
		waiter := Waiter{Lease: c.Lease, Consumers: min(credit, 1), Credit: credit}
		return len(q.deliver(Deliver{Client: c, Waiter: &waiter, Overtake: overtake}, credit).Slots)
	}
	require.Zero(t, take(slow, 4, false))

	q.send(KindPublish, 10, 1, 0)
	require.Equal(t, 6, take(fast, 100, false), "the surplus")
	require.Zero(t, take(fast, 100, false))
	require.Equal(t, 2, take(slow, 4, false))
	require.Equal(t, 1, take(fast, 100, false))
	require.Equal(t, 1, take(fast, 100, true))
	take(fast, 0, false)
	require.Zero(t, q.Rows(Waitlists))
}

func TestReplayOfLeasedHolds(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	q := newLeasedQueue(t, TopicSpec{OrderBy: "key", KeepMessages: 10}, QueueSpec{MaxDeliveries: 3, MaxMessages: 25, DropOldest: true, TTL: 5000})
	nodes := []Client{q.open("0"), q.open("1")}
	var held []Receipt
	for step := uint64(0); len(q.log.cmds) < 400; {
		n := r.IntN(2)
		switch r.IntN(12) {
		case 0, 1, 2:
			p := randomPublish(r)
			p.Topic = "t"
			q.apply(KindPublish, p.Encode())
		case 3, 4, 5:
			waiter := Waiter{Lease: nodes[n].Lease, Consumers: r.Uint64N(3), Credit: 2}
			held = append(held, receiptsOf(q.deliver(Deliver{Client: nodes[n], Waiter: &waiter, Overtake: r.IntN(4) == 0}, 2, 3).Taken)...)
		case 6, 7:
			some := r.IntN(2) * r.IntN(len(held)+1)
			q.apply(KindSettle, record.Encode(&Settle{Action: Action(r.IntN(6)), Receipts: held[some:]}))
			held = held[:some]
		case 8:
			nodes[n] = q.open(fmt.Sprint(n))
		case 9:
			q.apply(KindTake, record.Encode(&Take{Queue: "q", Workers: []Worker{{MaxMessages: 1, HeldFor: 1}}}))
		case 10:
			q.apply(KindSeek, record.Encode(&Seek{Queue: "q", Topic: "t"}))
		case 11:
			q.Now += leasetable.MaxStep
			q.apply(leasetable.KindStep, leasetable.EncodeStep(step, leasetable.MaxStep))
			q.apply(KindCome, record.Encode(&FireTimers{Now: q.Now}))
			step++
		}
	}

	require.Greater(t, q.count("").Taken, uint64(50))
	for _, result := range replay.Check(t, register, q.log.cmds).Results {
		require.NoError(t, result.Err)
	}
}
