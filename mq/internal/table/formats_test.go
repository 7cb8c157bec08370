package table

import (
	"slices"
	"testing"

	"nekoq/mq/internal/content"
	"nekoq/services/lease/leasetable"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
)

// TestFormats pins the encoding of every command and row. Samples are only ever appended.
func TestFormats(t *testing.T) {
	revision, paused, yes := uint64(1), true, true
	message := EncodeMessage(&Message{
		Key: "order.created", UniqueID: "u1", Reply: "back", Priority: 3, TTL: 60_000, Headers: []Header{{"kind", "new"}}, Data: []byte("data"),
	})
	publish := Publish{Topic: "orders", Producer: "shop", Messages: [][]byte{message}}
	late := Publish{Topic: "orders", Producer: "shop", After: 1000, Messages: [][]byte{EncodeMessage(&Message{Key: "order.late", Headers: []Header{{"kind", "new"}}})}}
	named := EncodeMessage(&Message{UniqueID: "u2"})
	twice := Publish{Topic: "orders", Producer: "shop", Messages: [][]byte{named, named}}
	first := ID{Revision: 8}
	formats.Check(t, register, slices.Concat([]formats.Command{
		{Kind: KindSetTopic, Payload: record.Encode(&SetTopic{Name: "orders", Spec: TopicSpec{
			Level: ExactlyOnce, MaxMessageBytes: 1000, DedupeWindow: 2000, OrderBy: "header:kind", KeepAge: 3000, KeepBytes: 4000, KeepMessages: 5,
			Producers: []string{"shop"}, Description: "sales",
		}})},
		{Kind: KindSetTopic, Payload: record.Encode(&SetTopic{Name: "events", Spec: TopicSpec{Log: true, Alternate: "orders"}, Change: true, IfRevision: new(uint64)})},
		{Kind: KindSetQueue, Payload: record.Encode(&SetQueue{Name: "mail", Spec: QueueSpec{
			MaxMessages: 10, MaxBytes: 2000, DropOldest: true, TTL: 30_000, HeldFor: 4000, BackOff: []uint64{500, 600}, MaxDeliveries: 1, Description: "letters",
		}})},
		{Kind: KindSetQueue, Payload: record.Encode(&SetQueue{Name: "other", Spec: QueueSpec{DropDead: true}})},
		{Kind: KindSetGroup, Payload: record.Encode(&SetGroup{Queue: "mail", Name: "senders", Paused: &paused})},
		{Kind: KindBind, Payload: record.Encode(&Binding{Topic: "orders", Queue: "mail", Pattern: "order.*", Headers: map[string]string{"kind": "new"}, AnyHeader: yes})},
		{Kind: KindSetGroup, Payload: record.Encode(&SetGroup{Queue: "mail", Name: "senders", Paused: new(bool)})},
		{Kind: KindPublish, Payload: publish.Encode()},
		{Kind: KindTake, Payload: record.Encode(&Take{Queue: "mail", Group: "senders", Workers: []Worker{{Name: "one", MaxMessages: 2, MaxBytes: 3000, HeldFor: 700}}})},
		{Kind: KindSettle, Payload: record.Encode(&Settle{
			Queue: "mail", Action: Reject, Delay: 5, Reason: "no address", Receipts: []Receipt{{Group: 5, Priority: 3, ID: first, Token: 9}},
		})},
		{Kind: KindRedrive, Payload: record.Encode(&Redrive{Queue: "mail", Group: "senders", IDs: []ID{first}, Limit: 1, Message: message})},
		{Kind: KindSeek, Payload: record.Encode(&Seek{Queue: "mail", Group: "senders", Topic: "orders", From: ID{1, 2}, Time: 3, Until: 100})},
		{Kind: KindPurge, Payload: record.Encode(&Purge{Queue: "mail", Group: "senders", Topic: "orders", Before: ID{100, 1}, Time: 1 << 50})},
		{Kind: KindPublish, Payload: late.Encode()},
		{Kind: KindCancel, Payload: record.Encode(&Cancel{Topic: "orders", IDs: []ID{{14, 0}}})},
		{Kind: KindPrepare, Payload: publish.Encode()},
		{Kind: KindFinish, Payload: record.Encode(&Finish{Topic: "orders", Commit: true, IDs: []ID{{16, 0}}})},
		{Kind: KindCome, Payload: record.Encode(&FireTimers{Now: 1 << 50})},
		{Kind: KindSweep, Payload: record.Encode(&Sweep{Group: 5})},
		{Kind: KindUnbind, Payload: record.Encode(&Binding{Topic: "orders", Queue: "mail", Pattern: "order.*", Headers: map[string]string{"kind": "new"}, AnyHeader: yes})},
		{Kind: KindDeleteGroup, Payload: record.Encode(&Named{Name: "mail", Group: "senders"})},
		{Kind: KindTrim, Payload: record.Encode(&Named{})},
		{Kind: KindDeleteQueue, Payload: record.Encode(&Named{Name: "mail"})},
		{Kind: KindDeleteTopic, Payload: record.Encode(&Named{Name: "events", IfRevision: &revision}), Refused: true},
		{Kind: KindDeleteTopic, Payload: record.Encode(&Named{Name: "events"})},
		{Kind: leasetable.KindStep, Payload: leasetable.EncodeStep(0, 1)},
		{Kind: KindSetQueue, Payload: record.Encode(&SetQueue{Name: "calls"})},
		{Kind: KindSetWebhook, Payload: record.Encode(&SetWebhook{Queue: "calls", Webhook: Webhook{URL: "http://shop", Secret: "s", Parallel: 2, Timeout: 3000, Events: true}})},
		{Kind: KindDeleteWebhook, Payload: record.Encode(&Named{Name: "calls"})},
		{Kind: KindPublish, Payload: publish.Encode()}, // no queue gets it any more
		{Kind: KindSeek, Payload: record.Encode(&Seek{Queue: "calls", Topic: "orders", From: ID{1, 2}})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(2).Payload},
		{Kind: KindSetQueue, Payload: record.Encode(&SetQueue{Name: "short", Spec: QueueSpec{TTL: 1}})},
		{Kind: KindBind, Payload: record.Encode(&Binding{Topic: "orders", Queue: "short"})},
		{Kind: KindPublish, Payload: publish.Encode()},
		{Kind: KindTake, Payload: record.Encode(&Take{Queue: "short", Workers: []Worker{{MaxMessages: 1}}})}, // a dead letter that refers to its body
		{Kind: KindRedrive, Payload: record.Encode(&Redrive{Queue: "short", Limit: 1})},
		{Kind: KindSetQueueV2, Payload: record.Encode(&SetQueueV2{SetQueue{Name: "short", Change: true, Spec: QueueSpec{
			QueueOptions: QueueOptions{DeadMaxMessages: 1, DeadMaxBytes: 2000, DeadRetention: 3000},
		}}})},
		{Kind: KindPrepare, Payload: twice.Encode()}, // the second message is an alias
		{Kind: KindPublish, Payload: late.Encode()},
		{Kind: KindCome, Payload: record.Encode(&FireTimers{Now: 1_800_000_042_000})},
		{Kind: KindTake, Payload: record.Encode(&Take{Queue: "short", Workers: []Worker{{MaxMessages: 1}}})},
		{Kind: KindSetStream, Payload: record.Encode(&SetStream{Spec: TopicSpec{KeepAge: 90_000, KeepMessages: 5}, Stream: Stream{
			Name: "BILLS", Subjects: []string{"bills.>"}, Retention: RetainWorkQueue, DiscardNew: true, MaxMessageSize: 1000, MaxConsumers: 2, Config: "{}",
		}})},
		{Kind: KindPublish, Payload: (&Publish{Topic: "BILLS", Messages: [][]byte{EncodeMessage(&Message{Key: "bills.paid", TTL: 60_000, Headers: []Header{{SubjectHeader, "bills.paid"}}})}}).Encode()},
		{Kind: KindSetConsumer, Payload: record.Encode(&SetConsumer{Queue: "books", StartTime: 1, Consumer: Consumer{
			Stream: "BILLS", Topic: 9, Name: "books:paid", Filters: []string{"bills.*"}, Start: ID{1, 2}, MaxAckPending: 3,
			HeldFor: 400, BackOff: []uint64{400, 500}, MaxDeliveries: 6, OwnsQueue: true, Config: "{}",
		}})},
		{Kind: KindTake, Payload: record.Encode(&Take{Queue: "books", Group: "paid", Workers: []Worker{{MaxMessages: 1}}})},
		{Kind: KindPurgeStream, Payload: record.Encode(&PurgeStream{Name: "BILLS", Filter: "bills.*", From: ID{1, 2}, Before: ID{100, 1}})},
		{Kind: KindSetWebhookWithOptions, Payload: record.Encode(&SetWebhook{Queue: "calls", Webhook: Webhook{
			URL: "http://shop", Secret: "s", PreviousSecret: "p", Headers: map[string]string{"Authorization": "a"}, Origin: "o", Rate: 120,
		}})},
		{Kind: KindSetWebhookStatus, Payload: record.Encode(&SetWebhookStatus{
			Queue: "calls", Revision: 45, Status: WebhookStatus{Disabled: true, PausedUntil: 5000, Problem: "410 Gone"},
		})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(owner.Since).Payload},
		{Kind: KindSetWebhookWithOptions, Payload: record.Encode(&SetWebhook{Queue: "calls", Webhook: Webhook{URL: "http://shop", Owner: owner.Owner{User: "ann", Created: 7}}})},
	}, amqpSamples(), importSamples(), rotationSamples()))
}

