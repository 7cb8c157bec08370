package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/testkit/formats"
)

func autoDeleteDelayedFanout() topology.Exchange {
	exchange := delayedFanout()
	exchange.AutoDelete = true
	return exchange
}

// outageSamples end with a delayed exchange that awaits its deletion.
func outageSamples() []formats.Command {
	binding := amqptable.ChangeBinding{Topic: "reminders", Queue: "inbox"}
	removal := binding
	removal.Remove = true
	return []formats.Command{
		{Kind: queuetable.KindCome, Payload: record.Encode(&queuetable.FireTimers{Now: 1, AvailableSince: 2000})},
		{Kind: mqtttable.KindMaintain, Payload: record.Encode(&mqtttable.Maintain{AvailableSince: 2000})},
		{Kind: amqptable.KindDeclareExchange, Payload: record.Encode(&amqptable.DeclareExchange{Name: "reminders", Exchange: autoDeleteDelayedFanout()})},
		{Kind: amqptable.KindDeclareQueue, Payload: record.Encode(declarationOf(topology.Client{}, "inbox", topology.AMQPQueue{}))},
		{Kind: amqptable.KindChangeBinding, Payload: record.Encode(&binding)},
		{Kind: queuetable.KindTransfer, Payload: record.Encode(&queuetable.Transfer{Messages: delayedBodies("reminders", "", content.Int(500), "a")})},
		{Kind: amqptable.KindChangeBinding, Payload: record.Encode(&removal)},
	}
}

// newBrokerWithReminder has a message in the auto-delete exchange "timer", which is bound to the queue "inbox".
func newBrokerWithReminder(t *testing.T) transferBroker {
	b := newTransferBroker(t)
	b.declare("timer", autoDeleteDelayedFanout())
	b.queue("inbox", topology.AMQPQueue{Owner: b.client})
	b.change(amqptable.ChangeBinding{Client: b.client, Topic: "timer", Queue: "inbox"})
	b.transfer(delayedBodies("timer", "", content.Int(500), "reminder"))
	return b
}

func (b transferBroker) hasExchange(name string) bool {
	_, exists := b.topology().GetTopic(name)
	return exists
}

func TestDelayedMessageOutlastsTheLastBinding(t *testing.T) {
	for name, loseBinding := range map[string]func(transferBroker){
		"unbind": func(b transferBroker) {
			b.change(amqptable.ChangeBinding{Client: b.client, Remove: true, Topic: "timer", Queue: "inbox"})
		},
		"delete": func(b transferBroker) { b.do(topology.KindDeleteQueue, &topology.Named{Name: "inbox"}) },
		"close":  func(b transferBroker) { b.do(amqptable.KindCloseClient, &b.client) },
	} {
		b := newBrokerWithReminder(t)
		loseBinding(b)
		b.wait(499)

		b.change(amqptable.ChangeBinding{Topic: "timer", Queue: "r"})
		b.wait(1)
		b.expect("r", "reminder")
		require.True(t, b.hasExchange("timer"), name)
	}
}

func TestAutoDeleteExchangeGoesWithItsLastDelayedMessage(t *testing.T) {
	for name, removeMessage := range map[string]func(transferBroker){
		"due": func(b transferBroker) { b.wait(500) },
		"cancelled": func(b transferBroker) {
			view := b.View()
			keys, _ := stored.FirstKeys(view, queuetable.Delayed, nil, nil, 1)
			id := stored.ReadID(keys[0])
			view.Release()

			b.do(queuetable.KindCancel, &queuetable.Cancel{Topic: "timer", IDs: []stored.ID{id}})
			b.drain()
		},
	} {
		b := newBrokerWithReminder(t)
		b.do(amqptable.KindCloseClient, &b.client)
		b.drain()
		require.True(t, b.hasExchange("timer"), name)

		removeMessage(b)
		require.False(t, b.hasExchange("timer"), name)
		require.Zero(t, b.Rows(queuetable.Due)+b.Rows(queuetable.Delayed)+b.Rows(queuetable.DelayedFor), name)
	}
}

// A client must be able to bind to, or publish to, the exchange that it has just declared.
func TestRedeclaredDelayedExchangeStays(t *testing.T) {
	b := newBrokerWithReminder(t)
	b.do(amqptable.KindCloseClient, &b.client)

	b.declare("timer", autoDeleteDelayedFanout())
	require.Equal(t, 1, b.Rows(queuetable.Delayed))
	b.wait(500)
	require.True(t, b.hasExchange("timer"))
}

func TestExchangeWithDelayedMessagesIsInUse(t *testing.T) {
	b := newTransferBroker(t)
	b.declare("timer", delayedFanout())
	b.transfer(delayedBodies("timer", "", content.Int(500), "reminder"))
	ifUnused := &amqptable.DeleteExchange{Name: "timer", IfUnused: true}
	b.rejects(amqptable.KindDeleteExchange, ifUnused, "1 delayed messages wait")

	b.wait(500)
	b.do(amqptable.KindDeleteExchange, ifUnused)
	require.False(t, b.hasExchange("timer"))
}

func TestDeadLetterReturnsOnceThroughADelayedExchange(t *testing.T) {
	b := newTransferBroker(t)
	b.declare("timer", delayedFanout())
	b.queue("work", topology.AMQPQueue{MessageTTL: new(uint64(1000)), DeadLetterExchange: new("timer")})
	b.change(amqptable.ChangeBinding{Topic: "timer", Queue: "work"})
	b.transfer(delayedBodies("", "work", content.Int(500), "job"))

	b.wait(1000)
	b.expect("work")
	b.wait(500)
	b.expect("work", "job")

	b.wait(1000)
	b.expect("work")
	require.Zero(t, b.Rows(queuetable.Due)+b.Rows(queuetable.Delayed), "the second expiry is a cycle")
}
