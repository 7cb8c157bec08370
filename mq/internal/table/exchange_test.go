package table

import (
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/content"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/replay"
)

// exchangeBroker is a broker at the newest cluster version, with a further queue "r".
type exchangeBroker struct{ *broker }

func newExchangeBroker(t *testing.T) exchangeBroker {
	b := exchangeBroker{newBroker(t, TopicSpec{}, QueueSpec{}, 0)}
	b.Upgrade()
	b.do(KindSetQueue, &SetQueue{Name: "r"})
	return b
}

func (b exchangeBroker) declare(name string, e Exchange) {
	b.t.Helper()
	b.do(KindDeclareExchange, &DeclareExchange{Name: name, Exchange: e})
}

func (b exchangeBroker) change(bindings ...ChangeBinding) {
	b.t.Helper()
	for _, binding := range bindings {
		b.do(KindChangeBinding, &binding)
	}
}

func (b exchangeBroker) rejects(kind command.Kind, payload record.Fields, text string) {
	b.t.Helper()
	result, _ := b.Try(kind, record.Encode(payload))
	assert.ErrorContains(b.t, result.Err, text)
}

func (b exchangeBroker) topology() *Topology {
	view := b.View()
	defer view.Release()
	return ReadTopology(view)
}

func (b exchangeBroker) resolve(topic string, keys ...string) []string {
	r := b.topology().newRouter(topic, keys, &Message{}, math.MaxInt)
	for _, queues := range r.routes() {
		return queues
	}
	return nil
}

func (b exchangeBroker) topics() (names []string) {
	b.topology().AscendTopics("", func(name string, _ Topic) bool {
		names = append(names, name)
		return true
	})
	return names
}

func TestExchangeBindingsAndAlternatesMayFormCycles(t *testing.T) {
	b := newExchangeBroker(t)
	b.declare("a", Exchange{Alternate: "b"})
	assert.Empty(t, b.resolve("a", "k"), "the alternate is missing")

	b.declare("b", Exchange{Alternate: "a"})
	b.declare("c", Exchange{})
	b.declare("empty", Exchange{})
	b.do(KindSetTopic, &SetTopic{Name: "before-the-cycle", Spec: TopicSpec{Alternate: "a"}})
	b.change(
		ChangeBinding{Topic: "a", Queue: "q", Key: "loop"},
		ChangeBinding{Topic: "a", ToTopic: "c", Key: "loop"},
		ChangeBinding{Topic: "a", ToTopic: "empty", Key: "dead-end"},
		ChangeBinding{Topic: "b", Queue: "r", Key: "*"},
		ChangeBinding{Topic: "c", ToTopic: "a", Key: "#"},
		ChangeBinding{Topic: "c", Queue: "q", Key: "loop"},
	)

	for _, from := range []string{"a", "c", "before-the-cycle"} {
		assert.Equal(t, []string{"q"}, b.resolve(from, "loop"))
		assert.Equal(t, []string{"r"}, b.resolve(from, "other"))
		assert.Empty(t, b.resolve(from, "two.words"))
		assert.Empty(t, b.resolve(from, "dead-end"), "a match rules out the alternate")
		assert.Equal(t, map[string]bool{"q": true, "r": true}, b.topology().reachableQueues([]string{from}))
	}
	assert.Equal(t, []string{"q", "r"}, b.resolve(DefaultExchange, "r", "missing", "q", "r"))
}

func TestAutoDeleteExchangesGoWithTheirLastBinding(t *testing.T) {
	b := newExchangeBroker(t)
	for _, name := range []string{"alternate", "first", "second", "unused"} {
		b.declare(name, Exchange{AutoDelete: true})
	}
	b.do(KindSetTopic, &SetTopic{Name: "t", Change: true, Spec: TopicSpec{Alternate: "alternate"}})
	b.change(
		ChangeBinding{Topic: "alternate", Queue: "r"},
		ChangeBinding{Topic: "first", ToTopic: "second"},
		ChangeBinding{Topic: "second", Queue: "q"},
		ChangeBinding{Topic: "second", Queue: "r"},
		ChangeBinding{Topic: "second", Queue: "q", Remove: true},
		ChangeBinding{Topic: "unused", Queue: "q", Remove: true},
	)
	assert.Len(t, b.topics(), 5)

	b.do(KindDeleteQueue, &Named{Name: "r"})
	assert.Equal(t, []string{"alternate", "t", "unused"}, b.topics())
	assert.Equal(t, 1, b.Rows(Bindings))
}

func TestBuiltinExchangesAppearWithTheFirstListener(t *testing.T) {
	b := newExchangeBroker(t)
	b.rejects(KindSetTopic, &SetTopic{Name: "amq.direct"}, "reserved")
	assert.Equal(t, []string{"t"}, b.topics())

	b.do(KindOpenListener, &OpenListener{Node: "n", TTL: 5000})
	assert.Equal(t, []string{"amq.direct", "amq.fanout", "amq.headers", "amq.match", "amq.topic", "t"}, b.topics())
	b.rejects(KindDeleteTopic, &Named{Name: "amq.direct"}, "built-in")
}

