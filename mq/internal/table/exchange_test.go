package table

import (
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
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
	"nekoq/services/testkit/replay"
)

// exchangeBroker is a broker at the newest cluster version, with a further queue "r".
type exchangeBroker struct{ *broker }

func newExchangeBroker(t *testing.T) exchangeBroker {
	b := exchangeBroker{newBroker(t, topology.TopicSpec{}, topology.QueueSpec{}, 0)}
	b.Upgrade()
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: "r"})
	return b
}

func (b exchangeBroker) declare(name string, e topology.Exchange) {
	b.t.Helper()
	b.do(amqptable.KindDeclareExchange, &amqptable.DeclareExchange{Name: name, Exchange: e})
}

func (b exchangeBroker) change(bindings ...amqptable.ChangeBinding) {
	b.t.Helper()
	for _, binding := range bindings {
		b.do(amqptable.KindChangeBinding, &binding)
	}
}

func (b exchangeBroker) rejects(kind command.Kind, payload record.Fields, text string) {
	b.t.Helper()
	result, _ := b.Try(kind, record.Encode(payload))
	assert.ErrorContains(b.t, result.Err, text)
}

func (b exchangeBroker) topology() *topology.Topology {
	view := b.View()
	defer view.Release()
	return topology.Read(view)
}

func (b exchangeBroker) resolve(topic string, keys ...string) []string {
	r := b.topology().NewRouter(topic, keys, &stored.Message{}, math.MaxInt)
	for _, queues := range r.Routes() {
		return queues
	}
	return nil
}

func (b exchangeBroker) topics() (names []string) {
	b.topology().AscendTopics("", func(name string, _ topology.Topic) bool {
		names = append(names, name)
		return true
	})
	return names
}

func TestExchangeBindingsAndAlternatesMayFormCycles(t *testing.T) {
	b := newExchangeBroker(t)
	b.declare("a", topology.Exchange{Alternate: "b"})
	assert.Empty(t, b.resolve("a", "k"), "the alternate is missing")

	b.declare("b", topology.Exchange{Alternate: "a"})
	b.declare("c", topology.Exchange{})
	b.declare("empty", topology.Exchange{})
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "before-the-cycle", Spec: topology.TopicSpec{Alternate: "a"}})
	b.change(
		amqptable.ChangeBinding{Topic: "a", Queue: "q", Key: "loop"},
		amqptable.ChangeBinding{Topic: "a", ToTopic: "c", Key: "loop"},
		amqptable.ChangeBinding{Topic: "a", ToTopic: "empty", Key: "dead-end"},
		amqptable.ChangeBinding{Topic: "b", Queue: "r", Key: "*"},
		amqptable.ChangeBinding{Topic: "c", ToTopic: "a", Key: "#"},
		amqptable.ChangeBinding{Topic: "c", Queue: "q", Key: "loop"},
	)

	for _, from := range []string{"a", "c", "before-the-cycle"} {
		assert.Equal(t, []string{"q"}, b.resolve(from, "loop"))
		assert.Equal(t, []string{"r"}, b.resolve(from, "other"))
		assert.Empty(t, b.resolve(from, "two.words"))
		assert.Empty(t, b.resolve(from, "dead-end"), "a match rules out the alternate")
		assert.Equal(t, map[string]bool{"q": true, "r": true}, b.topology().ReachableQueues([]string{from}))
	}
	assert.Equal(t, []string{"q", "r"}, b.resolve(topology.DefaultExchange, "r", "missing", "q", "r"))
}

