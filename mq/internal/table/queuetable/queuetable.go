// Package queuetable holds the messages of queues and topics, and the appliers that publish, deliver and
// remove them. That includes the rules of streams and AMQP queues that apply on the way, such as retention,
// length limits and dead-letter exchanges.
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
// A command that handles many messages stops after MaxRowsPerCommand rows or state.CommandBudget bytes,
// and reports that work remains. A commit or a settlement is atomic, and is rejected if it is too large.
// Budgets came with cluster version 2, so appliers also use tx.Budgeted to enable the other behaviour of
// that version.
//
// # Limits
//
// Ready, unacknowledged, delayed and prepared messages count toward the limits of their queue
// (limits.go). Dead letters have limits of their own (dead_limits.go). All of these, and the messages
// that topics retain, count toward the limit of their virtual host (host_bytes.go). A queue can also limit
// its deliveries (throttle.go).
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
// # The work index
//
// The in-memory index IndexWork tracks where each group's free messages start, when holds expire, and
// which messages wait for their ordering key (ordering.go). It is only an optimization. The result of a
// take must depend on the rows alone, so that a node that has just rebuilt the index delivers the same
// messages as a node that has run for weeks.
package queuetable

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables, each with its key and value.
const (
	Messages state.TableID = 0x145 // group, 255 - priority, revision, place → Entry
	Held     state.TableID = 0x146 // the same key → Hold
	Bodies   state.TableID = 0x147 // topic, revision, place → the message
	Refs     state.TableID = 0x148 // the same key → Ref
	Counts   state.TableID = 0x149 // group → Count
	Due      state.TableID = 0x14a // time, timer kind, object key → nothing
	Delayed  state.TableID = 0x14b // revision, place → DelayedMessage
	Prepared state.TableID = 0x14c // revision, place → PreparedMessage
	Dead     state.TableID = 0x14d // group, revision, place → DeadLetter
	Seen     state.TableID = 0x14e // topic or queue (dedupeScope), time / window, hash of the unique ID → revision, place, time
	Logs     state.TableID = 0x14f // topic → Log of its retained messages

	// Since cluster version 2.
	DeadOrder     state.TableID = 0x153 // group, dead-letter time, revision, place → size of the dead letter
	DelayedFor    state.TableID = 0x154 // waiting group or topic, revision, place of a delayed message → nothing
	PreparedIDs   state.TableID = 0x155 // topic, hash of the unique ID → revision, place of the prepared message
	Aliases       state.TableID = 0x156 // topic, revision, place → Alias
	SubjectCounts state.TableID = 0x15b // topic, subject → how many messages of the stream have it
	Positions     state.TableID = 0x15c // group → Position

	// Since cluster version 3.
	QueueUses      state.TableID = 0x165 // group → QueueUse
	RetiredNumbers state.TableID = 0x167 // deleted group whose number must not be reused → nothing

	// Since cluster version 4.
	Restores state.TableID = 0x157 // group, list → store revision of a backup, messages of the list that it has covered

	// Since cluster version 7.
	DeadExpendable state.TableID = 0x204 // as DeadOrder, for those of its dead letters that are Expendable
)

// The commands.
const (
	KindPublish command.Kind = 0x5010
	KindTake    command.Kind = 0x5011
	KindSettle  command.Kind = 0x5012
	KindPrepare command.Kind = 0x5013
	KindFinish  command.Kind = 0x5014 // commits or rolls back prepared messages
	KindCancel  command.Kind = 0x5015 // cancels delayed messages
	KindRedrive command.Kind = 0x5016
	KindPurge   command.Kind = 0x5017
	KindSeek    command.Kind = 0x5018
	KindEnqueue command.Kind = 0x501f // KindPublish with the deduplication of a queue
	KindCome    command.Kind = 0x5020 // fires the timers that are due
	KindSweep   command.Kind = 0x5021 // dead-letters messages that have expired or used up their deliveries
	KindTrim    command.Kind = 0x5022 // deletes the rows of deleted groups and topics

	KindPublishLive command.Kind = 0x501d // KindPublish for messages that subscribers get, so that they need no binding

	KindAcknowledge command.Kind = 0x5033 // KindSettle for JetStream clients

	KindSettleByID command.Kind = 0x501e // retries or rejects messages that no consumer has

	KindRestoreQueue command.Kind = 0x5068
	KindRestore      command.Kind = 0x5069 // puts messages from a backup into a group
)

