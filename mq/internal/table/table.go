// Package table joins the parts of the messaging service's replicated state, and has the commands and the
// tests that span them. Each part imports only those before it:
//
//   - stored: messages, their IDs, and the keys that all tables share;
//   - topology: the definitions of topics, queues, groups, bindings and webhooks, and routing;
//   - queuetable: the messages of queues and topics, from their publish to their removal;
//   - streamtable and amqptable: the commands of JetStream and AMQP clients;
//   - mqtttable: the sessions, subscriptions and retained messages of MQTT.
//
// Appliers are deterministic: they read only the transaction, the command and constants, and they check
// first and write last. Only package mq and its subpackages import these packages.
package table

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Register declares the tables, the indexes and the appliers of all parts.
func Register(reg *state.Registry) {
	topology.Register(reg, queuetable.EnforceStreamLimits, queuetable.ReleaseBytes, queuetable.CountWaiting)
	queuetable.Register(reg, amqptable.FireTimer)
	streamtable.Register(reg)
	amqptable.Register(reg)
	mqtttable.Register(reg)

	reg.Handle(topology.KindDeleteQueue, "mq_delete_queue", 1, statetable.Decoded(applyDeleteQueue))
	reg.Handle(topology.KindDeleteGroup, "mq_delete_group", 1, statetable.WithCommand(applyDeleteGroup))
	reg.Audited(topology.KindDeleteQueue, topology.KindDeleteGroup)
	reg.Handle(KindRequireEmpty, "mq_require_empty", clusterversion.Batches, statetable.Decoded(applyRequireEmpty))
	reg.Unaudited("it changes nothing", KindRequireEmpty)
	reg.Essential(topology.KindDeleteQueue, topology.KindDeleteGroup, KindRequireEmpty)
}

func applyDeleteQueue(tx *state.Tx, p topology.Named) ([]byte, error) {
	queue, err := topology.ReadExisting[topology.Queue](tx, topology.Queues, []byte(p.Name), "queue", p.Name)
	if err != nil {
		return nil, err
	}
	if err := topology.CheckChange("queue", p.Name, queue.Revision, true /* equal */, false /* change */, p.IfRevision); err != nil {
		return nil, err
	}

	amqptable.DeleteQueue(tx, p.Name)
	return record.Encode(&queue), nil
}

func applyDeleteGroup(tx *state.Tx, cmd *command.Command, p topology.Named) ([]byte, error) {
	group, err := topology.ReadExisting[topology.Group](tx, topology.Groups, topology.GroupKey(p.Name, p.Group), "group", p.Name+"/"+p.Group)
	if err != nil {
		return nil, err
	}
	if queue, _ := topology.Of(tx).GetQueue(p.Name); queue.AMQP != nil && p.Group == topology.DefaultGroup {
		return nil, errs.New(errs.Conflict, "queue %q was declared over AMQP and needs its default group; purge or delete the queue instead", p.Name)
	}

	amqptable.DropConsumers(tx, group.Number)
	queuetable.DropGroup(tx, p.Name, p.Group, group.Number)
	if len(topology.Of(tx).GroupsOf(p.Name)) == 0 {
		topology.PutGroup(tx, cmd, p.Name, topology.DefaultGroup)
	}
	return record.Encode(&group), nil
}
