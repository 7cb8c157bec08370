package table

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/content"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/meter"
	"nekoq/services/testkit/replay"
)

// transferBroker is an exchangeBroker with an AMQP client and a fanout exchange "all".
type transferBroker struct {
	exchangeBroker
	client Client
}

func newTransferBroker(t *testing.T) transferBroker {
	b := transferBroker{exchangeBroker: newExchangeBroker(t)}
	data, _ := b.do(KindOpenListener, &OpenListener{Node: "n", TTL: 10_000})
	b.client = Client{Lease: intact(record.Decode[Client](data)).Lease, Connection: 1}
	b.declare("all", Exchange{Type: FanoutExchange})
	return b
}

func declarationOf(client Client, name string, q AMQPQueue) *DeclareQueue {
	return &DeclareQueue{Name: name, Client: client, Definition: &q}
}

func (b transferBroker) consume(number uint64, queue string, prefetch uint64) {
	b.do(KindAddConsumer, &AddConsumer{queue, AMQPConsumer{ConsumerID: ConsumerID{b.client, number}, Prefetch: prefetch}})
}

func (b transferBroker) queue(name string, q AMQPQueue) {
	b.do(KindDeclareQueue, declarationOf(b.client, name, q))
}

func (b transferBroker) bindToAll(queues ...string) {
	for _, queue := range queues {
		b.change(ChangeBinding{Topic: "all", Queue: queue})
	}
}

func encodeBodies(exchange, key string, p content.Properties, bodies ...string) (messages [][]byte) {
	for _, body := range bodies {
		messages = append(messages, EncodeMessage(new(intact(NewAMQPMessage(exchange, key, p.Append(nil), []byte(body))))))
	}
	return messages
}

func plainBodies(exchange, key string, bodies ...string) [][]byte {
	return encodeBodies(exchange, key, content.Properties{}, bodies...)
}

func (b transferBroker) transfer(messages ...[][]byte) Transferred {
	b.t.Helper()
	data, _ := b.do(KindTransfer, &Transfer{Messages: slices.Concat(messages...)})
	return intact(record.Decode[Transferred](data))
}

// contents returns the bodies of a queue's messages, ready or not, and the reasons of its dead letters.
func (b transferBroker) contents(queue string) (bodies, reasons []string) {
	view := b.View()
	defer view.Release()
	g, _ := ReadTopology(view).GetGroup(queue, DefaultGroup)
	require.NoError(b.t, ScanMessages(view, g.Number, nil, func(_ []byte, m QueuedMessage) bool {
		bodies = append(bodies, string(intact(DecodeMessage(m.Message)).Data))
		return true
	}))
	require.NoError(b.t, ScanDead(view, g.Number, ID{}, func(_ ID, d DeadLetter) bool {
		reasons = append(reasons, d.Reason)
		return true
	}))
	require.Len(b.t, bodies, int(storedCount(view, g.Number).Messages))
	return bodies, reasons
}

func (b transferBroker) expect(queue string, want ...string) {
	b.t.Helper()
	bodies, _ := b.contents(queue)
	require.Equal(b.t, want, bodies, queue)
}

func (b transferBroker) hold(queue string, messages uint64) []Receipt {
	data, _ := b.do(KindTake, &Take{Queue: queue, Workers: []Worker{{MaxMessages: messages, MaxBytes: large}}})
	return receiptsOf(intact(record.Decode[Taken](data)))
}

// deleteQueues checks that nothing outlives the queues.
func (b transferBroker) deleteQueues() {
	b.topology().AscendQueues("", func(name string, _ Queue) bool {
		b.do(KindDeleteQueue, &Named{Name: name})
		return true
	})
	b.drain()
	for _, table := range []state.TableID{Messages, Held, Bodies, Refs, Dead, Counts, Forwards, ForwardTotals} {
		require.Zero(b.t, b.Rows(table), "table %#x", table)
	}
}

func deadLetteringTo(queue string, q AMQPQueue) AMQPQueue {
	q.DeadLetterExchange, q.DeadLetterKey = new(DefaultExchange), &queue
	return q
}

