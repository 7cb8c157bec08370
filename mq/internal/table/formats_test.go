package table

import (
	"slices"
	"testing"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/lease/leasetable"
	"nekoq/services/migration/migrationtable"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
)

// TestFormats pins the encoding of every command and row. Samples are only ever appended.
func TestFormats(t *testing.T) {
	revision, paused, yes := uint64(1), true, true
	message := stored.EncodeMessage(&stored.Message{
		Key: "order.created", UniqueID: "u1", Reply: "back", Priority: 3, TTL: 60_000, Headers: []stored.Header{{Name: "kind", Value: "new"}}, Data: []byte("data"),
	})
	publish := queuetable.Publish{Topic: "orders", Producer: "shop", Messages: [][]byte{message}}
	late := queuetable.Publish{Topic: "orders", Producer: "shop", After: 1000, Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: "order.late", Headers: []stored.Header{{Name: "kind", Value: "new"}}})}}
	named := stored.EncodeMessage(&stored.Message{UniqueID: "u2"})
	twice := queuetable.Publish{Topic: "orders", Producer: "shop", Messages: [][]byte{named, named}}
	first := stored.ID{Revision: 8}
	formats.Check(t, register, slices.Concat([]formats.Command{
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "orders", Spec: topology.TopicSpec{
			Level: topology.ExactlyOnce, MaxMessageBytes: 1000, DedupeWindow: 2000, OrderBy: "header:kind", KeepAge: 3000, KeepBytes: 4000, KeepMessages: 5,
			Producers: []string{"shop"}, Description: "sales",
		}})},
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "events", Spec: topology.TopicSpec{Log: true, Alternate: "orders"}, Change: true, IfRevision: new(uint64)})},
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "mail", Spec: topology.QueueSpec{
			MaxMessages: 10, MaxBytes: 2000, DropOldest: true, TTL: 30_000, HeldFor: 4000, BackOff: []uint64{500, 600}, MaxDeliveries: 1, Description: "letters",
		}})},
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "other", Spec: topology.QueueSpec{DropDead: true}})},
		{Kind: topology.KindSetGroup, Payload: record.Encode(&topology.SetGroup{Queue: "mail", Name: "senders", Paused: &paused})},
		{Kind: topology.KindBind, Payload: record.Encode(&topology.Binding{Topic: "orders", Queue: "mail", Pattern: "order.*", Headers: map[string]string{"kind": "new"}, AnyHeader: yes})},
		{Kind: topology.KindSetGroup, Payload: record.Encode(&topology.SetGroup{Queue: "mail", Name: "senders", Paused: new(bool)})},
		{Kind: queuetable.KindPublish, Payload: publish.Encode()},
		{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "mail", Group: "senders", Workers: []queuetable.Worker{{Name: "one", MaxMessages: 2, MaxBytes: 3000, HeldFor: 700}}})},
		{Kind: queuetable.KindSettle, Payload: record.Encode(&queuetable.Settle{
			Queue: "mail", Action: queuetable.Reject, Delay: 5, Reason: "no address", Receipts: []queuetable.Receipt{{Group: 5, Priority: 3, ID: first, Token: 9}},
		})},
		{Kind: queuetable.KindRedrive, Payload: record.Encode(&queuetable.Redrive{Queue: "mail", Group: "senders", IDs: []stored.ID{first}, Limit: 1, Message: message})},
		{Kind: queuetable.KindSeek, Payload: record.Encode(&queuetable.Seek{Queue: "mail", Group: "senders", Topic: "orders", From: stored.ID{Revision: 1, Place: 2}, Time: 3, Until: 100})},
		{Kind: queuetable.KindPurge, Payload: record.Encode(&queuetable.Purge{Queue: "mail", Group: "senders", Topic: "orders", Before: stored.ID{Revision: 100, Place: 1}, Time: 1 << 50})},
		{Kind: queuetable.KindPublish, Payload: late.Encode()},
		{Kind: queuetable.KindCancel, Payload: record.Encode(&queuetable.Cancel{Topic: "orders", IDs: []stored.ID{{Revision: 14, Place: 0}}})},
		{Kind: queuetable.KindPrepare, Payload: publish.Encode()},
		{Kind: queuetable.KindFinish, Payload: record.Encode(&queuetable.Finish{Topic: "orders", Commit: true, IDs: []stored.ID{{Revision: 16, Place: 0}}})},
		{Kind: queuetable.KindCome, Payload: record.Encode(&queuetable.FireTimers{Now: 1 << 50})},
		{Kind: queuetable.KindSweep, Payload: record.Encode(&queuetable.Sweep{Group: 5})},
		{Kind: topology.KindUnbind, Payload: record.Encode(&topology.Binding{Topic: "orders", Queue: "mail", Pattern: "order.*", Headers: map[string]string{"kind": "new"}, AnyHeader: yes})},
		{Kind: topology.KindDeleteGroup, Payload: record.Encode(&topology.Named{Name: "mail", Group: "senders"})},
		{Kind: queuetable.KindTrim, Payload: record.Encode(&topology.Named{})},
		{Kind: topology.KindDeleteQueue, Payload: record.Encode(&topology.Named{Name: "mail"})},
		{Kind: topology.KindDeleteTopic, Payload: record.Encode(&topology.Named{Name: "events", IfRevision: &revision}), Refused: true},
		{Kind: topology.KindDeleteTopic, Payload: record.Encode(&topology.Named{Name: "events"})},
		{Kind: leasetable.KindStep, Payload: leasetable.EncodeStep(0, 1)},
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "calls"})},
		{Kind: topology.KindSetWebhook, Payload: record.Encode(&topology.SetWebhook{Queue: "calls", Webhook: topology.Webhook{URL: "http://shop", Secret: "s", Parallel: 2, Timeout: 3000, Events: true}})},
		{Kind: topology.KindDeleteWebhook, Payload: record.Encode(&topology.Named{Name: "calls"})},
		{Kind: queuetable.KindPublish, Payload: publish.Encode()}, // no queue gets it any more
		{Kind: queuetable.KindSeek, Payload: record.Encode(&queuetable.Seek{Queue: "calls", Topic: "orders", From: stored.ID{Revision: 1, Place: 2}})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(2).Payload},
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "short", Spec: topology.QueueSpec{TTL: 1}})},
		{Kind: topology.KindBind, Payload: record.Encode(&topology.Binding{Topic: "orders", Queue: "short"})},
		{Kind: queuetable.KindPublish, Payload: publish.Encode()},
		{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "short", Workers: []queuetable.Worker{{MaxMessages: 1}}})}, // a dead letter that refers to its body
		{Kind: queuetable.KindRedrive, Payload: record.Encode(&queuetable.Redrive{Queue: "short", Limit: 1})},
		{Kind: topology.KindSetQueueV2, Payload: record.Encode(&topology.SetQueueV2{SetQueue: topology.SetQueue{Name: "short", Change: true, Spec: topology.QueueSpec{
			QueueOptions: topology.QueueOptions{DeadMaxMessages: 1, DeadMaxBytes: 2000, DeadRetention: 3000},
		}}})},
		{Kind: queuetable.KindPrepare, Payload: twice.Encode()}, // the second message is an alias
		{Kind: queuetable.KindPublish, Payload: late.Encode()},
		{Kind: queuetable.KindCome, Payload: record.Encode(&queuetable.FireTimers{Now: 1_800_000_042_000})},
		{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "short", Workers: []queuetable.Worker{{MaxMessages: 1}}})},
		{Kind: streamtable.KindSetStream, Payload: record.Encode(&streamtable.SetStream{Spec: topology.TopicSpec{KeepAge: 90_000, KeepMessages: 5}, Stream: topology.Stream{
			Name: "BILLS", Subjects: []string{"bills.>"}, Retention: topology.RetainWorkQueue, DiscardNew: true, MaxMessageSize: 1000, MaxConsumers: 2, Config: "{}",
		}})},
		{Kind: queuetable.KindPublish, Payload: (&queuetable.Publish{Topic: "BILLS", Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: "bills.paid", TTL: 60_000, Headers: []stored.Header{{Name: stored.SubjectHeader, Value: "bills.paid"}}})}}).Encode()},
		{Kind: streamtable.KindSetConsumer, Payload: record.Encode(&streamtable.SetConsumer{Queue: "books", StartTime: 1, Consumer: topology.Consumer{
			Stream: "BILLS", Topic: 9, Name: "books:paid", Filters: []string{"bills.*"}, Start: stored.ID{Revision: 1, Place: 2}, MaxAckPending: 3,
			HeldFor: 400, BackOff: []uint64{400, 500}, MaxDeliveries: 6, OwnsQueue: true, Config: "{}",
		}})},
		{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "books", Group: "paid", Workers: []queuetable.Worker{{MaxMessages: 1}}})},
		{Kind: streamtable.KindPurgeStream, Payload: record.Encode(&streamtable.PurgeStream{Name: "BILLS", Filter: "bills.*", From: stored.ID{Revision: 1, Place: 2}, Before: stored.ID{Revision: 100, Place: 1}})},
		{Kind: topology.KindSetWebhookWithOptions, Payload: record.Encode(&topology.SetWebhook{Queue: "calls", Webhook: topology.Webhook{
			URL: "http://shop", Secret: "s", PreviousSecret: "p", Headers: map[string]string{"Authorization": "a"}, Origin: "o", Rate: 120,
		}})},
		{Kind: topology.KindSetWebhookStatus, Payload: record.Encode(&topology.SetWebhookStatus{
			Queue: "calls", Revision: 45, Status: topology.WebhookStatus{Disabled: true, PausedUntil: 5000, Problem: "410 Gone"},
		})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.Owners).Payload},
		{Kind: topology.KindSetWebhookWithOptions, Payload: record.Encode(&topology.SetWebhook{Queue: "calls", Webhook: topology.Webhook{URL: "http://shop", Owner: owner.Owner{User: "ann", Created: 7}}})},
	}, amqpSamples(), importSamples(), rotationSamples(), acknowledgeSamples(), mqttSamples(), restoreSamples(), virtualHostSamples(), []formats.Command{
		{Kind: KindRequireEmpty, Payload: record.Encode(&RequireEmpty{Queue: "back"})},
	}, mqttShareSamples(), hostLimitSamples(), isolationSamples(), mqttOrderSamples(), mqttNameSamples(), outageSamples(), suspensionSamples(), keptDefaultGroupSamples(), throttleSamples(), holderDeadlineSamples(),
		dropSamples(), enqueueSamples(), dropSamples()[1:] /* with reasons */, dueSamples(), settleByIDSamples(),
		firstBindingSamples(), keptDeadLetterSamples(),
		mqttAppendSamples(), lateSamples()))
}

