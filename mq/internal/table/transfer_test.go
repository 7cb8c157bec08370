package table

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
	"nekoq/services/testkit/replay"
)

// transferBroker is an exchangeBroker with an AMQP client and a fanout exchange "all".
type transferBroker struct {
	exchangeBroker
	client topology.Client
}

func newTransferBroker(t *testing.T) transferBroker {
	b := transferBroker{exchangeBroker: newExchangeBroker(t)}
	data, _ := b.do(amqptable.KindOpenListener, &amqptable.OpenListener{Node: "n", TTL: 10_000})
	b.client = topology.Client{Lease: stored.Intact(record.Decode[topology.Client](data)).Lease, Connection: 1}
	b.declare("all", topology.Exchange{Type: topology.FanoutExchange})
	return b
}

func declarationOf(client topology.Client, name string, q topology.AMQPQueue) *amqptable.DeclareQueue {
	return &amqptable.DeclareQueue{Name: name, Client: client, Definition: &q}
}

func (b transferBroker) consume(number uint64, queue string, prefetch uint64) {
	b.do(amqptable.KindAddConsumer, &amqptable.AddConsumer{Queue: queue, AMQPConsumer: amqptable.AMQPConsumer{ConsumerID: queuetable.ConsumerID{Client: b.client, Number: number}, Prefetch: prefetch}})
}

func (b transferBroker) queue(name string, q topology.AMQPQueue) {
	b.do(amqptable.KindDeclareQueue, declarationOf(b.client, name, q))
}

func (b transferBroker) bindToAll(queues ...string) {
	for _, queue := range queues {
		b.change(amqptable.ChangeBinding{Topic: "all", Queue: queue})
	}
}

func encodeBodies(exchange, key string, p content.Properties, bodies ...string) (messages [][]byte) {
	for _, body := range bodies {
		messages = append(messages, stored.EncodeMessage(new(stored.Intact(stored.NewAMQPMessage(exchange, key, p.Append(nil), []byte(body))))))
	}
	return messages
}

func plainBodies(exchange, key string, bodies ...string) [][]byte {
	return encodeBodies(exchange, key, content.Properties{}, bodies...)
}

func (b transferBroker) transfer(messages ...[][]byte) queuetable.Transferred {
	b.t.Helper()
	data, _ := b.do(queuetable.KindTransfer, &queuetable.Transfer{Messages: slices.Concat(messages...)})
	return stored.Intact(record.Decode[queuetable.Transferred](data))
}

// contents returns the bodies of a queue's messages, ready or not, and the reasons of its dead letters.
func (b transferBroker) contents(queue string) (bodies, reasons []string) {
	view := b.View()
	defer view.Release()
	g, _ := topology.Read(view).GetGroup(queue, topology.DefaultGroup)
	require.NoError(b.t, queuetable.ScanMessages(view, g.Number, nil, func(_ []byte, m queuetable.QueuedMessage) bool {
		bodies = append(bodies, string(stored.Intact(stored.DecodeMessage(m.Message)).Data))
		return true
	}))
	require.NoError(b.t, queuetable.ScanDead(view, g.Number, stored.ID{}, func(_ stored.ID, d queuetable.DeadLetter) bool {
		reasons = append(reasons, d.Reason)
		return true
	}))
	require.Len(b.t, bodies, int(queuetable.StoredCount(view, g.Number).Messages))
	return bodies, reasons
}

func (b transferBroker) expect(queue string, want ...string) {
	b.t.Helper()
	bodies, _ := b.contents(queue)
	require.Equal(b.t, want, bodies, queue)
}

func (b transferBroker) hold(queue string, messages uint64) []queuetable.Receipt {
	data, _ := b.do(queuetable.KindTake, &queuetable.Take{Queue: queue, Workers: []queuetable.Worker{{MaxMessages: messages, MaxBytes: large}}})
	return receiptsOf(stored.Intact(record.Decode[queuetable.Taken](data)))
}