func TestAutoDeleteExchangesGoWithTheirLastBinding(t *testing.T) {
	b := newExchangeBroker(t)
	for _, name := range []string{"alternate", "first", "second", "unused"} {
		b.declare(name, topology.Exchange{AutoDelete: true})
	}
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "t", Change: true, Spec: topology.TopicSpec{Alternate: "alternate"}})
	b.change(
		amqptable.ChangeBinding{Topic: "alternate", Queue: "r"},
		amqptable.ChangeBinding{Topic: "first", ToTopic: "second"},
		amqptable.ChangeBinding{Topic: "second", Queue: "q"},
		amqptable.ChangeBinding{Topic: "second", Queue: "r"},
		amqptable.ChangeBinding{Topic: "second", Queue: "q", Remove: true},
		amqptable.ChangeBinding{Topic: "unused", Queue: "q", Remove: true},
	)
	assert.Len(t, b.topics(), 5)

	b.do(topology.KindDeleteQueue, &topology.Named{Name: "r"})
	assert.Equal(t, []string{"alternate", "t", "unused"}, b.topics())
	assert.Equal(t, 1, b.Rows(topology.Bindings))
}

func TestBuiltinExchangesAppearWithTheFirstListener(t *testing.T) {
	b := newExchangeBroker(t)
	b.rejects(topology.KindSetTopic, &topology.SetTopic{Name: "amq.direct"}, "reserved")
	assert.Equal(t, []string{"t"}, b.topics())

	b.do(amqptable.KindOpenListener, &amqptable.OpenListener{Node: "n", TTL: 5000})
	assert.Equal(t, []string{"amq.direct", "amq.fanout", "amq.headers", "amq.match", "amq.topic", "t"}, b.topics())
	b.rejects(topology.KindDeleteTopic, &topology.Named{Name: "amq.direct"}, "built-in")
}

func TestEitherProtocolRemovesTheOthersBindings(t *testing.T) {
	b := newExchangeBroker(t)
	b.change(amqptable.ChangeBinding{Topic: "t", Queue: "q", Remove: true})
	require.Zero(t, b.Rows(topology.Bindings))

	b.declare("h", topology.Exchange{Type: topology.HeadersExchange})
	b.change(
		amqptable.ChangeBinding{Topic: "t", Queue: "q", Key: "a..#"},
		amqptable.ChangeBinding{Topic: "t", ToTopic: "h"},
		amqptable.ChangeBinding{Topic: "h", Queue: "q", Arguments: content.Table{}.With("n", content.Int(1))},
		amqptable.ChangeBinding{Topic: "h", Queue: "q", Arguments: content.Table{}.With("n", content.String("1"))},
	)
	require.Equal(t, 4, b.Rows(topology.Bindings))
	for _, listed := range b.topology().Bindings("") {
		listed.AMQP = nil
		b.do(topology.KindUnbind, &listed)
	}
	assert.Zero(t, b.Rows(topology.Bindings))
}

func TestAnUpdatedTopicRemainsTheSameExchange(t *testing.T) {
	b, declared := newExchangeBroker(t), topology.Exchange{Type: topology.FanoutExchange, Alternate: "missing"}
	b.declare("x", declared)
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "x", Change: true, Spec: topology.TopicSpec{Alternate: "missing", Description: "new"}})
	b.do(topology.KindSetTopic, &topology.SetTopic{Name: "x", Change: true, Spec: topology.TopicSpec{Alternate: "t"}})

	b.declare("x", declared)
	assert.Equal(t, []string{"q"}, b.resolve("x", "k"))
}