// keptDeadLetterSamples leave an expendable dead letter.
func keptDeadLetterSamples() []formats.Command {
	publish := queuetable.Publish{Topic: "fleeting", Messages: [][]byte{stored.EncodeMessage(&stored.Message{Data: []byte("a")})}}
	return []formats.Command{
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "fleeting"})},
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "fleeting", Spec: topology.QueueSpec{TTL: 1}})},
		{Kind: topology.KindBind, Payload: record.Encode(&topology.Binding{Topic: "fleeting", Queue: "fleeting"})},
		{Kind: queuetable.KindPublish, Payload: publish.Encode()},
		{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "fleeting", Workers: []queuetable.Worker{{MaxMessages: 1}}})},
	}
}

// hostLimitSamples include a dead letter that is retried, and counts toward its virtual host.
func hostLimitSamples() []formats.Command {
	const prefix = "amq.vhost/limited/"
	limits := topology.HostLimits{MaxBytes: new(int64(9000)), MaxQueues: new(int64(2)), MaxConnections: new(int64(0))}
	timers := formats.Command{Kind: queuetable.KindCome, Payload: record.Encode(&queuetable.FireTimers{Now: 1})}
	retried := expiringAtLeastOnce("missing")
	retried.MessageTTL = nil
	retried.MaxLength = new(uint64)
	return []formats.Command{
		{Kind: amqptable.KindSetVirtualHost, Payload: record.Encode(&amqptable.SetVirtualHost{Name: "limited", Limits: limits})},
		{Kind: amqptable.KindDeclareQueue, Payload: record.Encode(declarationOf(topology.Client{}, prefix+"q", retried))},
		{Kind: queuetable.KindTransfer, Payload: record.Encode(&queuetable.Transfer{Messages: plainBodies(prefix, "q", "a")})},
		timers,
	}
}