func TestTransferStopsBeforeAMessageThatItCannotPublish(t *testing.T) {
	b := newTransferBroker(t)
	b.declare("inner", Exchange{Internal: true})
	b.do(KindSetTopic, &SetTopic{Name: "guarded", Spec: TopicSpec{Producers: []string{"shop"}}})
	b.do(KindSetTopic, &SetTopic{Name: "small", Spec: TopicSpec{MaxMessageBytes: 5}})
	b.do(KindSetTopic, &SetTopic{Name: "log", Spec: TopicSpec{Log: true}})
	good := slices.Concat(plainBodies("", "q", "a"), plainBodies("t", "", "b"), plainBodies("", "nobody", "-"), plainBodies("", "q", "c"))

	for exchange, text := range map[string]string{
		"missing": "no exchange 'missing'", "inner": "internal exchange", "guarded": "producer groups", "small": "message size", "log": "event log",
	} {
		bad := plainBodies(exchange, "", "-")
		require.Equal(t, []Outcome{OutcomeRouted, OutcomeRouted, OutcomeUnrouted, OutcomeRouted}, b.transfer(good, bad, good).Outcomes)

		acks := []Settle{{Receipts: b.hold("q", 3)}}
		b.rejects(KindTransfer, &Transfer{Settles: acks, Messages: slices.Concat(bad, good)}, text)
		b.rejects(KindTransfer, &Transfer{Settles: acks, Messages: slices.Concat(good, bad), Atomic: true}, text)
		b.expect("q", "a", "b", "c")
		b.do(KindTransfer, &Transfer{Settles: acks})
	}
}

func TestAFullQueueRejectsOnlyForItself(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("one", deadLetteringTo("r", AMQPQueue{MaxLength: new(uint64(1)), Overflow: RejectPublishDLX}))
	b.do(KindSetQueue, &SetQueue{Name: "two", Spec: QueueSpec{MaxMessages: 2}})
	b.bindToAll("one", "q", "two")
	messages := plainBodies("all", "", "a", "b", "c")

	b.rejects(KindTransfer, &Transfer{Messages: messages, Atomic: true}, `queue "one" is full: its x-max-length is 1`)
	require.Equal(t, Transferred{[]Outcome{OutcomeRouted, OutcomeOverflow, OutcomeFull}, "two"}, b.transfer(messages))
	b.drain()
	b.expect("one", "a")
	b.expect("two", "a", "b")
	b.expect("q", "a", "b", "c")
	b.expect("r", "b", "c")

	native, _ := b.Try(KindPublish, (&Publish{Topic: "all", Messages: [][]byte{body(1)}}).Encode())
	require.ErrorContains(t, native.Err, "x-max-length")
	b.deleteQueues()
}

func TestTransferToManyQueuesStopsAtItsBudget(t *testing.T) {
	const queues = 10_000
	b := newTransferBroker(t)
	for i := range queues {
		b.do(KindSetQueue, &SetQueue{Name: fmt.Sprint(i)})
		b.bindToAll(fmt.Sprint(i))
	}

	messages := slices.Repeat(plainBodies("all", "", "a"), 20)
	b.rejects(KindTransfer, &Transfer{Messages: messages, Atomic: true}, "commit more often")
	require.Len(t, b.transfer(messages).Outcomes, 2)
	require.Equal(t, []int{2 * queues, 2}, []int{b.Rows(Messages), b.Rows(Bodies)})
	b.expect("9999", "a", "a")
}

func TestEachQueueLimitsPriorities(t *testing.T) {
	b := newTransferBroker(t)
	b.do(KindSetStream, &SetStream{Spec: TopicSpec{KeepMessages: 5}, Stream: Stream{Name: "S", Subjects: []string{"S.>"}}})
	for name, limit := range map[string]uint8{"none": 0, "low": 2, "full": 255} {
		b.queue(name, AMQPQueue{MaxPriority: limit})
		b.change(ChangeBinding{Topic: "S", Queue: name, Key: "#"})
	}
	b.change(ChangeBinding{Topic: "S", Queue: "r", Key: "#"})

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
	for _, q := range []AMQPQueue{{MaxLength: new(uint64(2))}, {MaxLengthBytes: new(uint64(4))}} {
		b := newTransferBroker(t)
		b.queue("short", deadLetteringTo("r", q))
		b.bindToAll("short")
		b.transfer(plainBodies("all", "", "aa"))
		held := b.hold("short", 1)

		b.transfer(plainBodies("all", "", "bb", "cc", "dd"))
		b.expect("short", "aa", "cc", "dd")
		b.do(KindSettle, &Settle{Action: Retry, Receipts: held})
		b.expect("short", "cc", "dd")

		b.Apply(KindPublish, (&Publish{Topic: "all", After: 100, Messages: [][]byte{body(2)}}).Encode())
		b.pass(100)
		b.drain()
		b.expect("short", "dd", "xx")
		b.expect("r", "bb", "aa", "cc")
	}
}

