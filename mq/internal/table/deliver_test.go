package table

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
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

func newLeasedQueue(t *testing.T, topic topology.TopicSpec, queue topology.QueueSpec) *leasedQueue {
	q := &leasedQueue{broker: broker{meter.Open(t, register), t}}
	q.apply(state.KindClusterVersion, state.SetClusterVersion(clusterversion.AMQP).Payload)
	q.apply(topology.KindSetTopic, record.Encode(&topology.SetTopic{Name: "t", Spec: topic}))
	q.apply(topology.KindSetQueue, record.Encode(&topology.SetQueue{Name: "q", Spec: queue}))
	q.apply(topology.KindBind, record.Encode(&topology.Binding{Topic: "t", Queue: "q"}))
	return q
}

func (q *leasedQueue) apply(kind command.Kind, payload []byte) []byte {
	q.log.wall = q.Now
	q.log.addBytes(kind, payload)
	data, _ := q.Apply(kind, payload)
	return data
}

// open also ends the node's previous lease.
func (q *leasedQueue) open(node string) topology.Client {
	return stored.Intact(record.Decode[topology.Client](q.apply(amqptable.KindOpenListener, record.Encode(&amqptable.OpenListener{Node: node, TTL: 3_600_000}))))
}

func (q *leasedQueue) deliver(d amqptable.Deliver, limits ...uint64) queuetable.Delivered {
	d.Queue = "q"
	for _, limit := range limits {
		d.Receivers = append(d.Receivers, queuetable.Receiver{MaxMessages: limit, MaxBytes: 1 << 20})
	}
	return stored.Intact(record.Decode[queuetable.Delivered](q.apply(amqptable.KindDeliver, record.Encode(&d))))
}

func TestLeasedHoldsEndOnlyWithTheirLease(t *testing.T) {
	q := newLeasedQueue(t, topology.TopicSpec{}, topology.QueueSpec{HeldFor: 100})
	dying, other := amqptable.Deliver{Client: q.open("a")}, amqptable.Deliver{Client: q.open("b")}
	var ids []stored.ID
	for range 3 {
		ids = append(ids, q.send(queuetable.KindPublish, 500, 1, 0)...)
		require.Len(t, q.deliver(dying, queuetable.MaxTake).Slots, 500)
	}
	q.send(queuetable.KindPublish, 1, 1, 0)
	q.pass(2 * queuetable.LeasedTimeLeft)
	require.Len(t, q.deliver(other, queuetable.MaxTake).Slots, 1)
	q.do(queuetable.KindPurge, &queuetable.Purge{Queue: "q"})
	require.EqualValues(t, 1501, q.count("").Held)

	q.Apply(leasetable.KindRevoke, leasetable.EncodeID(dying.Client.Lease))
	require.EqualValues(t, 1501-queuetable.MaxRowsPerCommand, q.count("").Held)
	q.drain()
	var again []stored.ID
	for _, s := range append(q.deliver(other, queuetable.MaxTake).Slots, q.deliver(other, queuetable.MaxTake).Slots...) {
		require.EqualValues(t, 2, s.Attempt)
		again = append(again, s.ID)
	}
	require.Equal(t, ids, again)

	result, _ := q.Try(amqptable.KindDeliver, record.Encode(&dying))
	require.True(t, errs.Has(result.Err, errs.SessionExpired), result.Err)
}

func TestLeasedHoldsLeaveNoRows(t *testing.T) {
	for name, end := range map[string]func(*leasedQueue, []queuetable.Receipt){
		"acknowledged": func(q *leasedQueue, r []queuetable.Receipt) {
			q.do(queuetable.KindSettle, &queuetable.Settle{Receipts: r})
		},
		"acknowledged in a take": func(q *leasedQueue, r []queuetable.Receipt) {
			q.deliver(amqptable.Deliver{Client: q.open("b"), Acks: r})
		},
		"expired": func(q *leasedQueue, _ []queuetable.Receipt) { q.open("a") },
		"deleted": func(q *leasedQueue, _ []queuetable.Receipt) {
			q.do(topology.KindDeleteQueue, &topology.Named{Name: "q"})
			q.open("a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			q := newLeasedQueue(t, topology.TopicSpec{Level: topology.ExactlyOnce}, topology.QueueSpec{TTL: 1000})
			q.send(queuetable.KindPublish, 2, 1, 0)
			got := q.deliver(amqptable.Deliver{Client: q.open("a")}, 2)
			q.pass(2000)
			q.drain()
			require.Equal(t, 2, q.Rows(queuetable.Messages), "a message in flight outlives its TTL")

			end(q, receiptsOf(got.Taken))
			q.drain()
			require.Zero(t, q.Rows(queuetable.Messages)+q.Rows(queuetable.Held))
		})
	}
}