func acknowledgeSamples() []formats.Command {
	take := formats.Command{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "slow", Workers: []queuetable.Worker{{Name: queuetable.PullMember, MaxMessages: 1}}})}
	settle := func(action queuetable.Action, token uint64) formats.Command {
		receipt := queuetable.Receipt{Group: 20, ID: stored.ID{Revision: 78}, Token: token}
		return formats.Command{Kind: queuetable.KindAcknowledge, Payload: record.Encode(&queuetable.Acknowledge{Settles: []queuetable.Settle{{Action: action, Receipts: []queuetable.Receipt{receipt}}}})}
	}
	return []formats.Command{
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.LateAcknowledgements).Payload},
		{Kind: streamtable.KindSetStream, Payload: record.Encode(&streamtable.SetStream{Stream: topology.Stream{Name: "late", Subjects: []string{"late.>"}, Retention: topology.RetainWorkQueue}})},
		{Kind: streamtable.KindSetConsumer, Payload: record.Encode(&streamtable.SetConsumer{Queue: "slow", Consumer: topology.Consumer{
			Stream: "late", Topic: 19, Name: "slow", Filters: []string{">"}, HeldFor: 60_000, MaxDeliveries: 2,
		}})},
		{Kind: queuetable.KindPublish, Payload: (&queuetable.Publish{Topic: "late", Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: "a"})}}).Encode()},
		take, settle(queuetable.Return, 79),
		take, settle(queuetable.Retry, 81),
		take, settle(queuetable.Retry, 81), // the last delivery
		settle(queuetable.Ack, 81),
	}
}