func TestTopicsThatCannotServeAMQPAreRejectedByName(t *testing.T) {
	b := newExchangeBroker(t)
	for name, spec := range map[string]topology.TopicSpec{"event log": {Log: true}, "at_most_once": {Level: topology.AtMostOnce}} {
		topic := name[:2]
		b.do(topology.KindSetTopic, &topology.SetTopic{Name: topic, Spec: spec})
		b.rejects(amqptable.KindDeclareExchange, &amqptable.DeclareExchange{Name: topic}, name)
		b.rejects(amqptable.KindDeleteExchange, &amqptable.DeleteExchange{Name: topic}, name)
		b.rejects(amqptable.KindChangeBinding, &amqptable.ChangeBinding{Topic: topic, Queue: "q"}, name)
		b.rejects(amqptable.KindChangeBinding, &amqptable.ChangeBinding{Topic: "t", ToTopic: topic}, name)
	}

	b.do(streamtable.KindSetStream, &streamtable.SetStream{Stream: topology.Stream{Name: "S", Subjects: []string{"taken.>"}}})
	b.change(amqptable.ChangeBinding{Topic: "S", Queue: "r", Key: "#"}, amqptable.ChangeBinding{Topic: "t", Queue: "r"})
	b.rejects(amqptable.KindChangeBinding, &amqptable.ChangeBinding{Topic: "S", ToTopic: "t"}, "JetStream")
	b.rejects(amqptable.KindDeclareExchange, &amqptable.DeclareExchange{Name: "taken"}, "overlaps")
	b.rejects(topology.KindSetTopic, &topology.SetTopic{Name: "t", Change: true, Spec: topology.TopicSpec{Level: topology.AtMostOnce}}, "at_most_once")

	b.declare("x", topology.Exchange{})
	b.change(amqptable.ChangeBinding{Topic: "x", ToTopic: "t"})
	b.rejects(topology.KindSetTopic, &topology.SetTopic{Name: "t", Change: true, Spec: topology.TopicSpec{Producers: []string{"shop"}}}, "producers")
	x, _ := b.topology().GetTopic("x")
	b.rejects(streamtable.KindSetStream, &streamtable.SetStream{Stream: topology.Stream{Name: "x", Subjects: []string{"x.>"}}, IfRevision: x.Revision}, "JetStream")
}

func TestReplayExchanges(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 1))
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	exchange := func() string { return pick("a", "b", "c", "d") }

	s := &script{wall: 1_800_000_000_000}
	s.addBytes(state.KindClusterVersion, state.SetClusterVersion(clusterversion.AMQP).Payload)
	for range 60 {
		name, queue := exchange(), pick("q", "r")
		s.add(topology.KindSetQueue, &topology.SetQueue{Name: queue})
		s.add(amqptable.KindDeclareExchange, &amqptable.DeclareExchange{Name: name, Exchange: topology.Exchange{Type: topology.ExchangeType(r.IntN(4)), AutoDelete: r.IntN(2) == 0, Alternate: exchange()}})
		s.add(amqptable.KindChangeBinding, &amqptable.ChangeBinding{Topic: name, ToTopic: exchange(), Key: pick("k", "#"), Remove: r.IntN(2) == 0})
		s.add(amqptable.KindChangeBinding, &amqptable.ChangeBinding{Topic: name, Queue: queue, Key: "k", Arguments: content.Table{}.With(pick("m", "n"), content.Int(1))})
		s.publish(exchange(), pick("k", "l"), stored.Header{Name: "n", Value: "1"})
		switch r.IntN(4) {
		case 0:
			s.add(amqptable.KindDeleteExchange, &amqptable.DeleteExchange{Name: exchange()})
		case 1:
			s.add(topology.KindDeleteQueue, &topology.Named{Name: queue})
		case 2:
			s.add(topology.KindSetTopic, &topology.SetTopic{Name: name, Change: true, Spec: topology.TopicSpec{OrderBy: "key", Alternate: exchange()}})
		case 3:
			s.add(queuetable.KindTake, randomTake(r, queue, topology.DefaultGroup))
		}
	}
	replay.Check(t, register, s.cmds)
}

func TestRoutingHasABudget(t *testing.T) {
	b := newTransferBroker(t)
	b.declare("x", topology.Exchange{Type: topology.TopicExchange})
	bind := func(from, to int) {
		for i := from; i < to; i++ {
			b.change(amqptable.ChangeBinding{Topic: "x", Queue: "q", Key: "#." + strconv.Itoa(i) + strings.Repeat(".", 250)})
		}
	}
	costly := plainBodies("x", strings.Repeat(".", 250), "1", "2", "3")

	bind(0, 100)
	require.Len(t, b.transfer(costly).Outcomes, 2, "the third message needs another command")

	bind(100, 150)
	b.rejects(queuetable.KindTransfer, &queuetable.Transfer{Messages: costly}, "limit of 8388608 comparisons")
	require.Len(t, b.transfer(plainBodies("x", "k", "cheap"), costly).Outcomes, 1)
}