// deleteQueues checks that nothing outlives the queues.
func (b transferBroker) deleteQueues() {
	b.topology().AscendQueues("", func(name string, _ topology.Queue) bool {
		b.do(topology.KindDeleteQueue, &topology.Named{Name: name})
		return true
	})
	b.drain()
	for _, table := range []state.TableID{queuetable.Messages, queuetable.Held, queuetable.Bodies, queuetable.Refs, queuetable.Dead, queuetable.Counts, queuetable.Forwards, queuetable.ForwardTotals} {
		require.Zero(b.t, b.Rows(table), "table %#x", table)
	}
}

func deadLetteringTo(queue string, q topology.AMQPQueue) topology.AMQPQueue {
	q.DeadLetterExchange, q.DeadLetterKey = new(topology.DefaultExchange), &queue
	return q
}

func TestTransferStopsBeforeAMessageThatItCannotPublish(t *testing.T) {
	b := newTransferBroker(t)
	b.declare("inner", topology.Exchange{Internal: true})
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "guarded", Spec: topology.TopicSpec{Producers: []string{"shop"}}})
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "small", Spec: topology.TopicSpec{MaxMessageBytes: 5}})
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "log", Spec: topology.TopicSpec{Log: true}})
	good := slices.Concat(plainBodies("", "q", "a"), plainBodies("t", "", "b"), plainBodies("", "nobody", "-"), plainBodies("", "q", "c"))

	for exchange, text := range map[string]string{
		"missing": "no exchange 'missing'", "inner": "internal exchange", "guarded": "producer groups", "small": "message size", "log": "event log",
	} {
		bad := plainBodies(exchange, "", "-")
		require.Equal(t, []queuetable.Outcome{queuetable.OutcomeRouted, queuetable.OutcomeRouted, queuetable.OutcomeUnrouted, queuetable.OutcomeRouted}, b.transfer(good, bad, good).Outcomes)

		acks := []queuetable.Settle{{Receipts: b.hold("q", 3)}}
		b.rejects(queuetable.KindTransfer, &queuetable.Transfer{Settles: acks, Messages: slices.Concat(bad, good)}, text)
		b.rejects(queuetable.KindTransfer, &queuetable.Transfer{Settles: acks, Messages: slices.Concat(good, bad), Atomic: true}, text)
		b.expect("q", "a", "b", "c")
		b.do(queuetable.KindTransfer, &queuetable.Transfer{Settles: acks})
	}
}

func TestAFullQueueRejectsOnlyForItself(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("one", deadLetteringTo("r", topology.AMQPQueue{MaxLength: new(uint64(1)), Overflow: topology.RejectPublishDLX}))
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "two", Spec: topology.QueueSpec{MaxMessages: 2}})
	b.bindToAll("one", "q", "two")
	messages := plainBodies("all", "", "a", "b", "c")

	b.rejects(queuetable.KindTransfer, &queuetable.Transfer{Messages: messages, Atomic: true}, `queue "one" is full: its x-max-length is 1`)
	require.Equal(t, queuetable.Transferred{Outcomes: []queuetable.Outcome{queuetable.OutcomeRouted, queuetable.OutcomeOverflow, queuetable.OutcomePartlyFull}, FullQueue: "two"}, b.transfer(messages))
	b.drain()
	b.expect("one", "a")
	b.expect("two", "a", "b")
	b.expect("q", "a", "b", "c")
	b.expect("r", "b", "c")

	native, _ := b.Try(queuetable.KindPublish, (&queuetable.Publish{Topic: "all", Messages: [][]byte{body(1)}}).Encode())
	require.ErrorContains(t, native.Err, "x-max-length")
	b.deleteQueues()
}

func TestTransferToManyQueuesStopsAtItsBudget(t *testing.T) {
	const queues = 10_000
	b := newTransferBroker(t)
	for i := range queues {
		b.do(topology.KindSetQueue, &topology.SetQueue{Name: fmt.Sprint(i)})
		b.bindToAll(fmt.Sprint(i))
	}

	messages := slices.Repeat(plainBodies("all", "", "a"), 20)
	b.rejects(queuetable.KindTransfer, &queuetable.Transfer{Messages: messages, Atomic: true}, "commit more often")
	require.Len(t, b.transfer(messages).Outcomes, 2)
	require.Equal(t, []int{2 * queues, 2}, []int{b.Rows(queuetable.Messages), b.Rows(queuetable.Bodies)})
	b.expect("9999", "a", "a")
}