func rotationSamples() []formats.Command {
	change := queuetable.TurnChange{Turn: queuetable.Turn{Node: "n1", Consumers: 2, Credit: 30}, Join: true, Rejoin: true, Skip: 4}
	return []formats.Command{
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "shared"})},
		{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "shared", Turn: change})},
		{Kind: topology.KindDeleteQueue, Payload: record.Encode(&topology.Named{Name: "shared"})},
	}
}

func amqpSamples() []formats.Command {
	client := topology.Client{Lease: 1<<62 | 48<<10, Connection: 2} // the lease that revision 48 grants
	arguments := content.Table{}.Append("team", content.Int(1))
	binding := topology.Binding{Topic: "orders", Queue: "calls"}
	return []formats.Command{
		{Kind: amqptable.KindOpenListener, Payload: record.Encode(&amqptable.OpenListener{Node: "n1", TTL: 5000})},
		{Kind: amqptable.KindDeclareExchange, Payload: record.Encode(&amqptable.DeclareExchange{Name: "by.header", Exchange: topology.Exchange{
			Type: topology.HeadersExchange, Durable: true, AutoDelete: true, Internal: true, Alternate: "other",
		}})},
		{Kind: amqptable.KindChangeBinding, Payload: record.Encode(&amqptable.ChangeBinding{Client: client, Topic: "by.header", Queue: "calls", Key: "k", Arguments: arguments})},
		{Kind: amqptable.KindChangeBinding, Payload: record.Encode(&amqptable.ChangeBinding{Topic: "orders", ToTopic: "by.header", Key: "#"})},
		{Kind: amqptable.KindDeleteExchange, Payload: record.Encode(&amqptable.DeleteExchange{Name: "by.header"})},
		{Kind: topology.KindBind, Payload: record.Encode(&binding)},
		{Kind: topology.KindUnbindByID, Payload: record.Encode(&topology.UnbindByID{Topic: "orders", Queue: "calls", ID: binding.ID()})},
		{Kind: amqptable.KindDeclareQueue, Payload: record.Encode(&amqptable.DeclareQueue{Name: "jobs.a", Client: client, MaxDeliveries: 3, Definition: &topology.AMQPQueue{
			Durable: true, Arguments: arguments, MessageTTL: new(uint64(4000)), Expires: 500_000, MaxLength: new(uint64(6)), MaxLengthBytes: new(uint64(700)),
			Overflow: topology.RejectPublishDLX, MaxPriority: 8, SingleActive: true, DeadLetterExchange: new("dead"), DeadLetterKey: new("key"),
		}})},
		{Kind: amqptable.KindDeclareQueue, Payload: record.Encode(&amqptable.DeclareQueue{Name: "own", Client: client, Definition: &topology.AMQPQueue{AutoDelete: true, Owner: client}})},
		{Kind: amqptable.KindAddConsumer, Payload: record.Encode(&amqptable.AddConsumer{Queue: "jobs.a", AMQPConsumer: amqptable.AMQPConsumer{ConsumerID: queuetable.ConsumerID{Client: client, Number: 3}, Tag: "a", Prefetch: 4, Priority: -5}})},
		{Kind: amqptable.KindAddConsumer, Payload: record.Encode(&amqptable.AddConsumer{Queue: "own", AMQPConsumer: amqptable.AMQPConsumer{ConsumerID: queuetable.ConsumerID{Client: client, Number: 4}, Exclusive: true}})},
		{Kind: amqptable.KindRemoveConsumers, Payload: record.Encode(&amqptable.RemoveConsumers{Client: client, Numbers: []uint64{3}})},
		{Kind: amqptable.KindDeleteQueueIf, Payload: record.Encode(&amqptable.DeleteQueueIf{Name: "jobs.a", Client: client, Unused: true})},
		{Kind: amqptable.KindDeclareQueue, Payload: record.Encode(declarationOf(client, "tiny", deadLetteringTo("calls", topology.AMQPQueue{MaxLengthBytes: new(uint64(1))})))},
		{Kind: queuetable.KindTransfer, Payload: record.Encode(&queuetable.Transfer{
			Atomic: true, Settles: []queuetable.Settle{{Queue: "tiny"}},
			Messages: encodeBodies("", "tiny", content.Properties{content.Headers: content.Table{}.Append("BCC", content.Array(content.String("k")))}, "a", "b"),
		})},
		{Kind: queuetable.KindCome, Payload: record.Encode(&queuetable.FireTimers{Now: 1_800_000_100_000})}, // forwards a dead letter
		{Kind: amqptable.KindDeliver, Payload: record.Encode(&amqptable.Deliver{
			Queue: "tiny", Client: client, Receivers: []queuetable.Receiver{{Name: "c", MaxMessages: 2, MaxBytes: 3000}},
			Acks: []queuetable.Receipt{{Group: 5, ID: stored.ID{Revision: 8, Place: 1}, Token: 9}}, Waiter: &amqptable.Waiter{Lease: client.Lease, Priority: -1, Consumers: 2, Credit: 9}, Overtake: true,
		})},
		{Kind: amqptable.KindCloseClient, Payload: record.Encode(&client)},
		{Kind: amqptable.KindOpenListener, Payload: record.Encode(&amqptable.OpenListener{Node: "n1", TTL: 5000})}, // releases the delivery
		{Kind: queuetable.KindPublish, Payload: (&queuetable.Publish{After: 60_000, Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: "tiny"})}}).Encode()},
		{Kind: topology.KindDeleteQueue, Payload: record.Encode(&topology.Named{Name: "tiny"})}, // the delayed message retires its number
	}
}

