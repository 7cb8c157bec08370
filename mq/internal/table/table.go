// Package table holds the replicated state of the messaging service (topics, queues, consumer groups,
// bindings and messages) and the appliers that change it.
//
// # Terms
//
// A take is the command that delivers messages of a group to workers, which are waiting consumers. Each
// delivery creates a hold, which hides the message from other consumers until the acknowledgement
// timeout. A consumer settles a message by acknowledging, retrying or rejecting it. A message is free if
// it has no hold or its hold has expired.
//
// # Storage
//
// A publish is one command. It matches the topic's bindings once, and writes a small row to Messages for
// each group that receives the message. A short message for a single group is stored in that row. Any
// other message is stored once in Bodies, with a reference count. Delivery does not move the row: a take
// adds a row to Held, with the store revision as its fencing token, and an acknowledgement deletes both.
// A dead letter takes over the row's reference.
//
// # Budgets
//
// A command that handles many messages stops after maxRowsPerCommand rows or state.CommandBudget bytes,
// and reports that work remains. A commit or a settlement is atomic, and is rejected if it is too large.
// Budgets came with cluster version 2, so appliers also use tx.Budgeted to enable the other behaviour of
// that version.
//
// # Limits
//
// Ready, unacknowledged, delayed and prepared messages count toward the limits of their queue
// (limits.go). Dead letters have limits of their own (dead_limits.go).
//
// # Order
//
// A row's key is the group, the inverted priority, the store revision of the publish and the message's
// index in that publish, so a scan returns messages in delivery order. Messages with the same ordering
// key are held by one worker at a time.
//
// # Time
//
// Holds are timed by the lease clock (leasetable), which does not jump and continues from the same value
// under a new leader. The wall clock refines the end of a hold to the millisecond (deadline.go). Delays,
// expiry and the check-backs for prepared messages use wall-clock time. Their timers are rows of Due, and
// the leader's loop proposes a command when one is due.
//
// # Streams
//
// A topic that a JetStream client has defined has a Stream, and such a group has a Consumer. Both need
// cluster version 2. The JetStream rules do not apply to other topics and groups.
//
// # The work index
//
// The in-memory index IndexWork tracks where each group's free messages start, when holds expire, and
// which messages wait for their ordering key (ordering.go). It is only an optimization. The result of a
// take must depend on the rows alone, so that a node that has just rebuilt the index delivers the same
// messages as a node that has run for weeks.
//
// Appliers are deterministic: they read only the transaction, the command and constants, and they check
// first and write last. Only package mq and its subpackages import this package.
package table

import (
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Register declares the tables, the indexes and the appliers of all parts.
func Register(reg *state.Registry) {
	registerTopology(reg, EnforceStreamLimits)
	registerQueues(reg, FireTimer)
	registerStreams(reg)
	registerAMQP(reg)

	reg.Handle(KindDeleteQueue, "mq_delete_queue", 1, applyDeleteQueue)
	reg.Handle(KindDeleteGroup, "mq_delete_group", 1, applyDeleteGroup)
	reg.Audited(KindDeleteQueue, KindDeleteGroup)
}

func applyDeleteQueue(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Named](cmd.Payload)
	if err != nil {
		return nil, err
	}
	queue, err := readExisting[Queue](tx, Queues, []byte(p.Name), "queue", p.Name)
	if err != nil {
		return nil, err
	}
	if err := checkChange("queue", p.Name, queue.Revision, true /* equal */, false /* change */, p.IfRevision); err != nil {
		return nil, err
	}

	deleteQueue(tx, p.Name)
	return record.Encode(&queue), nil
}

func applyDeleteGroup(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Named](cmd.Payload)
	if err != nil {
		return nil, err
	}
	group, err := readExisting[Group](tx, Groups, GroupKey(p.Name, p.Group), "group", p.Name+"/"+p.Group)
	if err != nil {
		return nil, err
	}
	if queue, _ := topology(tx).GetQueue(p.Name); queue.AMQP != nil && p.Group == DefaultGroup {
		return nil, errs.New(errs.Conflict, "queue %q was declared over AMQP and needs its default group; purge or delete the queue instead", p.Name)
	}

	dropConsumers(tx, group.Number)
	dropGroup(tx, p.Name, p.Group, group.Number)
	if len(topology(tx).GroupsOf(p.Name)) == 0 {
		putGroup(tx, cmd, p.Name, DefaultGroup)
	}
	return record.Encode(&group), nil
}
