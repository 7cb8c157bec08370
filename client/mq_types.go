package client

import "nekoq/mq/api"

// Message is a message that a handler, [MQ.Take] or [MQ.Peek] has received. Its method Bytes returns the body,
// and [HandleJSON] decodes it. The fields that matter:
//
//	ID        string      // the same in each delivery
//	Key       string      // the routing key
//	Headers   api.Headers // Headers.Get(name) returns a value
//	Attempt   uint64      // the number of this delivery, starting at 1
//	Published time.Time   // the time of the publish
//	State     string      // from Peek: ready, running, retrying, blocked, delayed or dead
//	LastError string      // from Peek: why the latest failed delivery has failed
//	Stack     string      // from Peek: the innermost frames of the latest panic or exception
type Message = api.Message

// NewMessage is a message to publish. Create it with [NewMessageJSON] or [NewMessageOf]. The fields that matter:
//
//	Key      string             // the routing key, which bindings match
//	ID       string             // a second message with this ID within the dedupe_window is ignored
//	Headers  api.Headers        // a slice of MessageHeader
//	Priority int                // from 0 to 9; higher priorities are delivered first
//	TTL      operation.Duration // how long the message may wait before it becomes a dead letter
type NewMessage = api.NewMessage

// Publication is a request of [MQ.Send]. The fields that matter:
//
//	Topic    string             // set either Topic or Queue
//	Queue    string             // sends the messages straight to this queue
//	Messages []api.NewMessage   // up to 1,000
//	Delay    operation.Duration // delivers them later; a negative one means now
//	At       time.Time          // delivers them at this time; a past one means now
//
// Convert a time.Duration with [nekoq/services/operation.Duration].
type Publication = api.PublishRequest

// Published is the result of a publish. The fields that matter:
//
//	IDs        []string // the ID of each message
//	Unrouted   uint64   // how many messages have reached no queue
//	Duplicates int      // how many were ignored as duplicates
type Published = api.Published

// QueueSpec defines a queue. The zero value has the defaults. The fields that matter:
//
//	BackOff       []operation.Duration // the delays before retries; the last one repeats
//	MaxDeliveries int64                // the deliveries before a message becomes a dead letter; default 16
//	MaxMessages   int64                // a publish beyond this number fails; by default there is no limit
//	TTL           operation.Duration   // how long a message may wait; by default for ever
type QueueSpec = api.QueueSpec

// Binding routes the messages of a topic to a queue. The fields that matter:
//
//	Topic string // required
//	Queue string // required
//	Key   string // a pattern for the routing key, such as "order.*"; "" matches every key
type Binding = api.Binding

// Further types used by [MQ]. They are documented in package mq/api.
type (
	Topic     = api.Topic
	TopicSpec = api.TopicSpec
	Queue     = api.Queue
	// QueueGroup is a consumer group, whose members share the messages of a queue.
	QueueGroup = api.Group

	MessageHeader = api.Header

	TakeMessages    = api.TakeRequest
	SettleMessages  = api.SettleRequest
	RefusedReceipt  = api.Refused
	SeekMessages    = api.SeekRequest
	RedriveMessages = api.RedriveRequest
)