func restoreSamples() []formats.Command {
	restore := func(list string, place uint32) formats.Command {
		return formats.Command{Kind: queuetable.KindRestore, Payload: record.Encode(&queuetable.Restore{
			Queue: "back", Group: "a", List: list, Source: 9, Offset: 2, Created: 3, Dropped: 4,
			Messages: []queuetable.PastMessage{{ID: stored.ID{Revision: 5, Place: place}, Order: 7, Due: 8, DeadLetter: queuetable.DeadLetter{
				Reason: "rejected", Time: 11, Attempts: 1, History: []queuetable.Attempt{{Time: 10, Member: "m", Reason: "r"}},
				Priority: 2, Topic: "orders", Sent: 6, Message: stored.EncodeMessage(&stored.Message{Key: "k"}),
			}}},
		})}
	}
	return []formats.Command{
		{Kind: queuetable.KindRestoreQueue, Payload: record.Encode(&queuetable.RestoreQueue{Name: "back", Groups: map[string]bool{"a": true, "b": false}})},
		restore(queuetable.ListQueued, 0), restore(queuetable.ListDead, 1),
		{Kind: topology.KindDeleteQueue, Payload: record.Encode(&topology.Named{Name: "back"})},
	}
}

// virtualHostSamples include a message in a delayed exchange, and a dead letter that is retried.
func virtualHostSamples() []formats.Command {
	const prefix = "amq.vhost/a%2Fb/"
	retried := deadLetteringTo("missing", topology.AMQPQueue{
		MaxLength: new(uint64), Arguments: content.Table{}.Append("x-dead-letter-strategy", content.String("at-least-once")),
	})
	timers := formats.Command{Kind: queuetable.KindCome, Payload: record.Encode(&queuetable.FireTimers{Now: 1})}
	return []formats.Command{
		{Kind: amqptable.KindSetVirtualHost, Payload: record.Encode(&amqptable.SetVirtualHost{
			Name: "a/b", Spec: topology.VirtualHostSpec{Description: "d", Tags: []string{"t"}, DefaultQueueType: "quorum"}, IfRevision: new(uint64),
		})},
		{Kind: amqptable.KindDeclareExchange, Payload: record.Encode(&amqptable.DeclareExchange{Name: prefix + "later", Exchange: topology.Exchange{
			Delayed: true, Arguments: content.Table{}.Append("x-delayed-type", content.String("topic")),
		}})},
		{Kind: amqptable.KindDeclareQueue, Payload: record.Encode(declarationOf(topology.Client{}, prefix+"q", retried))},
		{Kind: queuetable.KindTransfer, Payload: record.Encode(&queuetable.Transfer{Messages: slices.Concat(
			encodeBodies(prefix+"later", "k", content.Properties{content.Headers: content.Table{}.Append("x-delay", content.Int(900_000))}, "a"),
			encodeBodies(prefix, "q", content.Properties{}, "b"),
		)})},
		timers,
		{Kind: amqptable.KindDefinitionsLoaded, Payload: record.Encode(&amqptable.DefinitionsLoaded{Node: "n1", Digest: []byte{1, 2}})},
		{Kind: amqptable.KindDeleteVirtualHost, Payload: record.Encode(&topology.Named{Name: "a/b"})},
		timers,
		{Kind: amqptable.KindImportDefinitions, Payload: record.Encode(&amqptable.ImportDefinitions{ // goes on after importSamples
			Fence: migrationtable.Fence{System: amqptable.ImportSystem, Token: 69, Batch: 4}, Queues: []amqptable.QueueImport{{Name: "unclaimed"}},
		})},
	}
}

