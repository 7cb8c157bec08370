package table

import (
	"encoding/binary"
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
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
	"nekoq/services/testkit/replay"
)

// kindSetCycle stands for the declarations that would move the cycle of numbers to the offset in its payload.
const kindSetCycle command.Kind = 0x50ff

// queueBroker has a topic "t" and one AMQP client. It records the commands of try for a replay.
type queueBroker struct {
	broker
	client topology.Client
	log    script
}

func newQueueBroker(t *testing.T) *queueBroker {
	machine := meter.Open(t, func(reg *state.Registry) {
		register(reg)
		reg.Handle(kindSetCycle, "set_cycle", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
			tx.Put(topology.Numbers, []byte(queuetable.CycleKey), cmd.Payload)
			return nil, nil
		})
	})

	b := &queueBroker{broker: broker{machine, t}}
	b.try(state.KindClusterVersion, state.SetClusterVersion(clusterversion.AMQP).Payload)
	b.try(topology.KindSetTopic, record.Encode(&topology.SetTopic{Name: "t"}))
	b.restartNode()
	return b
}

func (b *queueBroker) try(kind command.Kind, payload []byte) state.Result {
	b.log.wall = b.Now
	b.log.addBytes(kind, payload)
	result, _ := b.Try(kind, payload)
	return result
}

func (b *queueBroker) restartNode() {
	b.client = stored.Intact(record.Decode[topology.Client](b.try(amqptable.KindOpenListener, record.Encode(&amqptable.OpenListener{Node: "n", TTL: 10_000})).Data))
}

// declare creates a queue that is bound to the topic, and returns the number of its group.
func (b *queueBroker) declare(name string, q topology.AMQPQueue) uint64 {
	b.do(amqptable.KindDeclareQueue, &amqptable.DeclareQueue{Name: name, Client: b.client, Definition: &q})
	b.do(topology.KindBind, &topology.Binding{Topic: "t", Queue: name})

	view := b.View()
	defer view.Release()
	group, _ := topology.Read(view).GetGroup(name, topology.DefaultGroup)
	return group.Number
}

func (b *queueBroker) use(group uint64) queuetable.QueueUse {
	view := b.View()
	defer view.Release()
	return queuetable.ReadUse(view, group)
}

func (b *queueBroker) requireNoQueues() {
	b.t.Helper()
	for _, table := range []state.TableID{topology.Queues, topology.Groups, topology.Bindings, queuetable.Messages, queuetable.Held, queuetable.Bodies, queuetable.Counts, queuetable.Due, topology.Leaving, amqptable.AMQPConsumers, queuetable.QueueUses, amqptable.Owned} {
		require.Zero(b.t, b.Rows(table), "table %#x", table)
	}
}

func TestTemporaryQueuesShareTheirCleanup(t *testing.T) {
	b := newQueueBroker(t)
	b.declare("empty", topology.AMQPQueue{Owner: b.client, Expires: 5000})
	b.do(amqptable.KindCloseClient, &b.client)
	b.requireNoQueues()

	for i := range queuetable.MaxTrimmed {
		b.declare(fmt.Sprint(i), topology.AMQPQueue{Owner: b.client})
	}
	b.send(queuetable.KindPublish, 1, 10, 0)
	b.do(amqptable.KindCloseClient, &b.client)
	b.do(queuetable.KindTrim, &topology.Named{})
	b.requireNoQueues()
	require.Zero(t, b.Rows(queuetable.RetiredNumbers))
}

