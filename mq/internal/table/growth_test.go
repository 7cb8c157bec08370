package table

import (
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/vhost"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/growth"
)

func TestLengthLimitsCostTheSameAmongManyMessages(t *testing.T) {
	const batch = 100
	limits := map[string]topology.AMQPQueue{
		"drop-head":      {MaxLength: new(uint64(batch)), MaxPriority: 9},
		"bytes":          {MaxLengthBytes: new(uint64(batch))},
		"reject-publish": {MaxLengthBytes: new(uint64(batch)), Overflow: topology.RejectPublish},
	}
	states := map[string]func(b transferBroker, i int){
		"unacknowledged": func(b transferBroker, _ int) { b.hold("l", batch) },
		"leased": func(b transferBroker, _ int) {
			b.do(amqptable.KindDeliver, &amqptable.Deliver{Queue: "l", Client: b.client, Receivers: []queuetable.Receiver{{MaxMessages: batch, MaxBytes: large}}})
		},
		"retried": func(b transferBroker, _ int) {
			b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Retry, Delay: 60_000, Receipts: b.hold("l", batch)})
		},
		"spared": func(b transferBroker, i int) { b.consume(uint64(i+1), "l", 2*batch) },
	}
	for limit, queue := range limits {
		for name, enter := range states {
			t.Run(limit+"/"+name, func(t *testing.T) {
				b := newTransferBroker(t)
				b.queue("l", queue)
				growth.CheckConstant(t, 3, func(i int) {
					enter(b, i)
					b.transfer(encodeBodies("", "l", content.Properties{content.Priority: {byte(i % 3)}}, slices.Repeat([]string{"x"}, batch)...))
				}, func() { b.transfer(plainBodies("", "l", "y")) })
			})
		}
	}
}

func TestDropOldestCostsTheSameAmongManyMessages(t *testing.T) {
	const batch = 100
	publish := func(b *broker) {
		message := stored.EncodeMessage(&stored.Message{Key: "k"})
		b.Apply(queuetable.KindPublish, (&queuetable.Publish{Topic: "t", Messages: slices.Repeat([][]byte{message}, batch)}).Encode())
	}
	states := map[string]struct {
		orderBy string
		add     func(*broker)
	}{
		"unacknowledged": {add: func(b *broker) { publish(b); b.take("") }},
		"blocked":        {orderBy: "key", add: func(b *broker) { publish(b); b.take("") }},
		"delayed":        {add: func(b *broker) { b.send(queuetable.KindPublish, batch, 1, 60_000) }},
		"dead": {add: func(b *broker) {
			publish(b)
			b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Reject, Receipts: b.take("")})
		}},
	}
	for name, s := range states {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, topology.TopicSpec{OrderBy: s.orderBy}, topology.QueueSpec{}, 0)
			b.Upgrade()
			limitTo := func(messages uint64) {
				b.do(topology.KindSetQueue, &topology.SetQueue{Name: "q", Change: true, Spec: topology.QueueSpec{DropOldest: true, MaxMessages: messages}})
			}
			growth.CheckConstant(t, 3, func(int) {
				limitTo(0)
				s.add(b)
				limitTo(max(1, b.count("").Messages+b.count("").Delayed))
			}, func() { b.send(queuetable.KindPublish, 1, 1, 0) })
			require.NotZero(t, b.count("").Dropped)
		})
	}
}

// atOnce applies many commands of one kind as the steps of one.
func (b *broker) atOnce(n int, kind command.Kind, payload func(i int) record.Fields) {
	var steps []state.Step
	for i := range n {
		steps = append(steps, state.Step{Kind: kind, Payload: record.Encode(payload(i))})
	}
	b.steps(steps...)
}

func (b *broker) steps(steps ...state.Step) {
	for chunk := range slices.Chunk(steps, state.MaxSteps) {
		payload := state.Steps(chunk)
		b.Apply(state.KindSteps, payload)
	}
}

func (b *broker) bindKeys(n int, binding amqptable.ChangeBinding) {
	prefix := binding.Key
	b.atOnce(n, amqptable.KindChangeBinding, func(i int) record.Fields {
		binding.Key = prefix + strconv.Itoa(i)
		return &binding
	})
}

func TestDeletionsCostTheSameAmongManyBindings(t *testing.T) {
	host := vhost.Prefix("h")
	deletions := map[string]state.Step{
		"exchange": {Kind: amqptable.KindDeleteExchange, Payload: record.Encode(&amqptable.DeleteExchange{Name: host + "x"})},
		"topic":    {Kind: topology.KindDeleteTopic, Payload: record.Encode(&topology.Named{Name: host + "x"})},
		"queue":    {Kind: topology.KindDeleteQueue, Payload: record.Encode(&topology.Named{Name: host + "q"})},
		"vhost":    {Kind: amqptable.KindDeleteVirtualHost, Payload: record.Encode(&topology.Named{Name: "h"})},
	}
	timers := state.Step{Kind: queuetable.KindCome, Payload: record.Encode(&queuetable.FireTimers{Now: 1})}
	rollback := state.Step{Kind: topology.KindDeleteTopic, Payload: record.Encode(&topology.Named{Name: "missing"})}

	b := newExchangeBroker(t)
	b.do(amqptable.KindSetVirtualHost, &amqptable.SetVirtualHost{Name: "h"})
	b.do(topology.KindSetQueue, &topology.SetQueue{Name: host + "q"})
	b.declare(host+"x", topology.Exchange{})
	growth.CheckConstant(t, 1, func(i int) {
		b.bindKeys(1500, amqptable.ChangeBinding{Topic: host + "x", Queue: host + "q", Key: strconv.Itoa(i) + "."})
	}, func() {
		for name, deletion := range deletions {
			payload := state.Steps([]state.Step{deletion, timers, rollback})
			result, _ := b.Try(state.KindSteps, payload)
			require.ErrorContains(t, result.Err, "missing", name)
		}
	})
}
