package table

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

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
	client Client
	log    script
}

func newQueueBroker(t *testing.T) *queueBroker {
	machine := meter.Open(t, func(reg *state.Registry) {
		register(reg)
		reg.Handle(kindSetCycle, "set_cycle", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
			tx.Put(Numbers, []byte(cycleKey), cmd.Payload)
			return nil, nil
		})
	})

	b := &queueBroker{broker: broker{machine, t}}
	b.try(state.KindClusterVersion, state.SetClusterVersion(AMQPVersion).Payload)
	b.try(KindSetTopic, record.Encode(&SetTopic{Name: "t"}))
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
	b.client = intact(record.Decode[Client](b.try(KindOpenListener, record.Encode(&OpenListener{Node: "n", TTL: 10_000})).Data))
}

// declare creates a queue that is bound to the topic, and returns the number of its group.
func (b *queueBroker) declare(name string, q AMQPQueue) uint64 {
	b.do(KindDeclareQueue, &DeclareQueue{Name: name, Client: b.client, Definition: &q})
	b.do(KindBind, &Binding{Topic: "t", Queue: name})

	view := b.View()
	defer view.Release()
	group, _ := ReadTopology(view).GetGroup(name, DefaultGroup)
	return group.Number
}

func (b *queueBroker) use(group uint64) QueueUse {
	view := b.View()
	defer view.Release()
	return readUse(view, group)
}

func (b *queueBroker) requireNoQueues() {
	b.t.Helper()
	for _, table := range []state.TableID{Queues, Groups, Bindings, Messages, Held, Bodies, Counts, Due, Leaving, AMQPConsumers, QueueUses, Owned} {
		require.Zero(b.t, b.Rows(table), "table %#x", table)
	}
}

func TestTemporaryQueuesShareTheirCleanup(t *testing.T) {
	b := newQueueBroker(t)
	b.declare("empty", AMQPQueue{Owner: b.client, Expires: 5000})
	b.do(KindCloseClient, &b.client)
	b.requireNoQueues()

	for i := range maxTrimmed {
		b.declare(fmt.Sprint(i), AMQPQueue{Owner: b.client})
	}
	b.send(KindPublish, 1, 10, 0)
	b.do(KindCloseClient, &b.client)
	b.do(KindTrim, &Named{})
	b.requireNoQueues()
	require.Zero(t, b.Rows(RetiredNumbers))
}

func TestEndedLeaseReleasesItsClientsInBatches(t *testing.T) {
	b := newQueueBroker(t)
	old := b.client
	b.declare("own", AMQPQueue{Owner: old})
	b.declare("shared", AMQPQueue{AutoDelete: true})
	for i := range uint64(maxRowsPerCommand + 10) {
		b.do(KindAddConsumer, &AddConsumer{"shared", AMQPConsumer{ConsumerID: ConsumerID{Client{old.Lease, i}, 1}}})
	}

	b.restartNode()
	require.Equal(t, 11, b.Rows(Owned))
	require.Error(t, b.try(KindAddConsumer, record.Encode(&AddConsumer{"shared", AMQPConsumer{ConsumerID: ConsumerID{old, 2}}})).Err)
	require.Error(t, b.try(KindDeclareQueue, record.Encode(&DeclareQueue{Name: "late", Client: old, Definition: &AMQPQueue{Owner: old}})).Err)
	b.drain()
	b.requireNoQueues()
}

func TestNextActiveConsumerIsChosenByPriorityAndAge(t *testing.T) {
	b := newQueueBroker(t)
	group := b.declare("q", AMQPQueue{SingleActive: true})
	for i, priority := range []int64{0, -1, 0, 5, 0} {
		number := uint64(i + 1)
		b.do(KindAddConsumer, &AddConsumer{"q", AMQPConsumer{ConsumerID: ConsumerID{b.client, number}, Priority: priority, Prefetch: number}})
	}
	require.ErrorContains(t, b.try(KindTake, record.Encode(&Take{Queue: "q"})).Err, "single active")

	for i, number := range []uint64{1, 4, 3, 5, 2} {
		require.Equal(t, QueueUse{Consumers: uint64(5 - i), Prefetch: number, Active: ConsumerID{b.client, number}}, b.use(group))
		b.do(KindRemoveConsumers, &RemoveConsumers{b.client, []uint64{number, number}})
	}
	require.Zero(t, b.use(group))
}