// The watch topics on which appliers emit events.
const (
	TopicReady watch.Topic = watch.Topic(Messages) // key: group number; messages may be deliverable
	TopicAsked watch.Topic = watch.Topic(Prepared) // key: producer group; a prepared message needs a decision
	TopicDue   watch.Topic = watch.Topic(Due)      // no key; a delayed message is due soon

	TopicExhausted watch.Topic = watch.Topic(Dead) // no key; data: Exhausted; a message has used up its deliveries
)

// These limits affect the results of appliers, so they must be the same on every node and are not configurable.
const (
	MaxPublish        = 1_000 // messages of one publish
	MaxTake           = 1_000 // messages of one take
	MaxSettle         = 1_000 // messages of one acknowledgement
	MaxStackBytes     = 1024  // of the frames that a message keeps
	MaxHistory        = 16    // failed deliveries recorded per message
	MaxTargets        = 4_000 // groups that one publish may reach, over all of its messages
	MaxRowsPerCommand = 1_000 // batch size of commands that can continue later
	MaxDeliveries     = 16    // default for queues that set no limit
	AskAfter          = 6_000 // milliseconds before each check-back for a prepared message
	MaxAsked          = 15
	PreparedFor       = 7 * 24 * 3600 * 1000 // milliseconds that aliases, acknowledged holds and prepared messages that nothing awaits are kept
)