func TestEndedLeaseReleasesItsClientsInBatches(t *testing.T) {
	b := newQueueBroker(t)
	old := b.client
	b.declare("own", topology.AMQPQueue{Owner: old})
	b.declare("shared", topology.AMQPQueue{AutoDelete: true})
	for i := range uint64(queuetable.MaxRowsPerCommand + 10) {
		b.do(amqptable.KindAddConsumer, &amqptable.AddConsumer{Queue: "shared", AMQPConsumer: amqptable.AMQPConsumer{ConsumerID: queuetable.ConsumerID{Client: topology.Client{Lease: old.Lease, Connection: i}, Number: 1}}})
	}

	b.restartNode()
	require.Equal(t, 11, b.Rows(amqptable.Owned))
	require.Error(t, b.try(amqptable.KindAddConsumer, record.Encode(&amqptable.AddConsumer{Queue: "shared", AMQPConsumer: amqptable.AMQPConsumer{ConsumerID: queuetable.ConsumerID{Client: old, Number: 2}}})).Err)
	require.Error(t, b.try(amqptable.KindDeclareQueue, record.Encode(&amqptable.DeclareQueue{Name: "late", Client: old, Definition: &topology.AMQPQueue{Owner: old}})).Err)
	b.drain()
	b.requireNoQueues()
}

func TestNextActiveConsumerIsChosenByPriorityAndAge(t *testing.T) {
	b := newQueueBroker(t)
	group := b.declare("q", topology.AMQPQueue{SingleActive: true})
	for i, priority := range []int64{0, -1, 0, 5, 0} {
		number := uint64(i + 1)
		b.do(amqptable.KindAddConsumer, &amqptable.AddConsumer{Queue: "q", AMQPConsumer: amqptable.AMQPConsumer{ConsumerID: queuetable.ConsumerID{Client: b.client, Number: number}, Priority: priority, Prefetch: number}})
	}
	require.ErrorContains(t, b.try(queuetable.KindTake, record.Encode(&queuetable.Take{Queue: "q"})).Err, "single active")

	for i, number := range []uint64{1, 4, 3, 5, 2} {
		require.Equal(t, queuetable.QueueUse{Consumers: uint64(5 - i), Prefetch: number, Active: queuetable.ConsumerID{Client: b.client, Number: number}}, b.use(group))
		b.do(amqptable.KindRemoveConsumers, &amqptable.RemoveConsumers{Client: b.client, Numbers: []uint64{number, number}})
	}
	require.Zero(t, b.use(group))
}

func TestGroupNumbersAreReusedOnlyWhenThatIsSafe(t *testing.T) {
	b := newQueueBroker(t)
	remove := func(name string) { b.do(topology.KindDeleteQueue, &topology.Named{Name: name}) }

	b.declare("prepared", topology.AMQPQueue{})
	b.send(queuetable.KindPrepare, 1, 10, 0)
	remove("prepared")
	b.declare("delayed", topology.AMQPQueue{})
	b.send(queuetable.KindPublish, 1, 10, 1000)
	remove("delayed")
	for _, name := range []string{"alive", "leaving", "just deleted"} {
		b.declare(name, topology.AMQPQueue{})
	}

	free := b.declare("q", topology.AMQPQueue{Expires: 1000})
	b.send(queuetable.KindPublish, 1, 10, 0)
	stale := b.take(topology.DefaultGroup)
	remove("q")
	b.drain()
	remove("leaving")

	b.Apply(kindSetCycle, binary.BigEndian.AppendUint64(nil, queuetable.CyclicNumbers-1))
	remove("just deleted")
	require.EqualValues(t, 1<<32-2, b.declare("last", topology.AMQPQueue{}))
	require.Equal(t, free, b.declare("q", topology.AMQPQueue{}))

	b.Now += 1000
	b.drain()
	b.send(queuetable.KindPublish, 1, 10, 0)
	require.Len(t, b.take(topology.DefaultGroup), 1)
	b.do(queuetable.KindSettle, &queuetable.Settle{Receipts: stale})
	count := b.count(topology.DefaultGroup)
	require.Equal(t, queuetable.Count{Messages: 1, Bytes: count.Bytes, Held: 1, Published: 1, Taken: 1}, count)
}

