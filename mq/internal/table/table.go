// Package table is the replicated part of messages: topics, queues, groups and bindings,
// the messages themselves, and the appliers that move them.
//
// # Where a message lies
//
// A publish is one command. It matches the bindings of its topic once, and writes a small
// row for each subscribe group that is to have the message (Messages). The message itself
// stands in that row when one group gets it and it is short; else it stands once in Bodies
// and the rows count as references. A row stays where it is until its message is done with:
// to take a message writes a Held row beside it, with the store revision as fencing token,
// and to acknowledge it deletes both. A dead letter takes over the reference of its row.
//
// # Budgets
//
// A command that handles many messages stops after chunk rows or state.CommandBudget bytes, and
// reports that there is more. A commit or a settlement is atomic, and is rejected if it is too large.
//
// # Limits
//
// Ready, unacknowledged, delayed and prepared messages count toward the limits of their queue
// (limits.go). Dead letters have limits of their own (dead_limits.go).
//
// # Order
//
// A row's key is the group, the priority, the store revision of the publish and the place in
// it, so a scan gives the messages in the order in which they are to be taken. Messages with
// the same ordering key are held by one worker at a time.
//
// # Time
//
// How long a worker may hold a message is measured by the lease clock (leasetable): it does
// not jump, and goes on where it was under another leader. The wall clock refines the end of a
// hold to the millisecond (deadline.go). Delays, expiry and the questions
// to producers of prepared messages are moments of the calendar. They stand in Due, and the
// leader's loop proposes what has come up.
//
// # Streams
//
// A topic that a JetStream client has defined has a Stream, and such a group has a Consumer. Only
// commands of cluster version 2 set them, and all their rules are off without them.
//
// # In memory
//
// The index Work knows where the free messages of each group begin, which are held until when, and
// which wait for their ordering key (ordering.go). It only saves work: what a command takes follows
// from the rows alone, so a node that has just built it takes the same messages as one that has
// followed for weeks.
//
// Appliers are pure: they read the transaction, the command and constants, check first and
// write last. Only package mq and those below it import it.
package table

import (
	"nekoq/services/command"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables. Numbers are big-endian: group and topic 4 bytes, times (Unix milliseconds) and
// revisions 8, a place in a command 4.
const (
	Topics   state.TableID = 0x140 // name → Topic
	Queues   state.TableID = 0x141 // name → Queue
	Groups   state.TableID = 0x142 // queue, 0, name → Group
	Bindings state.TableID = 0x143 // topic, 0, queue, 0, pattern, 0, header match → Binding
	Numbers  state.TableID = 0x144 // "next" → the next number of a topic or group
	Messages state.TableID = 0x145 // group, 255 - priority, revision, place → Entry
	Held     state.TableID = 0x146 // the same key → Hold
	Bodies   state.TableID = 0x147 // topic, revision, place → the message
	Refs     state.TableID = 0x148 // the same key → how many entries and dead letters refer to it
	Counts   state.TableID = 0x149 // group → Count
	Due      state.TableID = 0x14a // time, what, its key → nothing
	Delayed  state.TableID = 0x14b // revision, place → Delay
	Prepared state.TableID = 0x14c // revision, place → Preparation
	Dead     state.TableID = 0x14d // group, revision, place → DeadLetter
	Seen     state.TableID = 0x14e // topic, time / window, hash of the id → revision, place, time
	Logs     state.TableID = 0x14f // topic → Log: what a topic keeps for replays
	Leaving  state.TableID = 0x150 // group or topic → nothing: deleted, and its rows go bit by bit
	Webhooks state.TableID = 0x151 // queue, 0, group → Webhook
	Unrouted state.TableID = 0x152 // topic → Missed: what no queue got

	// Since cluster version 2.
	DeadOrder   state.TableID = 0x153 // group, time of death, revision, place → bytes of the dead letter
	DelayedFor  state.TableID = 0x154 // group or topic, revision, place → nothing: who waits for a delayed message
	PreparedIDs state.TableID = 0x155 // topic, hash of the id → revision, place of the prepared message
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
	KindFinish        command.Kind = 0x5014 // commits or rolls back what was prepared
	KindCancel        command.Kind = 0x5015 // of delayed messages
	KindRedrive       command.Kind = 0x5016
	KindPurge         command.Kind = 0x5017
	KindSeek          command.Kind = 0x5018
	KindCome          command.Kind = 0x5020 // what has come up: the leader's loop
	KindSweep         command.Kind = 0x5021 // holds that ended for the last time, and what is expired
	KindTrim          command.Kind = 0x5022 // what topics keep no longer, and rows of what was deleted

	KindSetStream   command.Kind = 0x5030
	KindSetConsumer command.Kind = 0x5031
	KindPurgeStream command.Kind = 0x5032
)

// The commands of webhooks since cluster version 2.
const (
	KindSetWebhookWithOptions command.Kind = 0x500e
	KindSetWebhookStatus      command.Kind = 0x500f
)

// The topics of events.
const (
	TopicTopology watch.Topic = watch.Topic(Topics)   // key: the name of what changed; data: TopologyEvent
	TopicReady    watch.Topic = watch.Topic(Messages) // key: the group's number; there is something to take
	TopicAsked    watch.Topic = watch.Topic(Prepared) // key: the producer group; it is asked what became of a message
	TopicDue      watch.Topic = watch.Topic(Due)      // no key; a delayed message is due soon
)

// Limits that decide outcomes, so they are the same on every node and not configurable.
const (
	MaxPublish     = 1_000 // messages of one publish
	MaxTake        = 1_000 // messages of one take
	MaxSettle      = 1_000 // messages of one acknowledgement
	MaxHistory     = 16    // former deliveries that a message remembers
	MaxPriority    = 9
	MaxTargets     = 4_000 // groups that one publish may reach, over all of its messages
	chunk          = 1_000 // rows that one command of the leader's loop handles
	defaultHeldFor = 5_000 // milliseconds
	MaxDeliveries  = 16    // unless a queue says otherwise
	AskAfter       = 6_000 // milliseconds until a producer is asked what became of a prepared message
	MaxAsked       = 15
	PreparedFor    = 7 * 24 * 3600 * 1000 // milliseconds that a prepared message is kept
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
	} {
		reg.Table(t.ID, t.Name)
	}
	reg.AddIndex(IndexTopology, []state.TableID{Topics, Queues, Groups, Bindings}, newTopology)
	reg.Current(IndexTopology)
	reg.AddIndex(IndexWork, []state.TableID{Held}, newWork)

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
	reg.Audited(KindSetTopic, KindDeleteTopic, KindSetQueue, KindSetQueueV2, KindDeleteQueue, KindSetGroup, KindDeleteGroup, KindBind, KindUnbind, KindSetWebhook, KindDeleteWebhook, KindRedrive, KindPurge, KindSeek)
	reg.Unaudited("single messages", KindPublish, KindTake, KindSettle, KindPrepare, KindFinish, KindCancel)
	reg.Unaudited("the leader's loop moves what is due", KindCome, KindSweep, KindTrim)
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
	reg.Unaudited("the sender records what the endpoint responded", KindSetWebhookStatus)
}
