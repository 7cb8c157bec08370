// Package amqptable has the commands of the AMQP listener and of a migration from RabbitMQ: declarations,
// consumers, their turns, and the lease with which a node's connections end. Package queuetable publishes
// (KindTransfer) and delivers the messages.
package amqptable

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/command"
	"nekoq/services/state"
)

// The tables, each with its key and value.
const (
	Listeners     state.TableID = 0x160 // node ID → lease ID of its listener
	AMQPConsumers state.TableID = 0x164 // group, inverted priority, revision → AMQPConsumer
	Owned         state.TableID = 0x166 // what ends with a connection; see ownedQueue
	Waitlists     state.TableID = 0x16e // group → Waitlist
)

// The commands.
const (
	KindOpenListener    command.Kind = 0x5040 // grants a listener's lease, and ends the previous lease of the same node
	KindDeclareExchange command.Kind = 0x5041
	KindDeleteExchange  command.Kind = 0x5042
	KindChangeBinding   command.Kind = 0x5043
	KindDeclareQueue    command.Kind = 0x5048
	KindDeleteQueueIf   command.Kind = 0x5049
	KindAddConsumer     command.Kind = 0x504a
	KindRemoveConsumers command.Kind = 0x504b
	KindCloseClient     command.Kind = 0x504c
	KindDeliver         command.Kind = 0x5054 // a take whose holds end with a lease, and which serves consumers in round robin

	KindImportDefinitions command.Kind = 0x5060
	KindImportMessages    command.Kind = 0x5061
)

// Register declares the tables and the appliers, except those of RegisterLeases.
func Register(reg *state.Registry) {
	reg.OnUpgrade(clusterversion.AMQPManagement, onUpgrade)
	reg.Table(Listeners, "mq_listeners")
	reg.Table(AMQPConsumers, "mq_amqp_consumers")
	reg.Table(Owned, "mq_owned")
	reg.Table(Unclaimed, "mq_unclaimed")
	reg.Table(Waitlists, "mq_waitlists")
	registerVirtualHosts(reg)
	registerDefinitions(reg)
	registerPolicies(reg)

	reg.Handle(KindDeclareExchange, "mq_declare_exchange", clusterversion.AMQP, statetable.WithCommand(applyDeclareExchange))
	reg.Handle(KindDeleteExchange, "mq_delete_exchange", clusterversion.AMQP, statetable.Decoded(applyDeleteExchange))
	reg.Handle(KindChangeBinding, "mq_change_binding", clusterversion.AMQP, statetable.WithCommand(applyChangeBinding))
	reg.Handle(KindDeclareQueue, "mq_declare_queue", clusterversion.AMQP, statetable.WithCommand(applyDeclareQueue))
	reg.Handle(KindDeleteQueueIf, "mq_delete_queue_if", clusterversion.AMQP, statetable.Decoded(applyDeleteQueueIf))
	state.Payload[DeclareExchange](reg, KindDeclareExchange)
	state.Payload[DeclareQueue](reg, KindDeclareQueue)
	reg.Feature("AMQP", KindDeclareExchange, KindDeleteExchange, KindChangeBinding, KindDeclareQueue, KindDeleteQueueIf)
	reg.Audited(KindDeclareExchange, KindDeleteExchange, KindChangeBinding, KindDeclareQueue, KindDeleteQueueIf)

	reg.Handle(KindAddConsumer, "mq_add_consumer", clusterversion.AMQP, statetable.Decoded(applyAddConsumer))
	queuetable.OutdatesTakes(reg, KindAddConsumer, func(p *AddConsumer) string { return p.Queue }) // it may have a higher priority
	reg.Handle(KindRemoveConsumers, "mq_remove_consumers", clusterversion.AMQP, statetable.Decoded(applyRemoveConsumers))
	reg.Handle(KindCloseClient, "mq_close_client", clusterversion.AMQP, statetable.Decoded(applyCloseClient))
	reg.Handle(KindDeliver, "mq_deliver", clusterversion.AMQP, statetable.WithCommand(applyDeliver))
	state.Payload[Deliver](reg, KindDeliver)
	reg.Feature("AMQP", KindAddConsumer, KindRemoveConsumers, KindCloseClient, KindDeliver)
	reg.Unaudited("consumers and temporary queues are data traffic", KindAddConsumer, KindRemoveConsumers, KindCloseClient)

	reg.Handle(KindImportDefinitions, "mq_import_definitions", clusterversion.AMQP, statetable.WithCommand(applyImportDefinitions))
	reg.Handle(KindImportMessages, "mq_import_messages", clusterversion.AMQP, statetable.WithCommand(applyImportMessages))
	state.Payload[ImportDefinitions](reg, KindImportDefinitions)
	reg.Feature("migrating from RabbitMQ", KindImportDefinitions, KindImportMessages)
	reg.Audited(KindImportDefinitions)
	reg.Unaudited("operations on individual messages are data traffic", KindDeliver, KindImportMessages)

	declareSpaceUse(reg)
}