func TestEachQueueLimitsPriorities(t *testing.T) {
	b := newTransferBroker(t)
	b.do(streamtable.KindSetStream, &streamtable.SetStream{Spec: topology.TopicSpec{KeepMessages: 5}, Stream: topology.Stream{Name: "S", Subjects: []string{"S.>"}}})
	for name, limit := range map[string]uint8{"none": 0, "low": 2, "full": 255} {
		b.queue(name, topology.AMQPQueue{MaxPriority: limit})
		b.change(amqptable.ChangeBinding{Topic: "S", Queue: name, Key: "#"})
	}
	b.change(amqptable.ChangeBinding{Topic: "S", Queue: "r", Key: "#"})

	for _, priority := range []byte{200, 1, 2, 9, 254, 255} { // the stream's limit removes the first from every queue
		b.transfer(encodeBodies("S", "k", content.Properties{content.Priority: {priority}}, fmt.Sprint(priority)))
	}
	b.expect("none", "1", "2", "9", "254", "255")
	b.expect("low", "2", "9", "254", "255", "1")
	b.expect("r", "9", "254", "255", "2", "1")
	b.expect("full", "255", "254", "9", "2", "1")
	require.Len(t, b.hold("full", 9), 5)
}

func TestLengthLimitsCountReadyMessages(t *testing.T) {
	for _, q := range []topology.AMQPQueue{{MaxLength: new(uint64(2))}, {MaxLengthBytes: new(uint64(4))}} {
		b := newTransferBroker(t)
		b.queue("short", deadLetteringTo("r", q))
		b.bindToAll("short")
		b.transfer(plainBodies("all", "", "aa"))
		held := b.hold("short", 1)

		b.transfer(plainBodies("all", "", "bb", "cc", "dd"))
		b.expect("short", "aa", "cc", "dd")
		b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Retry, Receipts: held})
		b.expect("short", "cc", "dd")

		b.Apply(queuetable.KindPublish, (&queuetable.Publish{Topic: "all", After: 100, Messages: [][]byte{body(2)}}).Encode())
		b.pass(100)
		b.drain()
		b.expect("short", "dd", "xx")
		b.expect("r", "bb", "aa", "cc")
	}
}

func TestMessagesThatDieOnArrivalKeepTheirOrderAcrossExchanges(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("instant", deadLetteringTo("r", topology.AMQPQueue{MessageTTL: new(uint64(0))}))
	b.bindToAll("instant")

	b.transfer(plainBodies("", "instant", "a"), plainBodies("all", "", "b"), plainBodies("", "instant", "c"))
	b.drain()
	b.expect("r", "a", "b", "c")
}

func TestLengthLimitsSpareWhatConsumersWillTake(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("limited", topology.AMQPQueue{MaxLength: new(uint64(1))})
	b.queue("rejecting", topology.AMQPQueue{MaxLength: new(uint64(0)), Overflow: topology.RejectPublish})
	b.queue("stalled", topology.AMQPQueue{MaxLength: new(uint64(1))})
	b.consume(1, "limited", 2)
	b.consume(2, "rejecting", 1)
	b.consume(3, "stalled", 0)
	b.bindToAll("limited", "rejecting", "stalled")

	b.transfer(plainBodies("all", "", "a", "b", "c", "d"))
	b.expect("limited", "a", "b", "d")
	b.expect("rejecting", "a")
	b.expect("stalled", "a", "b", "c", "d")

	b.do(queuetable.KindTransfer, &queuetable.Transfer{Settles: []queuetable.Settle{{Receipts: b.hold("rejecting", 1)}}, Messages: plainBodies("", "rejecting", "e", "f")})
	b.expect("rejecting", "e")

	b.pass(queuetable.DeliveryGrace)
	b.drain()
	b.expect("stalled", "d")
	require.Zero(t, b.Rows(queuetable.Due))

	b.do(amqptable.KindRemoveConsumers, &amqptable.RemoveConsumers{Client: b.client, Numbers: []uint64{1}})
	b.expect("limited", "d")
}