func keptDefaultGroupSamples() []formats.Command {
	return []formats.Command{
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "awaited"})},
		{Kind: topology.KindSetGroup, Payload: record.Encode(&topology.SetGroup{Queue: "awaited", Name: "reports", Spared: []string{topology.DefaultGroup}})},
	}
}

func throttleSamples() []formats.Command {
	limits := topology.DeliveryLimits{Rate: 600, MaxUnacked: 5}
	publish := queuetable.Publish{Topic: "paced", Messages: [][]byte{stored.EncodeMessage(&stored.Message{Data: []byte("a")})}}
	return []formats.Command{
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "paced"})},
		{Kind: topology.KindSetQueueV2, Payload: record.Encode(&topology.SetQueueV2{SetQueue: topology.SetQueue{Name: "paced"}, Limits: limits})},
		{Kind: topology.KindBind, Payload: record.Encode(&topology.Binding{Topic: "paced", Queue: "paced"})},
		{Kind: queuetable.KindPublish, Payload: publish.Encode()},
		{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "paced", Workers: []queuetable.Worker{{MaxMessages: 1}}, Pollers: []uint64{0}})},
		{Kind: topology.KindPauseQueue, Payload: record.Encode(&topology.PauseQueue{Name: "paced", Paused: true})},
		{Kind: queuetable.KindRestoreQueue, Payload: record.Encode(&queuetable.RestoreQueue{
			Name: "paced again", Groups: map[string]bool{topology.DefaultGroup: false},
			Queue: topology.Queue{AMQP: &topology.AMQPQueue{Durable: true}, Limits: limits, Paused: true},
		})},
	}
}

