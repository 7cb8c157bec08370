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
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables, each with its key and value. Numbers in keys are big-endian. Groups and topics take 4
// bytes, times (Unix milliseconds) and revisions 8, and a place (a message's index in its publish) 4.
const (
	Topics   state.TableID = 0x140 // name → Topic
	Queues   state.TableID = 0x141 // name → Queue
	Groups   state.TableID = 0x142 // queue, 0, name → Group
	Bindings state.TableID = 0x143 // topic, 0, queue, 0, pattern, 0, header match → Binding
	Numbers  state.TableID = 0x144 // "next" → the next number of a topic or group
	Messages state.TableID = 0x145 // group, 255 - priority, revision, place → Entry
	Held     state.TableID = 0x146 // the same key → Hold
	Bodies   state.TableID = 0x147 // topic, revision, place → the message
	Refs     state.TableID = 0x148 // the same key → Ref
	Counts   state.TableID = 0x149 // group → Count
	Due      state.TableID = 0x14a // time, timer kind, object key → nothing
	Delayed  state.TableID = 0x14b // revision, place → DelayedMessage
	Prepared state.TableID = 0x14c // revision, place → PreparedMessage
	Dead     state.TableID = 0x14d // group, revision, place → DeadLetter
	Seen     state.TableID = 0x14e // topic, time / window, hash of the unique ID → revision, place, time
	Logs     state.TableID = 0x14f // topic → Log of its retained messages
	Leaving  state.TableID = 0x150 // deleted group or topic whose rows await cleanup → nothing
	Webhooks state.TableID = 0x151 // queue, 0, group → Webhook
	Unrouted state.TableID = 0x152 // topic → UnroutedStats

	// Since cluster version 2.
	DeadOrder   state.TableID = 0x153 // group, dead-letter time, revision, place → size of the dead letter
	DelayedFor  state.TableID = 0x154 // waiting group or topic, revision, place of a delayed message → nothing
	PreparedIDs state.TableID = 0x155 // topic, hash of the unique ID → revision, place of the prepared message
	Aliases     state.TableID = 0x156 // topic, revision, place → Alias

	StreamStates  state.TableID = 0x15a // topic → StreamState
	SubjectCounts state.TableID = 0x15b // topic, subject → how many messages of the stream have it
	Positions     state.TableID = 0x15c // group → Position
)

// The commands.
const (
	KindSetTopic      command.Kind = 0x5000
	KindDeleteTopic   command.Kind = 0x5001
	KindSetQueue      command.Kind = 0x5002
	KindDeleteQueue   command.Kind = 0x5003
	KindSetGroup      command.Kind = 0x5004
	KindDeleteGroup   command.Kind = 0x5005
	KindBind          command.Kind = 0x5006
	KindUnbind        command.Kind = 0x5007
	KindSetWebhook    command.Kind = 0x5008
	KindDeleteWebhook command.Kind = 0x5009
	KindSetQueueV2    command.Kind = 0x500a // KindSetQueue with the options of cluster version 2
	KindPublish       command.Kind = 0x5010
	KindTake          command.Kind = 0x5011
	KindSettle        command.Kind = 0x5012
	KindPrepare       command.Kind = 0x5013
	KindFinish        command.Kind = 0x5014 // commits or rolls back prepared messages
	KindCancel        command.Kind = 0x5015 // cancels delayed messages
	KindRedrive       command.Kind = 0x5016
	KindPurge         command.Kind = 0x5017
	KindSeek          command.Kind = 0x5018
	KindCome          command.Kind = 0x5020 // fires the timers that are due
	KindSweep         command.Kind = 0x5021 // dead-letters messages that have expired or used up their deliveries
	KindTrim          command.Kind = 0x5022 // deletes the rows of deleted groups and topics

	KindSetStream   command.Kind = 0x5030
	KindSetConsumer command.Kind = 0x5031
	KindPurgeStream command.Kind = 0x5032
)

// The webhook commands added in cluster version 2.
const (
	KindSetWebhookWithOptions command.Kind = 0x500e
	KindSetWebhookStatus      command.Kind = 0x500f
)

// The watch topics on which appliers emit events.
const (
	TopicTopology watch.Topic = watch.Topic(Topics)   // key: name of the changed object; data: TopologyEvent
	TopicReady    watch.Topic = watch.Topic(Messages) // key: group number; messages may be deliverable
	TopicAsked    watch.Topic = watch.Topic(Prepared) // key: producer group; a prepared message needs a decision
	TopicDue      watch.Topic = watch.Topic(Due)      // no key; a delayed message is due soon
)

// These limits affect the results of appliers, so they must be the same on every node and are not configurable.
const (
	MaxPublish        = 1_000 // messages of one publish
	MaxTake           = 1_000 // messages of one take
	MaxSettle         = 1_000 // messages of one acknowledgement
	MaxHistory        = 16    // failed deliveries recorded per message
	MaxPriority       = 9
	MaxTargets        = 4_000 // groups that one publish may reach, over all of its messages
	maxRowsPerCommand = 1_000 // batch size of commands that can continue later
	defaultAckTimeout = 5_000 // milliseconds
	MaxDeliveries     = 16    // default for queues that set no limit
	AskAfter          = 6_000 // milliseconds before each check-back for a prepared message
	MaxAsked          = 15
	PreparedFor       = 7 * 24 * 3600 * 1000 // milliseconds that a prepared message is kept
)