func TestDeadLettersThatCannotBeForwardedStayWithTheirQueue(t *testing.T) {
	b, expires := newTransferBroker(t), topology.AMQPQueue{MessageTTL: new(uint64(0))}
	b.queue("full", topology.AMQPQueue{MaxLength: new(uint64(0)), Overflow: topology.RejectPublish})
	b.queue("blocked", deadLetteringTo("full", expires))
	b.queue("dangling", topology.AMQPQueue{MessageTTL: new(uint64(0)), DeadLetterExchange: new("later")})
	b.queue("deleted", deadLetteringTo("r", expires))
	b.bindToAll("blocked", "dangling", "deleted")

	b.transfer(plainBodies("all", "", "a"))
	b.do(topology.KindDeleteQueue, &topology.Named{Name: "deleted"})
	b.drain()
	b.expect("r", "a")
	for queue, problem := range map[string]string{
		"blocked": "a queue of the dead-letter exchange is full", "dangling": "the dead-letter exchange does not exist",
	} {
		_, reasons := b.contents(queue)
		require.Equal(t, []string{"expired; not forwarded: " + problem}, reasons)
	}

	b.declare("later", topology.Exchange{Internal: true})
	b.change(amqptable.ChangeBinding{Topic: "later", Queue: "q", Key: "#"})
	b.do(queuetable.KindRedrive, &queuetable.Redrive{Queue: "dangling", Limit: 1})
	b.drain()
	b.expect("q", "a")
	b.deleteQueues()
}

func TestRejectedMessageKeepsItsBodyWhenTheForwardingListIsFull(t *testing.T) {
	const size = 4 << 20
	b := newTransferBroker(t)
	for i := range queuetable.MaxForwardBytes / size {
		b.queue(fmt.Sprint(i), deadLetteringTo("r", topology.AMQPQueue{MaxLength: new(uint64(0)), Overflow: topology.RejectPublishDLX}))
		b.bindToAll(fmt.Sprint(i))
	}
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "0", Change: true, Spec: topology.QueueSpec{MaxBytes: 1}})
	b.transfer(plainBodies("all", "", strings.Repeat("x", size)))

	b.transfer(plainBodies("all", "", "a"))
	b.do(queuetable.KindCome, &queuetable.FireTimers{Now: b.Now})
	_, trimmed := b.contents("0")
	require.Empty(t, trimmed)
	_, kept := b.contents("1")
	require.Equal(t, []string{"maxlen; not forwarded: too many dead letters are waiting"}, kept)
}

func TestMessagesFitIntoSequenceNumbers(t *testing.T) {
	const n = 2*queuetable.MaxPublish + 1
	b := newTransferBroker(t)
	b.do(streamtable.KindSetStream, &streamtable.SetStream{Spec: topology.TopicSpec{KeepMessages: 2 * n}, Stream: topology.Stream{Name: "S", Subjects: []string{"S.>"}}})
	b.do(topology.KindBind, &topology.Binding{Topic: "S", Queue: "q"})
	b.queue("instant", deadLetteringTo("q", topology.AMQPQueue{MessageTTL: new(uint64(0))}))

	b.do(queuetable.KindTransfer, &queuetable.Transfer{Messages: slices.Repeat(plainBodies("S", "k", "a"), n), Atomic: true})
	b.transfer(slices.Repeat(plainBodies("", "q", "b"), n))
	b.transfer(slices.Repeat(plainBodies("", "instant", "c"), n))
	b.drain()
	b.expect("q", strings.Split(strings.Repeat("a", n)+strings.Repeat("b", n)+strings.Repeat("c", n), "")...)

	view := b.View()
	defer view.Release()
	view.Scan(queuetable.Messages, nil, nil, func(k, _ []byte) bool {
		require.Less(t, queuetable.MessageID(k).Place, uint32(queuetable.MaxPublish))
		require.LessOrEqual(t, queuetable.MessageID(k).Revision, view.Revision())
		return true
	})
}

func TestDeadLetterCyclesEnd(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("a", topology.AMQPQueue{MaxLength: new(uint64(0)), DeadLetterExchange: new("all")})
	b.queue("b", topology.AMQPQueue{MessageTTL: new(uint64(0)), DeadLetterExchange: new("all")})
	b.bindToAll("a", "b", "r")

	b.transfer(plainBodies("", "a", "m"))
	b.drain()
	b.expect("r", "m", "m")
	b.deleteQueues()
}