func TestEitherProtocolRemovesTheOthersBindings(t *testing.T) {
	b := newExchangeBroker(t)
	b.change(ChangeBinding{Topic: "t", Queue: "q", Remove: true})
	require.Zero(t, b.Rows(Bindings))

	b.declare("h", Exchange{Type: HeadersExchange})
	b.change(
		ChangeBinding{Topic: "t", Queue: "q", Key: "a..#"},
		ChangeBinding{Topic: "t", ToTopic: "h"},
		ChangeBinding{Topic: "h", Queue: "q", Arguments: content.Table{}.With("n", content.Int(1))},
		ChangeBinding{Topic: "h", Queue: "q", Arguments: content.Table{}.With("n", content.String("1"))},
	)
	require.Equal(t, 4, b.Rows(Bindings))
	for _, listed := range b.topology().Bindings("") {
		listed.AMQP = nil
		b.do(KindUnbind, &listed)
	}
	assert.Zero(t, b.Rows(Bindings))
}

func TestAnUpdatedTopicRemainsTheSameExchange(t *testing.T) {
	b, declared := newExchangeBroker(t), Exchange{Type: FanoutExchange, Alternate: "missing"}
	b.declare("x", declared)
	b.do(KindSetTopic, &SetTopic{Name: "x", Change: true, Spec: TopicSpec{Alternate: "missing", Description: "new"}})
	b.do(KindSetTopic, &SetTopic{Name: "x", Change: true, Spec: TopicSpec{Alternate: "t"}})

	b.declare("x", declared)
	assert.Equal(t, []string{"q"}, b.resolve("x", "k"))
}

func TestTopicsThatCannotServeAMQPAreRejectedByName(t *testing.T) {
	b := newExchangeBroker(t)
	for name, spec := range map[string]TopicSpec{"event log": {Log: true}, "at_most_once": {Level: AtMostOnce}} {
		topic := name[:2]
		b.do(KindSetTopic, &SetTopic{Name: topic, Spec: spec})
		b.rejects(KindDeclareExchange, &DeclareExchange{Name: topic}, name)
		b.rejects(KindDeleteExchange, &DeleteExchange{Name: topic}, name)
		b.rejects(KindChangeBinding, &ChangeBinding{Topic: topic, Queue: "q"}, name)
		b.rejects(KindChangeBinding, &ChangeBinding{Topic: "t", ToTopic: topic}, name)
	}

	b.do(KindSetStream, &SetStream{Stream: Stream{Name: "S", Subjects: []string{"taken.>"}}})
	b.change(ChangeBinding{Topic: "S", Queue: "r", Key: "#"}, ChangeBinding{Topic: "t", Queue: "r"})
	b.rejects(KindChangeBinding, &ChangeBinding{Topic: "S", ToTopic: "t"}, "JetStream")
	b.rejects(KindDeclareExchange, &DeclareExchange{Name: "taken"}, "overlaps")
	b.rejects(KindSetTopic, &SetTopic{Name: "t", Change: true, Spec: TopicSpec{Level: AtMostOnce}}, "at_most_once")

	b.declare("x", Exchange{})
	b.change(ChangeBinding{Topic: "x", ToTopic: "t"})
	b.rejects(KindSetTopic, &SetTopic{Name: "t", Change: true, Spec: TopicSpec{Producers: []string{"shop"}}}, "producers")
	x, _ := b.topology().GetTopic("x")
	b.rejects(KindSetStream, &SetStream{Stream: Stream{Name: "x", Subjects: []string{"x.>"}}, IfRevision: x.Revision}, "JetStream")
}

func TestReplayExchanges(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 1))
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	exchange := func() string { return pick("a", "b", "c", "d") }

	s := &script{wall: 1_800_000_000_000}
	s.addBytes(state.KindClusterVersion, state.SetClusterVersion(AMQPVersion).Payload)
	for range 60 {
		name, queue := exchange(), pick("q", "r")
		s.add(KindSetQueue, &SetQueue{Name: queue})
		s.add(KindDeclareExchange, &DeclareExchange{name, Exchange{Type: ExchangeType(r.IntN(4)), AutoDelete: r.IntN(2) == 0, Alternate: exchange()}})
		s.add(KindChangeBinding, &ChangeBinding{Topic: name, ToTopic: exchange(), Key: pick("k", "#"), Remove: r.IntN(2) == 0})
		s.add(KindChangeBinding, &ChangeBinding{Topic: name, Queue: queue, Key: "k", Arguments: content.Table{}.With(pick("m", "n"), content.Int(1))})
		s.publish(exchange(), pick("k", "l"), Header{"n", "1"})
		switch r.IntN(4) {
		case 0:
			s.add(KindDeleteExchange, &DeleteExchange{Name: exchange()})
		case 1:
			s.add(KindDeleteQueue, &Named{Name: queue})
		case 2:
			s.add(KindSetTopic, &SetTopic{Name: name, Change: true, Spec: TopicSpec{OrderBy: "key", Alternate: exchange()}})
		case 3:
			s.add(KindTake, randomTake(r, queue, DefaultGroup))
		}
	}
	replay.Check(t, register, s.cmds)
}

func TestRoutingHasABudget(t *testing.T) {
	b := newTransferBroker(t)
	b.declare("x", Exchange{Type: TopicExchange})
	bind := func(from, to int) {
		for i := from; i < to; i++ {
			b.change(ChangeBinding{Topic: "x", Queue: "q", Key: "#." + strconv.Itoa(i) + strings.Repeat(".", 250)})
		}
	}
	costly := plainBodies("x", strings.Repeat(".", 250), "1", "2", "3")

	bind(0, 100)
	require.Len(t, b.transfer(costly).Outcomes, 2, "the third message needs another command")

	bind(100, 150)
	b.rejects(KindTransfer, &Transfer{Messages: costly}, "limit of 8388608 comparisons")
	require.Len(t, b.transfer(plainBodies("x", "k", "cheap"), costly).Outcomes, 1)
}