// Register declares the tables, the index and the appliers.
func Register(reg *state.Registry, fireAMQP TimerHook) {
	reg.Table(Messages, "mq_messages")
	reg.Table(Held, "mq_held")
	reg.Table(Bodies, "mq_bodies")
	reg.Table(Refs, "mq_refs")
	reg.Table(Counts, "mq_counts")
	reg.Table(Due, "mq_due")
	reg.Table(Delayed, "mq_delayed")
	reg.Table(Prepared, "mq_prepared")
	reg.Table(Dead, "mq_dead")
	reg.Table(Seen, "mq_seen")
	reg.Table(Logs, "mq_logs")
	reg.Table(DeadOrder, "mq_dead_order")
	reg.Table(DeadExpendable, "mq_dead_expendable")
	reg.Table(DelayedFor, "mq_delayed_for")
	reg.Table(PreparedIDs, "mq_prepared_ids")
	reg.Table(Aliases, "mq_aliases")
	reg.Table(SubjectCounts, "mq_subject_counts")
	reg.Table(Positions, "mq_positions")
	reg.Table(Rotations, "mq_rotations")
	reg.Table(QueueUses, "mq_queue_uses")
	reg.Table(RetiredNumbers, "mq_retired_numbers")
	reg.Table(Forwards, "mq_forwards")
	reg.Table(ForwardTotals, "mq_forward_totals")
	reg.Table(Restores, "mq_restores")
	reg.Table(HostBytes, "mq_vhost_bytes")
	reg.Table(Suspensions, "mq_suspensions")
	reg.Table(Paces, "mq_paces")
	reg.AddIndex(IndexWork, []state.TableID{Messages, Held}, newWorkIndex)
	reg.OnClockBack(onClockBack)
	reg.OnUpgrade(clusterversion.KeptDeadLetters, onKeptDeadLetters)

	reg.Handle(topology.KindSetQueue, "mq_set_queue", 1, statetable.WithCommand(applySetQueue))
	reg.Handle(topology.KindSetQueueV2, "mq_set_queue_v2", clusterversion.QueueOptions, statetable.WithCommand(applySetQueueV2))
	reg.Feature("dead_max_messages, dead_max_bytes and dead_retention", topology.KindSetQueueV2)
	state.Payload[topology.SetQueueV2](reg, topology.KindSetQueueV2)
	reg.Handle(topology.KindPauseQueue, "mq_pause_queue", clusterversion.DeliveryLimits, statetable.WithCommand(applyPauseQueue))
	reg.Feature("pausing a queue", topology.KindPauseQueue)
	reg.Handle(topology.KindSetGroup, "mq_set_group", 1, statetable.WithCommand(applySetGroup))
	state.Payload[topology.SetGroup](reg, topology.KindSetGroup)
	reg.Handle(KindRedrive, "mq_redrive", 1, statetable.WithCommand(applyRedrive))
	reg.Handle(KindPurge, "mq_purge", 1, statetable.Decoded(applyPurge))
	reg.Handle(KindSeek, "mq_seek", 1, statetable.WithCommand(applySeek))
	reg.Audited(topology.KindSetQueue, topology.KindSetQueueV2, topology.KindPauseQueue, topology.KindSetGroup, KindRedrive, KindPurge, KindSeek)

	reg.Handle(KindSettleByID, "mq_settle_by_id", clusterversion.MessageStates, statetable.WithCommand(applySettleByID))
	reg.Feature("retrying or rejecting a message by its ID", KindSettleByID)
	reg.Audited(KindSettleByID)

	reg.Handle(KindRestoreQueue, "mq_restore_queue", clusterversion.QueueRestore, statetable.WithCommand(applyRestoreQueue))
	reg.Handle(KindRestore, "mq_restore", clusterversion.QueueRestore, statetable.Decoded(applyRestore))
	reg.Feature("extracting a queue from a backup", KindRestoreQueue, KindRestore)
	state.Payload[RestoreQueue](reg, KindRestoreQueue)
	reg.Audited(KindRestoreQueue, KindRestore)

	reg.Handle(KindPublish, "mq_publish", 1, applyPublish)
	reg.Handle(KindEnqueue, "mq_enqueue", clusterversion.QueueDeduplication, applyEnqueue)
	reg.Feature("an id or a delay in a publish straight to a queue", KindEnqueue)
	reg.Handle(KindPublishLive, "mq_publish_live", clusterversion.UnboundTopics, applyPublishLive)
	reg.Handle(KindTake, "mq_take", 1, statetable.WithCommand(applyTake))
	reg.Handle(KindSettle, "mq_settle", 1, statetable.WithCommand(applySettle))
	reg.Handle(KindPrepare, "mq_prepare", 1, applyPrepare)
	reg.Handle(KindFinish, "mq_finish", 1, statetable.WithCommand(applyFinish))
	reg.Handle(KindCancel, "mq_cancel", 1, statetable.Decoded(applyCancel))
	reg.Handle(KindTransfer, "mq_transfer", clusterversion.AMQP, statetable.WithCommand(applyTransfer))
	reg.Feature("AMQP", KindTransfer)
	reg.Handle(KindAcknowledge, "mq_acknowledge", clusterversion.LateAcknowledgements, statetable.WithCommand(applyAcknowledge))
	reg.Unaudited("operations on individual messages are data traffic",
		KindPublish, KindPublishLive, KindEnqueue, KindTake, KindSettle, KindPrepare, KindFinish, KindCancel, KindTransfer, KindAcknowledge)
	state.Payload[Take](reg, KindTake)
	state.Payload[Cancel](reg, KindCancel)
	reg.JudgeStep(KindSettle, checkSettleStep)
	reg.JudgeStep(KindCancel, checkCancelStep)

	reg.Handle(KindCome, "mq_come", 1, statetable.WithCommand(func(tx *state.Tx, cmd *command.Command, p FireTimers) ([]byte, error) {
		return applyDue(tx, cmd, &p, fireAMQP)
	}))
	state.Payload[FireTimers](reg, KindCome)
	reg.Handle(KindSweep, "mq_sweep", 1, statetable.WithCommand(applySweep))
	reg.Handle(KindTrim, "mq_trim", 1, statetable.Decoded(applyTrim))
	reg.Unaudited("the leader fires timers and cleans up in the background", KindCome, KindSweep, KindTrim)

	declareSpaceUse(reg)
	declareFeeds(reg)
}