func holderDeadlineSamples() []formats.Command {
	publish := queuetable.Publish{Topic: "numbered", Messages: [][]byte{stored.EncodeMessage(&stored.Message{Data: []byte("a")})}}
	worker := queuetable.Worker{MaxMessages: 1, Holder: 3, MinHeldFor: 15_000, TakeID: 7}
	return []formats.Command{
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "numbered"})},
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "numbered"})},
		{Kind: topology.KindBind, Payload: record.Encode(&topology.Binding{Topic: "numbered", Queue: "numbered"})},
		{Kind: queuetable.KindPublish, Payload: publish.Encode()},
		{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "numbered", Workers: []queuetable.Worker{worker}})},
	}
}

func dropSamples() []formats.Command {
	message := stored.EncodeMessage(&stored.Message{Key: "single"})
	return []formats.Command{
		{Kind: topology.KindSetQueue, Payload: record.Encode(&topology.SetQueue{Name: "single", Spec: topology.QueueSpec{MaxMessages: 1, DropOldest: true}})},
		{Kind: queuetable.KindPublish, Payload: (&queuetable.Publish{Messages: [][]byte{message, message}}).Encode()},
		{Kind: queuetable.KindPurge, Payload: record.Encode(&queuetable.Purge{Queue: "single"})},
	}
}

func enqueueSamples() []formats.Command {
	message := stored.EncodeMessage(&stored.Message{Key: "once", UniqueID: "u1"})
	return []formats.Command{
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.QueueDeduplication).Payload},
		{Kind: topology.KindSetQueueV2, Payload: record.Encode(&topology.SetQueueV2{SetQueue: topology.SetQueue{Name: "once"}, DedupeWindow: 5000})},
		{Kind: queuetable.KindEnqueue, Payload: (&queuetable.Publish{After: 9000, Messages: [][]byte{message, message}}).Encode()},
		{Kind: queuetable.KindCancel, Payload: record.Encode(&queuetable.Cancel{Queue: "once", IDs: []stored.ID{{Revision: 1}}})},
		{Kind: queuetable.KindRestoreQueue, Payload: record.Encode(&queuetable.RestoreQueue{
			Name: "once again", Groups: map[string]bool{topology.DefaultGroup: false}, Queue: topology.Queue{DedupeWindow: topology.NoDedupeWindow},
		})},
	}
}

// dueSamples include a row of Messages that was delayed.
func dueSamples() []formats.Command {
	publish := queuetable.Publish{After: 1, Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: "single"})}}
	return []formats.Command{
		{Kind: queuetable.KindEnqueue, Payload: publish.Encode()},
		{Kind: queuetable.KindCome, Payload: record.Encode(&queuetable.FireTimers{Now: 1 << 50})},
	}
}

// settleByIDSamples retries and rejects the message of dueSamples.
func settleByIDSamples() []formats.Command {
	receipt := queuetable.Receipt{Group: 46, ID: stored.ID{Revision: 162}, Token: 164}
	retry := queuetable.Settle{Action: queuetable.Retry, Delay: 1000, Receipts: []queuetable.Receipt{receipt}}
	reject := queuetable.SettleByID{Queue: "single", Reject: true, Reason: "no address", IDs: []stored.ID{receipt.ID, {Revision: 1}}}
	return []formats.Command{
		{Kind: queuetable.KindTake, Payload: record.Encode(&queuetable.Take{Queue: "single", Workers: []queuetable.Worker{{MaxMessages: 1}}})},
		{Kind: queuetable.KindSettle, Payload: record.Encode(&retry)},
		{Kind: queuetable.KindSettleByID, Payload: record.Encode(&reject)},
	}
}

func firstBindingSamples() []formats.Command {
	publish := queuetable.Publish{Topic: "unbound", Messages: [][]byte{stored.EncodeMessage(&stored.Message{Key: "early"})}}
	return []formats.Command{
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.UnboundTopics).Payload},
		{Kind: topology.KindSetTopic, Payload: record.Encode(&topology.SetTopic{Name: "unbound"})},
		{Kind: queuetable.KindPublishLive, Payload: publish.Encode()},
	}
}