func TestRandomQueueLifecyclesReplayAndLeaveNothing(t *testing.T) {
	b, r := newQueueBroker(t), rand.New(rand.NewPCG(1, 2))
	try := func(kind command.Kind, p record.Fields) state.Result { return b.try(kind, record.Encode(p)) }
	sometimes := func() bool { return r.IntN(3) == 0 }

	var receipts []queuetable.Receipt
	for range 700 {
		name, client := fmt.Sprint(r.IntN(4)), topology.Client{Lease: b.client.Lease, Connection: r.Uint64N(2)}
		switch r.IntN(11) {
		case 0, 1:
			q := topology.AMQPQueue{AutoDelete: sometimes(), SingleActive: sometimes(), Expires: 1 + r.Uint64N(900)}
			if sometimes() {
				q.Owner = client
			}
			if sometimes() {
				q.MessageTTL, q.DeadLetterExchange = new(r.Uint64N(300)), new("t")
			}
			try(amqptable.KindDeclareQueue, &amqptable.DeclareQueue{Name: name, Client: client, Definition: &q, MaxDeliveries: 2})
			try(topology.KindBind, &topology.Binding{Topic: "t", Queue: name})
		case 2, 3:
			try(amqptable.KindAddConsumer, &amqptable.AddConsumer{Queue: name, AMQPConsumer: amqptable.AMQPConsumer{ConsumerID: queuetable.ConsumerID{Client: client, Number: r.Uint64N(4)}, Exclusive: sometimes()}})
		case 4:
			try(amqptable.KindRemoveConsumers, &amqptable.RemoveConsumers{Client: client, Numbers: []uint64{r.Uint64N(4), r.Uint64N(4)}})
		case 5:
			b.try(queuetable.KindPublish, (&queuetable.Publish{Topic: "t", Messages: [][]byte{body(10)}}).Encode())
		case 6:
			if result := try(amqptable.KindDeliver, &amqptable.Deliver{Queue: name, Client: client, Receivers: []queuetable.Receiver{{MaxMessages: 2, MaxBytes: large}}}); result.Err == nil {
				receipts = append(receipts, receiptsOf(stored.Intact(record.Decode[queuetable.Delivered](result.Data)).Taken)...)
			}
		case 7:
			try(queuetable.KindSettle, &queuetable.Settle{Action: []queuetable.Action{queuetable.Ack, queuetable.Retry, queuetable.Reject}[r.IntN(3)], Receipts: receipts})
		case 8:
			try(amqptable.KindDeleteQueueIf, &amqptable.DeleteQueueIf{Name: name, Client: client, Unused: sometimes(), Empty: sometimes()})
		case 9:
			b.Now += r.Uint64N(400)
			try(queuetable.KindCome, &queuetable.FireTimers{Now: b.Now})
			try(queuetable.KindTrim, &topology.Named{})
		case 10:
			try(amqptable.KindCloseClient, &client)
			if sometimes() {
				b.restartNode()
			}
		}
	}
	require.NotEmpty(t, receipts)
	replay.Check(t, register, b.log.cmds)

	b.restartNode()
	b.Now += 60_000
	b.drain()
	b.requireNoQueues()
}

func TestBodyBytesOfABacklogFromBeforeTheUpgrade(t *testing.T) {
	b := newBrokerAtVersion3(t)
	b.queue("orders", topology.AMQPQueue{})
	bodyBytes := func() uint64 {
		view := b.View()
		defer view.Release()
		queue, _ := topology.Read(view).GetQueue("orders")
		group, _ := topology.Read(view).GetGroup("orders", topology.DefaultGroup)
		return queuetable.BodyBytes(view, &queue, group.Number, new(queuetable.StoredCount(view, group.Number)))
	}

	b.transfer(plainBodies("", "orders", "old"))
	b.Upgrade()
	b.transfer(plainBodies("", "orders", "", "new"))
	require.Equal(t, b.countOf("orders").Bytes, bodyBytes())

	b.do(queuetable.KindSettle, &queuetable.Settle{Queue: "orders", Action: queuetable.Ack, Receipts: b.hold("orders", 1)})
	require.EqualValues(t, len("new"), bodyBytes())
}