func rotationSamples() []formats.Command {
	change := TurnChange{Turn: Turn{Node: "n1", Consumers: 2, Credit: 30}, Join: true, Rejoin: true, Skip: 4}
	return []formats.Command{
		{Kind: KindSetQueue, Payload: record.Encode(&SetQueue{Name: "shared"})},
		{Kind: KindTake, Payload: record.Encode(&Take{Queue: "shared", Turn: change})},
		{Kind: KindDeleteQueue, Payload: record.Encode(&Named{Name: "shared"})},
	}
}

func amqpSamples() []formats.Command {
	client := Client{Lease: 1<<62 | 48<<10, Connection: 2} // the lease that revision 48 grants
	arguments := content.Table{}.Append("team", content.Int(1))
	binding := Binding{Topic: "orders", Queue: "calls"}
	return []formats.Command{
		{Kind: KindOpenListener, Payload: record.Encode(&OpenListener{Node: "n1", TTL: 5000})},
		{Kind: KindDeclareExchange, Payload: record.Encode(&DeclareExchange{"by.header", Exchange{
			Type: HeadersExchange, Durable: true, AutoDelete: true, Internal: true, Alternate: "other",
		}})},
		{Kind: KindChangeBinding, Payload: record.Encode(&ChangeBinding{Client: client, Topic: "by.header", Queue: "calls", Key: "k", Arguments: arguments})},
		{Kind: KindChangeBinding, Payload: record.Encode(&ChangeBinding{Topic: "orders", ToTopic: "by.header", Key: "#"})},
		{Kind: KindDeleteExchange, Payload: record.Encode(&DeleteExchange{Name: "by.header"})},
		{Kind: KindBind, Payload: record.Encode(&binding)},
		{Kind: KindUnbindByID, Payload: record.Encode(&UnbindByID{Topic: "orders", Queue: "calls", ID: binding.ID()})},
		{Kind: KindDeclareQueue, Payload: record.Encode(&DeclareQueue{Name: "jobs.a", Client: client, MaxDeliveries: 3, Definition: &AMQPQueue{
			Durable: true, Arguments: arguments, MessageTTL: new(uint64(4000)), Expires: 500_000, MaxLength: new(uint64(6)), MaxLengthBytes: new(uint64(700)),
			Overflow: RejectPublishDLX, MaxPriority: 8, SingleActive: true, DeadLetterExchange: new("dead"), DeadLetterKey: new("key"),
		}})},
		{Kind: KindDeclareQueue, Payload: record.Encode(&DeclareQueue{Name: "own", Client: client, Definition: &AMQPQueue{AutoDelete: true, Owner: client}})},
		{Kind: KindAddConsumer, Payload: record.Encode(&AddConsumer{"jobs.a", AMQPConsumer{ConsumerID: ConsumerID{client, 3}, Tag: "a", Prefetch: 4, Priority: -5}})},
		{Kind: KindAddConsumer, Payload: record.Encode(&AddConsumer{"own", AMQPConsumer{ConsumerID: ConsumerID{client, 4}, Exclusive: true}})},
		{Kind: KindRemoveConsumers, Payload: record.Encode(&RemoveConsumers{client, []uint64{3}})},
		{Kind: KindDeleteQueueIf, Payload: record.Encode(&DeleteQueueIf{Name: "jobs.a", Client: client, Unused: true})},
		{Kind: KindDeclareQueue, Payload: record.Encode(declarationOf(client, "tiny", deadLetteringTo("calls", AMQPQueue{MaxLengthBytes: new(uint64(1))})))},
		{Kind: KindTransfer, Payload: record.Encode(&Transfer{
			Atomic: true, Settles: []Settle{{Queue: "tiny"}},
			Messages: encodeBodies("", "tiny", content.Properties{content.Headers: content.Table{}.Append("BCC", content.Array(content.String("k")))}, "a", "b"),
		})},
		{Kind: KindCome, Payload: record.Encode(&FireTimers{Now: 1_800_000_100_000})}, // forwards a dead letter
		{Kind: KindDeliver, Payload: record.Encode(&Deliver{
			Queue: "tiny", Client: client, Receivers: []Receiver{{Name: "c", MaxMessages: 2, MaxBytes: 3000}},
			Acks: []Receipt{{Group: 5, ID: ID{8, 1}, Token: 9}}, Waiter: &Waiter{Lease: client.Lease, Priority: -1, Consumers: 2, Credit: 9}, Overtake: true,
		})},
		{Kind: KindCloseClient, Payload: record.Encode(&client)},
		{Kind: KindOpenListener, Payload: record.Encode(&OpenListener{Node: "n1", TTL: 5000})}, // releases the delivery
		{Kind: KindPublish, Payload: (&Publish{After: 60_000, Messages: [][]byte{EncodeMessage(&Message{Key: "tiny"})}}).Encode()},
		{Kind: KindDeleteQueue, Payload: record.Encode(&Named{Name: "tiny"})}, // the delayed message retires its number
	}
}