// Register declares the tables, the indexes and the appliers.
func Register(reg *state.Registry) {
	for _, t := range []state.Name[state.TableID]{
		{ID: Topics, Name: "mq_topics"},
		{ID: Queues, Name: "mq_queues"},
		{ID: Groups, Name: "mq_groups"},
		{ID: Bindings, Name: "mq_bindings"},
		{ID: Numbers, Name: "mq_numbers"},
		{ID: Messages, Name: "mq_messages"},
		{ID: Held, Name: "mq_held"},
		{ID: Bodies, Name: "mq_bodies"},
		{ID: Refs, Name: "mq_refs"},
		{ID: Counts, Name: "mq_counts"},
		{ID: Due, Name: "mq_due"},
		{ID: Delayed, Name: "mq_delayed"},
		{ID: Prepared, Name: "mq_prepared"},
		{ID: Dead, Name: "mq_dead"},
		{ID: Seen, Name: "mq_seen"},
		{ID: Logs, Name: "mq_logs"},
		{ID: Leaving, Name: "mq_leaving"},
		{ID: Webhooks, Name: "mq_webhooks"},
		{ID: Unrouted, Name: "mq_unrouted"},
		{ID: DeadOrder, Name: "mq_dead_order"},
		{ID: DelayedFor, Name: "mq_delayed_for"},
		{ID: PreparedIDs, Name: "mq_prepared_ids"},
		{ID: Aliases, Name: "mq_aliases"},
		{ID: StreamStates, Name: "mq_stream_states"},
		{ID: SubjectCounts, Name: "mq_subject_counts"},
		{ID: Positions, Name: "mq_positions"},
		{ID: Rotations, Name: "mq_rotations"},
	} {
		reg.Table(t.ID, t.Name)
	}
	reg.AddIndex(IndexTopology, []state.TableID{Topics, Queues, Groups, Bindings}, newTopology)
	reg.Current(IndexTopology) // requests read it without a view
	reg.AddIndex(IndexWork, []state.TableID{Held}, newWorkIndex)

	for _, k := range []struct {
		kind  command.Kind
		name  string
		apply state.Applier
	}{
		{KindSetTopic, "mq_set_topic", applySetTopic},
		{KindDeleteTopic, "mq_delete_topic", applyDeleteTopic},
		{KindSetQueue, "mq_set_queue", applySetQueue},
		{KindDeleteQueue, "mq_delete_queue", applyDeleteQueue},
		{KindSetGroup, "mq_set_group", applySetGroup},
		{KindDeleteGroup, "mq_delete_group", applyDeleteGroup},
		{KindBind, "mq_bind", applyBind},
		{KindUnbind, "mq_unbind", applyUnbind},
		{KindSetWebhook, "mq_set_webhook", applySetWebhook},
		{KindDeleteWebhook, "mq_delete_webhook", applyDeleteWebhook},
		{KindPublish, "mq_publish", applyPublish},
		{KindTake, "mq_take", applyTake},
		{KindSettle, "mq_settle", applySettle},
		{KindPrepare, "mq_prepare", applyPrepare},
		{KindFinish, "mq_finish", applyFinish},
		{KindCancel, "mq_cancel", applyCancel},
		{KindRedrive, "mq_redrive", applyRedrive},
		{KindPurge, "mq_purge", applyPurge},
		{KindSeek, "mq_seek", applySeek},
		{KindCome, "mq_come", applyDue},
		{KindSweep, "mq_sweep", applySweep},
		{KindTrim, "mq_trim", applyTrim},
	} {
		reg.Handle(k.kind, k.name, 1, k.apply)
	}
	reg.Handle(KindSetQueueV2, "mq_set_queue_v2", 2, applySetQueueV2)
	reg.Feature("dead_max_messages, dead_max_bytes and dead_retention", KindSetQueueV2)
	reg.Audited(KindSetTopic, KindDeleteTopic, KindSetQueue, KindSetQueueV2, KindDeleteQueue, KindSetGroup,
		KindDeleteGroup, KindBind, KindUnbind, KindSetWebhook, KindDeleteWebhook, KindRedrive, KindPurge, KindSeek)
	reg.Unaudited("operations on individual messages are data traffic", KindPublish, KindTake, KindSettle, KindPrepare, KindFinish, KindCancel)
	reg.Unaudited("the leader fires timers and cleans up in the background", KindCome, KindSweep, KindTrim)
	state.Payload[Take](reg, KindTake)
	reg.JudgeStep(KindSettle, checkSettleStep)
	reg.JudgeStep(KindCancel, checkCancelStep)

	reg.Handle(KindSetStream, "mq_set_stream", 2, applySetStream)
	reg.Handle(KindSetConsumer, "mq_set_consumer", 2, applySetConsumer)
	reg.Handle(KindPurgeStream, "mq_purge_stream", 2, applyPurgeStream)
	reg.Feature("changing streams and consumers over NATS", KindSetStream, KindSetConsumer, KindPurgeStream)
	reg.Audited(KindSetStream, KindSetConsumer, KindPurgeStream)

	reg.Handle(KindSetWebhookWithOptions, "mq_set_webhook_with_options", 2, applySetWebhook)
	reg.Handle(KindSetWebhookStatus, "mq_set_webhook_status", 2, applySetWebhookStatus)
	reg.Feature("a webhook's headers, previous_secret, origin, rate and disabled", KindSetWebhookWithOptions)
	state.Payload[SetWebhook](reg, KindSetWebhook, KindSetWebhookWithOptions)
	reg.Audited(KindSetWebhookWithOptions)
	reg.Unaudited("the sender records the endpoint's status", KindSetWebhookStatus)

	registerAMQP(reg)
}