func TestForwardingKeepsItsBudgetAndOrder(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("wait", deadLetteringTo("r", topology.AMQPQueue{MessageTTL: new(uint64(1000))}))
	var bodies []string
	for i := range 12 {
		bodies = append(bodies, strings.Repeat(string(rune('a'+i)), large))
		b.transfer(plainBodies("", "wait", bodies[i]))
	}

	b.pass(1000)
	require.Less(t, b.drain(), state.CommandBudget+overshoot)
	forwarded, _ := b.contents("r")
	require.True(t, slices.Equal(bodies, forwarded))
	b.deleteQueues()
}

// A random log leaves no row behind, and has the same results after restarts.
func TestReplayTransfers(t *testing.T) {
	r, s := rand.New(rand.NewPCG(1, 1)), &script{}
	b := transferBroker{exchangeBroker: exchangeBroker{&broker{meter.Open(t, register), t}}}
	do := func(kind command.Kind, payload []byte) []byte {
		s.wall = b.Now
		s.addBytes(kind, payload)
		result, _ := b.Try(kind, payload)
		return result.Data
	}

	do(state.KindClusterVersion, state.SetClusterVersion(clusterversion.AMQP).Payload)
	client := stored.Intact(record.Decode[topology.Client](do(amqptable.KindOpenListener, record.Encode(&amqptable.OpenListener{Node: "n", TTL: 10_000}))))
	do(amqptable.KindDeclareExchange, record.Encode(&amqptable.DeclareExchange{Name: "all", Exchange: topology.Exchange{Type: topology.FanoutExchange}}))
	for i, q := range []topology.AMQPQueue{
		deadLetteringTo("1", topology.AMQPQueue{MaxLength: new(uint64(3)), MaxPriority: 255}),
		deadLetteringTo("2", topology.AMQPQueue{MaxLengthBytes: new(uint64(9000)), MessageTTL: new(uint64(500))}),
		deadLetteringTo("3", topology.AMQPQueue{MaxLength: new(uint64(2)), Overflow: topology.RejectPublishDLX}),
		{MaxLengthBytes: new(uint64(9000)), Overflow: topology.RejectPublish, DeadLetterExchange: new("all")},
	} {
		do(amqptable.KindDeclareQueue, record.Encode(declarationOf(client, fmt.Sprint(i), q)))
		do(amqptable.KindChangeBinding, record.Encode(&amqptable.ChangeBinding{Topic: "all", Queue: fmt.Sprint(i)}))
	}

	var held []queuetable.Receipt
	for range 60 {
		settled := r.IntN(len(held) + 1)
		p := queuetable.Transfer{Atomic: r.IntN(8) == 0, Settles: []queuetable.Settle{{Action: queuetable.Action(r.IntN(4)), Receipts: held[:settled]}}}
		for range r.IntN(5) {
			properties := content.Properties{content.Priority: {byte(253 + r.IntN(3))}, content.Expiration: fmt.Append(nil, 300*r.IntN(4))}
			exchange := []string{"", "all"}[r.IntN(2)]
			p.Messages = append(p.Messages, encodeBodies(exchange, fmt.Sprint(r.IntN(4)), properties, strings.Repeat("x", r.IntN(4000)))...)
		}
		do(queuetable.KindTransfer, record.Encode(&p))

		taken := do(queuetable.KindTake, record.Encode(randomTake(r, fmt.Sprint(r.IntN(4)), topology.DefaultGroup)))
		held = append(held[settled:], receiptsOf(stored.Intact(record.Decode[queuetable.Taken](taken)))...)
		do(queuetable.KindRedrive, record.Encode(&queuetable.Redrive{Queue: fmt.Sprint(r.IntN(4)), Limit: 1}))
		b.Now += r.Uint64N(200)
		do(queuetable.KindCome, record.Encode(&queuetable.FireTimers{Now: b.Now}))
	}

	require.NotZero(t, b.Rows(queuetable.Dead))
	b.deleteQueues()
	replay.Check(t, register, s.cmds)
}