func TestGroupNumbersAreReusedOnlyWhenThatIsSafe(t *testing.T) {
	b := newQueueBroker(t)
	remove := func(name string) { b.do(KindDeleteQueue, &Named{Name: name}) }

	b.declare("prepared", AMQPQueue{})
	b.send(KindPrepare, 1, 10, 0)
	remove("prepared")
	b.declare("delayed", AMQPQueue{})
	b.send(KindPublish, 1, 10, 1000)
	remove("delayed")
	for _, name := range []string{"alive", "leaving", "just deleted"} {
		b.declare(name, AMQPQueue{})
	}

	free := b.declare("q", AMQPQueue{Expires: 1000})
	b.send(KindPublish, 1, 10, 0)
	stale := b.take(DefaultGroup)
	remove("q")
	b.drain()
	remove("leaving")

	b.Apply(kindSetCycle, binary.BigEndian.AppendUint64(nil, cyclicNumbers-1))
	remove("just deleted")
	require.EqualValues(t, 1<<32-2, b.declare("last", AMQPQueue{}))
	require.Equal(t, free, b.declare("q", AMQPQueue{}))

	b.Now += 1000
	b.drain()
	b.send(KindPublish, 1, 10, 0)
	require.Len(t, b.take(DefaultGroup), 1)
	b.do(KindSettle, &Settle{Receipts: stale})
	count := b.count(DefaultGroup)
	require.Equal(t, Count{Messages: 1, Bytes: count.Bytes, Held: 1, Published: 1, Taken: 1}, count)
}

func TestRandomQueueLifecyclesReplayAndLeaveNothing(t *testing.T) {
	b, r := newQueueBroker(t), rand.New(rand.NewPCG(1, 2))
	try := func(kind command.Kind, p record.Fields) state.Result { return b.try(kind, record.Encode(p)) }
	sometimes := func() bool { return r.IntN(3) == 0 }

	var receipts []Receipt
	for range 700 {
		name, client := fmt.Sprint(r.IntN(4)), Client{b.client.Lease, r.Uint64N(2)}
		switch r.IntN(11) {
		case 0, 1:
			q := AMQPQueue{AutoDelete: sometimes(), SingleActive: sometimes(), Expires: 1 + r.Uint64N(900)}
			if sometimes() {
				q.Owner = client
			}
			if sometimes() {
				q.MessageTTL, q.DeadLetterExchange = new(r.Uint64N(300)), new("t")
			}
			try(KindDeclareQueue, &DeclareQueue{Name: name, Client: client, Definition: &q, MaxDeliveries: 2})
			try(KindBind, &Binding{Topic: "t", Queue: name})
		case 2, 3:
			try(KindAddConsumer, &AddConsumer{name, AMQPConsumer{ConsumerID: ConsumerID{client, r.Uint64N(4)}, Exclusive: sometimes()}})
		case 4:
			try(KindRemoveConsumers, &RemoveConsumers{client, []uint64{r.Uint64N(4), r.Uint64N(4)}})
		case 5:
			b.try(KindPublish, (&Publish{Topic: "t", Messages: [][]byte{body(10)}}).Encode())
		case 6:
			if result := try(KindDeliver, &Deliver{Queue: name, Client: client, Receivers: []Receiver{{MaxMessages: 2, MaxBytes: large}}}); result.Err == nil {
				receipts = append(receipts, receiptsOf(intact(record.Decode[Delivered](result.Data)).Taken)...)
			}
		case 7:
			try(KindSettle, &Settle{Action: []Action{Ack, Retry, Reject}[r.IntN(3)], Receipts: receipts})
		case 8:
			try(KindDeleteQueueIf, &DeleteQueueIf{Name: name, Client: client, Unused: sometimes(), Empty: sometimes()})
		case 9:
			b.Now += r.Uint64N(400)
			try(KindCome, &FireTimers{Now: b.Now})
			try(KindTrim, &Named{})
		case 10:
			try(KindCloseClient, &client)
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