func TestDeliverServesInRoundRobin(t *testing.T) {
	q := newLeasedQueue(t, topology.TopicSpec{}, topology.QueueSpec{})
	q.send(queuetable.KindPublish, 10, 100, 0)
	got := q.deliver(amqptable.Deliver{Client: q.open("a"), Receivers: []queuetable.Receiver{{MaxMessages: 9, MaxBytes: 150}}}, 1, 0, 4)

	var receivers []uint64
	for _, s := range got.Slots {
		receivers = append(receivers, s.Worker)
	}
	require.Equal(t, []uint64{0, 1, 3, 0, 3, 3, 3}, receivers)
	require.EqualValues(t, 3, got.Ready)
	require.False(t, got.Drained)
}

func TestWaitlistReservesMessagesUpToTheCredit(t *testing.T) {
	q := newLeasedQueue(t, topology.TopicSpec{}, topology.QueueSpec{})
	slow, fast := q.open("a"), q.open("b")
	take := func(c topology.Client, credit uint64, overtake bool) int {
		waiter := amqptable.Waiter{Lease: c.Lease, Consumers: min(credit, 1), Credit: credit}
		return len(q.deliver(amqptable.Deliver{Client: c, Waiter: &waiter, Overtake: overtake}, credit).Slots)
	}
	require.Zero(t, take(slow, 4, false))

	q.send(queuetable.KindPublish, 10, 1, 0)
	require.Equal(t, 6, take(fast, 100, false), "the surplus")
	require.Zero(t, take(fast, 100, false))
	require.Equal(t, 2, take(slow, 4, false))
	require.Equal(t, 1, take(fast, 100, false))
	require.Equal(t, 1, take(fast, 100, true))
	take(fast, 0, false)
	require.Zero(t, q.Rows(amqptable.Waitlists))
}

func TestReplayOfLeasedHolds(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	q := newLeasedQueue(t, topology.TopicSpec{OrderBy: "key", KeepMessages: 10}, topology.QueueSpec{MaxDeliveries: 3, MaxMessages: 25, DropOldest: true, TTL: 5000})
	nodes := []topology.Client{q.open("0"), q.open("1")}
	var held []queuetable.Receipt
	for step := uint64(0); len(q.log.cmds) < 400; {
		n := r.IntN(2)
		switch r.IntN(12) {
		case 0, 1, 2:
			p := randomPublish(r)
			p.Topic = "t"
			q.apply(queuetable.KindPublish, p.Encode())
		case 3, 4, 5:
			waiter := amqptable.Waiter{Lease: nodes[n].Lease, Consumers: r.Uint64N(3), Credit: 2}
			held = append(held, receiptsOf(q.deliver(amqptable.Deliver{Client: nodes[n], Waiter: &waiter, Overtake: r.IntN(4) == 0}, 2, 3).Taken)...)
		case 6, 7:
			some := r.IntN(2) * r.IntN(len(held)+1)
			q.apply(queuetable.KindSettle, record.Encode(&queuetable.Settle{Action: queuetable.Action(r.IntN(6)), Receipts: held[some:]}))
			held = held[:some]
		case 8:
			nodes[n] = q.open(fmt.Sprint(n))
		case 9:
			q.apply(queuetable.KindTake, record.Encode(&queuetable.Take{Queue: "q", Workers: []queuetable.Worker{{MaxMessages: 1, HeldFor: 1}}}))
		case 10:
			q.apply(queuetable.KindSeek, record.Encode(&queuetable.Seek{Queue: "q", Topic: "t"}))
		case 11:
			q.Now += leasetable.MaxStep
			q.apply(leasetable.KindStep, leasetable.EncodeStep(step, leasetable.MaxStep))
			q.apply(queuetable.KindCome, record.Encode(&queuetable.FireTimers{Now: q.Now}))
			step++
		}
	}

	require.Greater(t, q.count("").Taken, uint64(50))
	for _, result := range replay.Check(t, register, q.log.cmds).Results {
		require.NoError(t, result.Err)
	}
}