func TestMessagesThatDieOnArrivalKeepTheirOrderAcrossExchanges(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("instant", deadLetteringTo("r", AMQPQueue{MessageTTL: new(uint64(0))}))
	b.bindToAll("instant")

	b.transfer(plainBodies("", "instant", "a"), plainBodies("all", "", "b"), plainBodies("", "instant", "c"))
	b.drain()
	b.expect("r", "a", "b", "c")
}

func TestLengthLimitsSpareWhatConsumersWillTake(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("limited", AMQPQueue{MaxLength: new(uint64(1))})
	b.queue("rejecting", AMQPQueue{MaxLength: new(uint64(0)), Overflow: RejectPublish})
	b.queue("stalled", AMQPQueue{MaxLength: new(uint64(1))})
	b.consume(1, "limited", 2)
	b.consume(2, "rejecting", 1)
	b.consume(3, "stalled", 0)
	b.bindToAll("limited", "rejecting", "stalled")

	b.transfer(plainBodies("all", "", "a", "b", "c", "d"))
	b.expect("limited", "a", "b", "d")
	b.expect("rejecting", "a")
	b.expect("stalled", "a", "b", "c", "d")

	b.do(KindTransfer, &Transfer{Settles: []Settle{{Receipts: b.hold("rejecting", 1)}}, Messages: plainBodies("", "rejecting", "e", "f")})
	b.expect("rejecting", "e")

	b.pass(deliveryGrace)
	b.drain()
	b.expect("stalled", "d")
	require.Zero(t, b.Rows(Due))

	b.do(KindRemoveConsumers, &RemoveConsumers{Client: b.client, Numbers: []uint64{1}})
	b.expect("limited", "d")
}

func TestDeadLettersThatCannotBeForwardedStayWithTheirQueue(t *testing.T) {
	b, expires := newTransferBroker(t), AMQPQueue{MessageTTL: new(uint64(0))}
	b.queue("full", AMQPQueue{MaxLength: new(uint64(0)), Overflow: RejectPublish})
	b.queue("blocked", deadLetteringTo("full", expires))
	b.queue("dangling", AMQPQueue{MessageTTL: new(uint64(0)), DeadLetterExchange: new("later")})
	b.queue("deleted", deadLetteringTo("r", expires))
	b.bindToAll("blocked", "dangling", "deleted")

	b.transfer(plainBodies("all", "", "a"))
	b.do(KindDeleteQueue, &Named{Name: "deleted"})
	b.drain()
	b.expect("r", "a")
	for queue, problem := range map[string]string{
		"blocked": "a queue of the dead-letter exchange is full", "dangling": "the dead-letter exchange does not exist",
	} {
		_, reasons := b.contents(queue)
		require.Equal(t, []string{"expired; not forwarded: " + problem}, reasons)
	}

	b.declare("later", Exchange{Internal: true})
	b.change(ChangeBinding{Topic: "later", Queue: "q", Key: "#"})
	b.do(KindRedrive, &Redrive{Queue: "dangling", Limit: 1})
	b.drain()
	b.expect("q", "a")
	b.deleteQueues()
}

func TestRejectedMessageKeepsItsBodyWhenTheForwardingListIsFull(t *testing.T) {
	const size = 4 << 20
	b := newTransferBroker(t)
	for i := range maxForwardBytes / size {
		b.queue(fmt.Sprint(i), deadLetteringTo("r", AMQPQueue{MaxLength: new(uint64(0)), Overflow: RejectPublishDLX}))
		b.bindToAll(fmt.Sprint(i))
	}
	b.do(KindSetQueue, &SetQueue{Name: "0", Change: true, Spec: QueueSpec{MaxBytes: 1}})
	b.transfer(plainBodies("all", "", strings.Repeat("x", size)))

	b.transfer(plainBodies("all", "", "a"))
	b.do(KindCome, &FireTimers{Now: b.Now})
	_, trimmed := b.contents("0")
	require.Empty(t, trimmed)
	_, kept := b.contents("1")
	require.Equal(t, []string{"maxlen; not forwarded: too many dead letters are waiting"}, kept)
}

