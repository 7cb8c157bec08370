// Package api declares the operations of the messaging service and their request and response types. The
// server and the Go SDK share it.
//
// Producers publish messages to a [Topic], and each [Binding] routes them to a [Queue]. Every consumer
// [Group] of a queue gets each message, and the group's consumers share the work. A consumer receives
// messages with [Take] or [Subscribe], and acknowledges them with [Settle].
//
// Package client has methods for the common operations, and client.Call invokes any unary operation. The
// doc tag of a field describes it.
package api

import (
	"cmp"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/internal/ascii"
	"nekoq/internal/vhost"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Maximum lengths of names, in bytes.
const (
	MaxName         = 128 // see CheckName
	MaxResourceName = 255 // see CheckResourceName
)

// CheckResourceName validates the name of a topic or queue. Only a name that also passes [CheckName] is
// available over NATS and MQTT. field names the request field in the error.
func CheckResourceName(field, name string) error {
	if local := vhost.Local(name); local == "" || len(local) > MaxResourceName || len(name) > vhost.MaxStoredName ||
		!utf8.ValidString(name) || strings.ContainsRune(name, 0) {
		return errs.Invalid(field, name, "1 to 255 bytes of UTF-8 without NUL")
	}
	return nil
}

const nameRule = "1 to 128 letters, digits, _ or -"

// CheckName validates a plain name, which can be a token of a NATS subject. Consumer groups, producer
// groups, at_most_once topics and event logs need one. field names the request field in the error.
func CheckName(field, name string) error {
	if name == "" || len(name) > MaxName || !ascii.IsAlnumOr(name, "_-") {
		return errs.Invalid(field, name, nameRule)
	}
	return nil
}

// Changed describes the last change to a topic, queue, consumer group, binding or webhook. It cannot
// serve as an ETag, because the counters in the same response change independently of it.
type Changed struct {
	Revision uint64    `json:"revision,omitempty" doc:"Store revision of the last change."`
	Updated  time.Time `json:"updated,omitzero" doc:"Time of the last change."`
	Actor    string    `json:"actor,omitempty" maxBytes:"512" doc:"Author of the last change, as listener:principal."`
}

// Delivery guarantees, for TopicSpec.Level.
const (
	AtLeastOnce = "at_least_once"
	AtMostOnce  = "at_most_once"
	ExactlyOnce = "exactly_once"
)

// TopicSpec is the configuration of a topic.
type TopicSpec struct {
	Level           string             `json:"level,omitempty" enum:"at_least_once,at_most_once,exactly_once" doc:"Delivery guarantee. Default at_least_once."`
	Kind            string             `json:"kind,omitempty" enum:"queue,log" doc:"Kind of topic: queue routes messages to the bound queues, and log is an event log that consumers read by position. Default queue."`
	MaxMessageBytes int64              `json:"max_message_bytes,omitempty" doc:"Maximum size of a message including its headers, in bytes. Defaults to mq.max_message_bytes and cannot exceed it."`
	DedupeWindow    operation.Duration `json:"dedupe_window,omitempty" doc:"Period in which a message with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication, which an event log rejects. An event log limits the period to keep_age."`
	OrderBy         string             `json:"order_by,omitempty" maxBytes:"1024" doc:"Ordering key: key or header:NAME. Messages with the same value are processed in order, one at a time. Default none."`
	Alternate       string             `json:"alternate,omitempty" maxBytes:"521" doc:"Topic that receives the messages that match no binding."`
	KeepAge         operation.Duration `json:"keep_age,omitempty" doc:"Retention period of messages for replay, whether or not they were consumed. By default there is no limit of age. A topic of kind queue retains messages only if it has one of the keep limits."`
	KeepBytes       int64              `json:"keep_bytes,omitempty" doc:"Maximum bytes retained for replay. Default 0 (no limit)."`
	KeepMessages    int64              `json:"keep_messages,omitempty" doc:"Maximum number of messages retained for replay. Default 0 (no limit)."`
	Producers       []string           `json:"producers,omitempty" maxCount:"10000" maxBytes:"1024" maxTotalBytes:"262144" doc:"Producer groups allowed to publish. Empty allows all."`
	Description     string             `json:"description,omitempty" maxBytes:"256" doc:"Free-text description. Maximum 256 bytes."`
}

// Topic is a named destination for published messages, with its configuration and counters.
type Topic struct {
	Name string `json:"name" doc:"Name of the topic."`
	TopicSpec
	Kept     *Kept     `json:"kept,omitempty" doc:"Messages retained for replay. For an event log, they may be a few seconds old, and are omitted if its stream does not respond."`
	Unrouted *Unrouted `json:"unrouted,omitempty" doc:"Messages that were not routed to any queue."`
	Pending  *Pending  `json:"pending,omitempty" doc:"Delayed and prepared messages that count towards no queue."`
	Exchange *Exchange `json:"exchange,omitempty" doc:"Declaration of a topic that is an AMQP exchange. An update keeps it."`
	Changed

	AwaitsBinding bool `json:"awaits_binding,omitempty" doc:"Whether the topic rejects publishes with no_binding, because it has never had a binding, and has neither retention nor an alternate that has had one."`
}

// Pending counts the delayed and prepared messages of a topic that reach no queue. A topic stores up
// to 1,000,000 of them, or 1 GiB.
type Pending struct {
	Delayed  uint64 `json:"delayed" doc:"Number of delayed messages that the topic will retain for replay, or that a delayed exchange has yet to route."`
	Prepared uint64 `json:"prepared" doc:"Number of prepared messages."`
	Bytes    uint64 `json:"bytes" doc:"Total size of these delayed and prepared messages, in bytes."`
}

// Unrouted counts the messages that reached no queue since the topic was created.
type Unrouted struct {
	Messages uint64    `json:"messages" doc:"Number of unrouted messages."`
	Last     time.Time `json:"last" doc:"Publish time of the last unrouted message."`
	Key      string    `json:"key,omitempty" doc:"Routing key of the last unrouted message."`
}

// Kept describes the messages that a topic retains for replay.
type Kept struct {
	Messages uint64 `json:"messages" doc:"Number of retained messages."`
	Bytes    uint64 `json:"bytes" doc:"Size of the retained messages, in bytes."`
	First    string `json:"first,omitempty" doc:"ID of the oldest retained message."`
	Last     string `json:"last,omitempty" doc:"ID of the newest retained message."`
}

// SetTopicRequest creates or updates a topic.
type SetTopicRequest struct {
	Topic string `json:"topic" maxBytes:"521" doc:"Name of the topic: up to 255 bytes of UTF-8. NATS, MQTT, at_most_once and event logs need up to 128 letters, digits, _ and -."`
	TopicSpec
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Update the topic only if it is at this revision. 0 requires that the topic does not exist."`
}

// GetTopicRequest names the topic to read.
type GetTopicRequest struct {
	Topic string `json:"topic" maxBytes:"521" doc:"Name of the topic."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// ListTopicsRequest lists topics, sorted by name.
type ListTopicsRequest struct {
	operation.Page
	Prefix string `json:"prefix,omitempty" maxBytes:"1024" doc:"Return only names with this prefix."`
	Stale  bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`

	VirtualHost string `json:"vhost,omitempty" maxBytes:"255" doc:"Virtual host to list. Default: /."`
}

// TopicList is a page of topics.
type TopicList struct {
	Topics []Topic `json:"topics" doc:"Topics, sorted by name."`
	operation.Next
}

// QueueSpec is the configuration of a queue.
type QueueSpec struct {
	MaxMessages   int64                `json:"max_messages,omitempty" doc:"Maximum ready, unacknowledged, delayed and prepared messages per consumer group. Default 0 (no limit)."`
	MaxBytes      int64                `json:"max_bytes,omitempty" doc:"Maximum size of the ready, unacknowledged, delayed and prepared messages per consumer group, in bytes. Default 1 GiB."`
	WhenFull      string               `json:"when_full,omitempty" enum:"refuse,drop_oldest" doc:"Overflow behaviour when a publish would exceed a limit. Default refuse."`
	TTL           operation.Duration   `json:"ttl,omitempty" doc:"Time after which an undelivered message expires. By default messages do not expire."`
	AckWait       operation.Duration   `json:"ack_wait,omitempty" doc:"Time within which a consumer must acknowledge a message before it is redelivered, and the delay before a failed message is retried. Default 5s. The SDKs and the CLI extend it while a handler runs, and get 15s in place of 5s."`
	BackOff       []operation.Duration `json:"back_off,omitempty" maxCount:"100" doc:"Delays before a failed message is retried, for the first, second and later deliveries. The last value repeats. They also replace ack_wait as the acknowledgement timeout, but for the SDKs and the CLI only if they exceed 15s, ack_wait is 5s and max_unacked is not set."`
	MaxDeliveries int64                `json:"max_deliveries,omitempty" doc:"Number of deliveries after which a message becomes a dead letter. Default 16."`
	DeadLetters   string               `json:"dead_letters,omitempty" enum:"keep,drop" doc:"Whether dead letters are kept or dropped. Default keep."`
	Description   string               `json:"description,omitempty" maxBytes:"256" doc:"Free-text description. Maximum 256 bytes."`

	DeadMaxMessages int64              `json:"dead_max_messages,omitempty" doc:"Maximum dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1,000,000. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_messages, or to 1,000,000."`
	DeadMaxBytes    int64              `json:"dead_max_bytes,omitempty" doc:"Maximum bytes of dead letters per consumer group; the oldest are dropped. By default, failed messages stay, and the queue rejects publishes at 1 GiB. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to max_bytes."`
	DeadRetention   operation.Duration `json:"dead_retention,omitempty" doc:"Retention period of dead letters. By default, failed messages stay. For expired messages, drop_oldest queues and the consumers of JetStream clients, it defaults to 336h (14 days). A negative value keeps all of them forever."`

	Rate       int64 `json:"rate,omitempty" doc:"Maximum deliveries per minute to each consumer group, including redeliveries, up to 6,000,000. They are spread evenly. Default 0 (no limit)."`
	MaxUnacked int64 `json:"max_unacked,omitempty" doc:"Maximum messages that the consumers of each group have at a time, up to 100,000. Messages that wait for a retry do not count. Default 0 (no limit)."`

	DedupeWindow operation.Duration `json:"dedupe_window,omitempty" doc:"Period in which a message that is published straight to the queue with the same ID is treated as a duplicate. Default 2m. A negative value disables deduplication."`
}

// Defaults for dead letters.
const (
	DefaultDeadMessages  = 1_000_000           // the budget, and the limit of TrimLimits in a queue without MaxMessages
	DefaultDeadBytes     = 1 << 30             // the budget
	DefaultDeadRetention = 14 * 24 * time.Hour // in TrimLimits
)

// DeadLimits holds the dead-letter limits of each consumer group of a queue.
type DeadLimits struct {
	MaxMessages, MaxBytes int64
	Retention             time.Duration // negative means forever
}

// DeadLimits returns the effective limits for the dead letters of failed messages. Beyond a limit that s sets, the
// oldest are dropped. Any other is the budget, at which the queue rejects publishes. A drop_oldest queue has
// [QueueSpec.TrimLimits] instead. s must come from a server response.
func (s *QueueSpec) DeadLimits() DeadLimits {
	if s.WhenFull == "drop_oldest" {
		return s.TrimLimits()
	}
	return DeadLimits{
		MaxMessages: cmp.Or(s.DeadMaxMessages, DefaultDeadMessages),
		MaxBytes:    cmp.Or(s.DeadMaxBytes, DefaultDeadBytes),
		Retention:   cmp.Or(time.Duration(s.DeadRetention), -time.Second),
	}
}

// TrimLimits returns the limits beyond which the oldest dead letters of expired messages are dropped. They apply to all
// dead letters of a [Group] without KeepsDeadLetters. s must come from a server response, in which the default of
// MaxBytes is filled in.
func (s *QueueSpec) TrimLimits() DeadLimits {
	return DeadLimits{
		MaxMessages: cmp.Or(s.DeadMaxMessages, s.MaxMessages, DefaultDeadMessages),
		MaxBytes:    cmp.Or(s.DeadMaxBytes, s.MaxBytes),
		Retention:   cmp.Or(time.Duration(s.DeadRetention), DefaultDeadRetention),
	}
}

// Queue receives messages from the topics that it is bound to, and holds them for its consumer groups.
type Queue struct {
	Name string `json:"name" doc:"Name of the queue."`
	QueueSpec
	Groups []Group    `json:"groups" doc:"Consumer groups of the queue. The group without a name is the default group."`
	AMQP   *AMQPQueue `json:"amqp,omitempty" doc:"Declaration of a queue that an AMQP client created. Its limits apply in addition to the others, and an update keeps it."`
	Changed

	Paused bool `json:"paused,omitempty" doc:"Whether the queue is paused: it accumulates messages, and none of its consumer groups delivers any. An update keeps it."`
}

// Group is a consumer group. It gets every message of its queue and distributes them among its consumers.
type Group struct {
	Queue  string `json:"queue,omitempty" doc:"Name of the queue."`
	Name   string `json:"name" doc:"Name of the consumer group."`
	Paused bool   `json:"paused,omitempty" doc:"Whether the group is paused: it accumulates messages but delivers none."`
	Counts
	Changed

	Activity *Activity `json:"activity,omitempty" doc:"Consumers and message rates, if the request asked for activity."`

	WaitReason string `json:"wait_reason,omitempty" enum:"queue_paused,group_paused,max_unacked,rate" doc:"Why the group delivers nothing at this moment: a pause, or a limit of the queue that ready messages wait for. Empty if neither applies."`

	OldestDue *time.Time `json:"oldest_due,omitempty" doc:"Time since which the oldest message has been due: its publish, the end of its delay, or its redrive or replay. Running, retrying and blocked messages count, and dead letters do not."`

	Drops *Drops `json:"drops,omitempty" doc:"Why the group has dropped messages or dead letters, if it has. Drops from before the reasons were recorded have none."`

	KeepsDeadLetters bool `json:"keeps_dead_letters,omitempty" doc:"Whether only the limits that the queue sets delete the dead letters of failed messages. Not so in a drop_oldest queue, for the consumer of a JetStream client, or until an upgrade is finalized."`
}

// Drops explains the counter Dropped of a consumer group.
type Drops struct {
	ByReason   map[string]uint64 `json:"by_reason" doc:"Number of dropped messages and dead letters for each reason that has occurred."`
	LastReason string            `json:"last_reason" doc:"Reason for the last drop: queue_full, expired, dead_letters_off, dead_letter_limit, dead_letter_retention, dead_letter_unrouted, purged, cancelled, seek, replayed, stream_limit or filtered."`
	Last       time.Time         `json:"last" doc:"Time of the last drop."`
}

// The values of Group.WaitReason.
const (
	WaitQueuePaused = "queue_paused"
	WaitGroupPaused = "group_paused"
	WaitMaxUnacked  = "max_unacked"
	WaitRate        = "rate"
)

// IsPaused reports whether the group or its queue is paused.
func (g *Group) IsPaused() bool { return g.Paused || g.WaitReason == WaitQueuePaused }

// Counts holds the message counters of a consumer group.
type Counts struct {
	Waiting   uint64     `json:"waiting" doc:"Sum of ready and blocked."`
	Held      uint64     `json:"held" doc:"Sum of running and retrying."`
	Bytes     uint64     `json:"bytes" doc:"Size of all messages except dead letters, in bytes."`
	Delayed   uint64     `json:"delayed,omitempty" doc:"Delayed messages that are not due yet."`
	Dead      uint64     `json:"dead,omitempty" doc:"Number of dead letters."`
	Published uint64     `json:"published" doc:"Total messages routed to the group, including replays."`
	Delivered uint64     `json:"delivered" doc:"Total deliveries, including redeliveries."`
	Acked     uint64     `json:"acked" doc:"Total acknowledged messages."`
	Expired   uint64     `json:"expired,omitempty" doc:"Total expired messages."`
	Dropped   uint64     `json:"dropped,omitempty" doc:"Messages and dead letters that were dropped, purged, cancelled or deleted."`
	Oldest    *time.Time `json:"oldest,omitempty" doc:"Publish time of the oldest message in the group."`

	Prepared      uint64 `json:"prepared,omitempty" doc:"Prepared messages that the group will receive if they are committed."`
	PreparedBytes uint64 `json:"prepared_bytes,omitempty" doc:"Size of the prepared messages, in bytes."`
	DeadBytes     uint64 `json:"dead_bytes,omitempty" doc:"Size of the dead letters that count towards dead_max_bytes."`
	DeadDropped   uint64 `json:"dead_dropped,omitempty" doc:"Dead letters dropped because of a limit or their retention period. Included in dropped."`
	Forwarded     uint64 `json:"forwarded,omitempty" doc:"Total dead letters that a dead-letter exchange has passed on."`
	RetriedBytes  uint64 `json:"retried_bytes,omitempty" doc:"Size of the dead letters whose forwarding is being retried. Not included in dead_bytes."`

	Ready    uint64 `json:"ready" doc:"Messages that wait for a consumer."`
	Running  uint64 `json:"running" doc:"Messages that a consumer has received and not yet acknowledged."`
	Retrying uint64 `json:"retrying" doc:"Messages that have failed, and wait for their next delivery."`
	Blocked  uint64 `json:"blocked" doc:"Messages that wait for a running or retrying message with the same ordering key. In a backlog of over 5,000 messages, some may count as ready."`
}

// SetQueueRequest creates or updates a queue.
type SetQueueRequest struct {
	Queue string `json:"queue" maxBytes:"521" doc:"Name of the queue: up to 255 bytes of UTF-8. JetStream clients need up to 128 letters, digits, _ and -."`
	QueueSpec
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Update the queue only if it is at this revision. 0 requires that the queue does not exist."`
}

// GetQueueRequest names the queue to read.
type GetQueueRequest struct {
	Queue string `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`

	Activity bool `json:"activity,omitempty" doc:"Include the number of consumers and the message rates of each consumer group. This asks every node, and waits up to 2 seconds for them."`
}

// PauseQueueRequest names the queue to pause or resume.
type PauseQueueRequest struct {
	Queue string `json:"queue" maxBytes:"521" doc:"Name of the queue."`
}

// ListQueuesRequest lists queues, sorted by name.
type ListQueuesRequest struct {
	operation.Page
	Prefix string `json:"prefix,omitempty" maxBytes:"1024" doc:"Return only names with this prefix."`
	Stale  bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`

	Activity bool `json:"activity,omitempty" doc:"Include the number of consumers and the message rates of each consumer group. This asks every node, and waits up to 2 seconds for them."`

	VirtualHost string `json:"vhost,omitempty" maxBytes:"255" doc:"Virtual host to list. Default: /."`
}

// QueueList is a page of queues.
type QueueList struct {
	Queues []Queue `json:"queues" doc:"Queues, sorted by name."`
	operation.Next
}

// SetGroupRequest creates, pauses or resumes a consumer group.
type SetGroupRequest struct {
	Queue  string `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group  string `json:"group" maxBytes:"128" doc:"Name of the consumer group: letters, digits, _ and -."`
	Paused *bool  `json:"paused,omitempty" doc:"Set to true to pause delivery, or to false to resume it. The consumer group must exist, unless new is set."`
	New    bool   `json:"new,omitempty" in:"query" doc:"Fail if the consumer group already exists."`
}

// DeleteGroupRequest deletes a consumer group and its messages.
type DeleteGroupRequest struct {
	Queue string `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group string `json:"group" maxBytes:"128" doc:"Name of the consumer group."`
}

// DeleteTopicRequest deletes a topic.
type DeleteTopicRequest struct {
	Topic      string  `json:"topic" maxBytes:"521" doc:"Name of the topic."`
	IfRevision *uint64 `json:"if_revision,omitempty" doc:"Delete the topic only if it is at this revision."`
}

// DeleteQueueRequest deletes a queue.
type DeleteQueueRequest struct {
	Queue      string  `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	IfRevision *uint64 `json:"if_revision,omitempty" doc:"Delete the queue only if it is at this revision."`
}

// Deleted is the response to a delete request.
type Deleted struct {
	Revision uint64 `json:"revision" doc:"Store revision of the deletion."`
}

// Binding routes the matching messages of a topic to a queue.
type Binding struct {
	Topic   string            `json:"topic" maxBytes:"521" doc:"Name of the topic."`
	Queue   string            `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Key     string            `json:"key,omitempty" maxBytes:"1024" doc:"Pattern that the routing key must match, such as order.* or order.>. Empty matches every key."`
	Headers map[string]string `json:"headers,omitempty" maxCount:"256" maxKeyBytes:"1024" maxBytes:"16384" maxTotalBytes:"24576" doc:"Headers that a message must also have."`
	Match   string            `json:"match,omitempty" enum:"all,any" doc:"Whether a message must match all of the headers or any of them. Default all."`
	Changed

	ID          string      `json:"id,omitempty" maxBytes:"64" doc:"In responses: the ID of the binding. To delete a binding, pass it in place of key, headers and match."`
	Destination string      `json:"destination,omitempty" maxBytes:"521" doc:"Topic that receives the messages in place of a queue. Only AMQP clients create such bindings."`
	AMQP        AMQPBinding `json:"amqp,omitzero" doc:"In responses: set if the binding matches by the rules of AMQP."`
}

// UnbindRequest deletes a binding, which it identifies by its ID or the fields that it was created with.
// Its size limits are relaxed, because the binding may predate those of Binding.
type UnbindRequest struct {
	Binding `stored:"32768"`
}

// ListBindingsRequest lists bindings, optionally of one topic or queue.
type ListBindingsRequest struct {
	Topic string `json:"topic,omitempty" maxBytes:"521" doc:"Filter by topic."`
	Queue string `json:"queue,omitempty" maxBytes:"521" doc:"Filter by queue."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`

	VirtualHost string `json:"vhost,omitempty" maxBytes:"255" doc:"Virtual host to list. Default: /, or that of the filter."`
}

// BindingList holds all matching bindings. It is not paginated.
type BindingList struct {
	Bindings []Binding `json:"bindings" doc:"Bindings, sorted by topic and queue."`
	operation.Part
}