func TestRetainedMessagesFitIntoSequenceNumbers(t *testing.T) {
	const n = MaxPublish + 1
	b := newTransferBroker(t)
	b.do(KindSetStream, &SetStream{Spec: TopicSpec{KeepMessages: 2 * n}, Stream: Stream{Name: "S", Subjects: []string{"S.>"}}})

	messages := slices.Repeat(plainBodies("S", "k", "a"), n)
	b.rejects(KindTransfer, &Transfer{Messages: messages, Atomic: true}, "commit more often")
	require.Len(t, b.transfer(messages).Outcomes, MaxPublish)

	b.queue("instant", AMQPQueue{MessageTTL: new(uint64(0)), DeadLetterExchange: new("S")})
	b.transfer(slices.Repeat(plainBodies("", "instant", "a"), n))
	b.do(KindCome, &FireTimers{Now: b.Now})
	require.Equal(t, 1, b.Rows(Forwards))
	b.drain()
	require.Equal(t, MaxPublish+n, b.Rows(Bodies))
}

func TestDeadLetterCyclesEnd(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("a", AMQPQueue{MaxLength: new(uint64(0)), DeadLetterExchange: new("all")})
	b.queue("b", AMQPQueue{MessageTTL: new(uint64(0)), DeadLetterExchange: new("all")})
	b.bindToAll("a", "b", "r")

	b.transfer(plainBodies("", "a", "m"))
	b.drain()
	b.expect("r", "m", "m")
	b.deleteQueues()
}

func TestForwardingKeepsItsBudgetAndOrder(t *testing.T) {
	b := newTransferBroker(t)
	b.queue("wait", deadLetteringTo("r", AMQPQueue{MessageTTL: new(uint64(1000))}))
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

	do(state.KindClusterVersion, state.SetClusterVersion(AMQPVersion).Payload)
	client := intact(record.Decode[Client](do(KindOpenListener, record.Encode(&OpenListener{Node: "n", TTL: 10_000}))))
	do(KindDeclareExchange, record.Encode(&DeclareExchange{Name: "all", Exchange: Exchange{Type: FanoutExchange}}))
	for i, q := range []AMQPQueue{
		deadLetteringTo("1", AMQPQueue{MaxLength: new(uint64(3)), MaxPriority: 255}),
		deadLetteringTo("2", AMQPQueue{MaxLengthBytes: new(uint64(9000)), MessageTTL: new(uint64(500))}),
		deadLetteringTo("3", AMQPQueue{MaxLength: new(uint64(2)), Overflow: RejectPublishDLX}),
		{MaxLengthBytes: new(uint64(9000)), Overflow: RejectPublish, DeadLetterExchange: new("all")},
	} {
		do(KindDeclareQueue, record.Encode(declarationOf(client, fmt.Sprint(i), q)))
		do(KindChangeBinding, record.Encode(&ChangeBinding{Topic: "all", Queue: fmt.Sprint(i)}))
	}

	var held []Receipt
	for range 60 {
		settled := r.IntN(len(held) + 1)
		p := Transfer{Atomic: r.IntN(8) == 0, Settles: []Settle{{Action: Action(r.IntN(4)), Receipts: held[:settled]}}}
		for range r.IntN(5) {
			properties := content.Properties{content.Priority: {byte(253 + r.IntN(3))}, content.Expiration: fmt.Append(nil, 300*r.IntN(4))}
			exchange := []string{"", "all"}[r.IntN(2)]
			p.Messages = append(p.Messages, encodeBodies(exchange, fmt.Sprint(r.IntN(4)), properties, strings.Repeat("x", r.IntN(4000)))...)
		}
		do(KindTransfer, record.Encode(&p))

		taken := do(KindTake, record.Encode(randomTake(r, fmt.Sprint(r.IntN(4)), DefaultGroup)))
		held = append(held[settled:], receiptsOf(intact(record.Decode[Taken](taken)))...)
		do(KindRedrive, record.Encode(&Redrive{Queue: fmt.Sprint(r.IntN(4)), Limit: 1}))
		b.Now += r.Uint64N(200)
		do(KindCome, record.Encode(&FireTimers{Now: b.Now}))
	}

	require.NotZero(t, b.Rows(Dead))
	b.deleteQueues()
	replay.Check(t, register, s.cmds)
}
