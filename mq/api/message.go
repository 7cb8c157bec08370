package api

import (
	"encoding/json"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Header is one message header. A message may have several headers with the same name.
type Header struct {
	Name  string `maxBytes:"8192"`
	Value string `maxBytes:"17825792" setting:"mq.max_message_bytes"`
}

// Headers holds the headers of a message. In JSON it is an object keyed by header name.
type Headers []Header

// ValuesByName implements operation.ValuesByName.
func (h Headers) ValuesByName() {}

// Get returns the first value of the named header, or "" if there is none. Names are case-sensitive.
func (h Headers) Get(name string) string {
	for _, header := range h {
		if header.Name == name {
			return header.Value
		}
	}
	return ""
}

// MarshalJSON encodes h as an object that maps each name to a string, or to a list of strings if the name
// has several values.
func (h Headers) MarshalJSON() ([]byte, error) {
	byName := map[string]any{}
	for _, header := range h {
		switch prev := byName[header.Name].(type) {
		case nil:
			byName[header.Name] = header.Value
		case string:
			byName[header.Name] = []string{prev, header.Value}
		case []string:
			byName[header.Name] = append(prev, header.Value)
		}
	}
	return json.Marshal(byName)
}

// UnmarshalJSON decodes an object whose values are strings or lists of strings. It sorts the headers by name.
func (h *Headers) UnmarshalJSON(b []byte) error {
	var byName map[string]json.RawMessage
	if err := json.Unmarshal(b, &byName); err != nil {
		return err
	}

	*h = nil
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		var single string
		if json.Unmarshal(byName[name], &single) == nil {
			*h = append(*h, Header{name, single})
			continue
		}

		var values []string
		if err := json.Unmarshal(byName[name], &values); err != nil {
			return err
		}
		for _, value := range values {
			*h = append(*h, Header{name, value})
		}
	}
	return nil
}

// Content is a message body. JSON carries it as text if it is valid UTF-8, and as base64 otherwise. Use
// [Content.Bytes] to read it in either form.
type Content struct {
	Text *string `json:"text,omitempty" maxBytes:"17825792" setting:"mq.max_message_bytes" doc:"Message body, if it is valid UTF-8."`
	Data []byte  `json:"data,omitempty" maxBytes:"17825792" setting:"mq.max_message_bytes" doc:"Message body in base64, if it is not valid UTF-8."`
}

// Bytes returns the body: Text if it is set, and Data otherwise.
func (c *Content) Bytes() []byte {
	if c.Text != nil {
		return []byte(*c.Text)
	}
	return c.Data
}

// ContentOf returns a Content that holds b in Text if it is valid UTF-8, and in Data otherwise.
func ContentOf(b []byte) Content {
	if utf8.Valid(b) {
		return Content{Text: new(string(b))}
	}
	return Content{Data: b}
}

// NewMessage is a message to publish.
type NewMessage struct {
	Key      string             `json:"key,omitempty" maxBytes:"1024" doc:"Routing key that bindings are matched against: dot-separated words, such as order.created. An AMQP exchange also accepts any text of up to 255 bytes."`
	ID       string             `json:"id,omitempty" maxBytes:"8192" doc:"Deduplication ID chosen by the producer. A message with the same ID within the dedupe_window of the topic or queue is ignored as a duplicate."`
	Headers  Headers            `json:"headers,omitempty" maxCount:"4096" doc:"Message headers. Each value is a string or a list of strings."`
	Priority int                `json:"priority,omitempty" minimum:"0" maximum:"255" doc:"Priority from 0 to 9, or to 255 for an AMQP exchange or queue. Higher priorities are delivered first."`
	TTL      operation.Duration `json:"ttl,omitempty" doc:"Time to live of the message. It applies if it is shorter than the queue's. An event log ignores it."`
	ReplyTo  string             `json:"reply_to,omitempty" maxBytes:"8192" doc:"Subject to send the reply to."`
	Content
}

// PublishRequest publishes or prepares a batch of messages atomically.
type PublishRequest struct {
	Topic    string             `json:"topic" maxBytes:"521" doc:"Name of the topic."`
	Messages []NewMessage       `json:"messages" maxCount:"1000" doc:"Messages to publish, from 1 to 1,000."`
	Producer string             `json:"producer,omitempty" maxBytes:"1024" doc:"Producer group of the caller."`
	Delay    operation.Duration `json:"delay,omitempty" doc:"Deliver the messages after this delay. A negative one means now."`
	At       time.Time          `json:"at,omitzero" doc:"Deliver the messages at this time. A past one means now."`

	// Queue replaces Topic in the Go SDK's MQ.Send, which then sends an [EnqueueRequest].
	Queue string `json:"-"`
}

// EnqueueRequest publishes a batch of messages straight to a queue, atomically.
type EnqueueRequest struct {
	Queue    string             `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Messages []NewMessage       `json:"messages" maxCount:"1000" doc:"Messages to publish, from 1 to 1,000, without a key."`
	Delay    operation.Duration `json:"delay,omitempty" doc:"Deliver the messages after this delay. A negative one means now."`
	At       time.Time          `json:"at,omitzero" doc:"Deliver the messages at this time. A past one means now."`
}

// Published is the response to a [PublishRequest] or [FinishRequest].
type Published struct {
	IDs        []string `json:"ids" doc:"ID of each message. A duplicate has the ID of the original."`
	Unrouted   uint64   `json:"unrouted,omitempty" doc:"Number of messages that were not routed to any queue."`
	Duplicates int      `json:"duplicates,omitempty" doc:"Number of messages ignored as duplicates."`
	Revision   uint64   `json:"revision" doc:"Store revision of the publish."`

	UnroutedAt   []int `json:"unrouted_at,omitempty" doc:"Zero-based indexes of the unrouted messages."`
	DuplicatesAt []int `json:"duplicates_at,omitempty" doc:"Zero-based indexes of the duplicates."`
}

// Part returns the response for the count messages that start at index first, as if they had been
// published in a request of their own.
func (p *Published) Part(first, count int) Published {
	end := first + count
	rebase := func(indexes []int) (rebased []int) {
		for _, index := range indexes {
			if index >= first && index < end {
				rebased = append(rebased, index-first)
			}
		}
		return rebased
	}

	part := Published{Revision: p.Revision, UnroutedAt: rebase(p.UnroutedAt), DuplicatesAt: rebase(p.DuplicatesAt)}
	part.Unrouted, part.Duplicates = uint64(len(part.UnroutedAt)), len(part.DuplicatesAt)
	if end <= len(p.IDs) { // messages that are not stored have no IDs
		part.IDs = p.IDs[first:end:end]
	}
	return part
}

// TakeRequest receives messages from a queue.
type TakeRequest struct {
	Queue   string             `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group   string             `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	Max     int                `json:"max,omitempty" minimum:"1" maximum:"1000" doc:"Maximum number of messages. Default 1."`
	Wait    operation.Duration `json:"wait,omitempty" doc:"Maximum time to wait for the first message. Default 0s (do not wait)."`
	AckWait operation.Duration `json:"ack_wait,omitempty" doc:"Time within which each message must be acknowledged. Defaults to the queue's ack_wait."`
	Member  string             `json:"member,omitempty" maxBytes:"1024" doc:"Name of the consumer, shown with its unacknowledged messages."`

	ConsumerID string `json:"consumer_id,omitempty" maxBytes:"128" doc:"Unique ID of the consumer's process. With it, a timeout counts as a crash, for which only the message that caused it becomes a dead letter. Set it only if the consumer settles every message. The consumer then gets the same timeout as an SDK; see the queue's ack_wait."`
	TakeID     uint64 `json:"take_id,omitempty" doc:"Number of this request, for lost_takes. Start each consumer at a random number, and add 1 for every request, also for a retry. Requires consumer_id."`
	LostTakes  uint64 `json:"lost_takes,omitempty" doc:"Number of requests directly before take_id that have failed. Messages that they received return to the queue at once, and the delivery is not counted."`
	ReturnOnly bool   `json:"return_only,omitempty" doc:"Return the messages of lost_takes, and receive none. It is for a consumer that stops."`
}

// Waits returns how long the request may block for messages. Request deadlines must allow for this time.
func (r *TakeRequest) Waits() time.Duration { return time.Duration(r.Wait) }

// Taken is a batch of received messages, returned for a [TakeRequest] or [SubscribeRequest].
type Taken struct {
	Messages []Message `json:"messages" doc:"Messages in delivery order. Empty if none arrived in time."`
	Paused   bool      `json:"paused,omitempty" doc:"Whether the consumer group or its queue is paused."`

	NoPrefetch bool `json:"no_prefetch,omitempty" doc:"Whether the consumer should receive only as many messages as it can start at once. Prefetched messages would become dead letters in a crash, as with a max_deliveries of 1, or would use up the queue's max_unacked. A stream never sets it."`
}

// Message is a message as it is delivered to a consumer or shown in a list.
type Message struct {
	ID        string             `json:"id" doc:"ID of the message, the same in all consumer groups."`
	Receipt   string             `json:"receipt,omitempty" doc:"Receipt for this delivery, used to ack, retry, extend, reject or release the message."`
	Topic     string             `json:"topic" doc:"Name of the topic. Empty if the message was published straight to a queue."`
	Key       string             `json:"key,omitempty" doc:"Routing key."`
	UniqueID  string             `json:"unique_id,omitempty" doc:"Deduplication ID set by the producer."`
	Headers   Headers            `json:"headers,omitempty" doc:"Message headers."`
	Priority  int                `json:"priority,omitempty" doc:"Priority of the message."`
	ReplyTo   string             `json:"reply_to,omitempty" doc:"Subject to send the reply to."`
	Attempt   uint64             `json:"attempt,omitempty" doc:"Delivery attempt number, starting at 1."`
	AckWait   operation.Duration `json:"ack_wait,omitempty" doc:"Time within which the message must be acknowledged."`
	Order     string             `json:"order,omitempty" doc:"Ordering key, in a topic with order_by. The consumer must process messages with the same value one at a time."`
	Published time.Time          `json:"published,omitzero" doc:"Time at which the message was published."`
	Expires   *time.Time         `json:"expires,omitempty" doc:"Time at which the message expires."`
	Due       *time.Time         `json:"due,omitempty" doc:"Delivery time of a delayed message."`
	Holder    *Holder            `json:"holder,omitempty" doc:"Consumer that has received the message but not acknowledged it."`
	Death     *Death             `json:"death,omitempty" doc:"Reason and time at which the message became a dead letter."`
	Past      []Attempt          `json:"past,omitempty" doc:"Earlier failed delivery attempts."`
	Asked     uint64             `json:"asked,omitempty" doc:"Number of times that the producer group was asked for the outcome of a prepared message."`
	Producer  string             `json:"producer,omitempty" doc:"Producer group of a prepared message."`
	Content

	State     string    `json:"state,omitempty" enum:"ready,running,retrying,blocked,delayed,dead" doc:"In lists of a queue's messages and dead letters: the state of the message in its consumer group."`
	Since     time.Time `json:"since,omitzero" doc:"Time at which the state began. For a ready or blocked message, the time since which it has waited for a consumer."`
	BlockedBy string    `json:"blocked_by,omitempty" doc:"For a blocked message: the ID of the running or retrying message that has the same ordering key."`
	LastError string    `json:"last_error,omitempty" doc:"Reason why the latest failed delivery has failed."`
	Stack     string    `json:"stack,omitempty" doc:"In lists of a queue's messages and dead letters: the innermost frames of the latest exception or panic in a handler, one on each line."`

	Properties json.RawMessage `json:"properties,omitempty" doc:"In lists of a queue's messages and dead letters: an object with the properties and typed headers of a message that was published over AMQP."`

	// AMQPProperties has the encoded properties of a received message that was published over AMQP. Pipelines pass
	// them on. Only the client port carries them.
	AMQPProperties []byte `json:"-"`
}

// The values of Message.State. A message has exactly one of them in each consumer group.
const (
	StateReady    = "ready"    // it waits for a consumer
	StateRunning  = "running"  // a consumer has it
	StateRetrying = "retrying" // a delivery has failed, and it waits for the back-off
	StateBlocked  = "blocked"  // it waits for another message with the same ordering key
	StateDelayed  = "delayed"  // it was published with a delay, and is not due yet
	StateDead     = "dead"     // it is a dead letter
)

// AllStates, as PeekRequest.State, selects the messages of every state.
const AllStates = "all"

// Holder describes the consumer that has received a message and not yet acknowledged it.
type Holder struct {
	Member  string             `json:"member,omitempty" doc:"Name of the consumer."`
	Since   time.Time          `json:"since" doc:"Time at which the consumer received the message."`
	Left    operation.Duration `json:"left" doc:"Time remaining until the message can be redelivered. 0s for an AMQP consumer, which has no deadline."`
	Resting bool               `json:"resting,omitempty" doc:"Whether the consumer requested a retry. The message is redelivered when the remaining time has passed."`
}

// Death records why and when a message became a dead letter.
type Death struct {
	Reason string    `json:"reason" doc:"Reason why the message became a dead letter, as free text."`
	Time   time.Time `json:"time" doc:"Time at which the message became a dead letter."`
}

// Attempt is a failed delivery of a message.
type Attempt struct {
	Time   time.Time `json:"time" doc:"Time of the delivery."`
	Member string    `json:"member,omitempty" doc:"Consumer that received the message."`
	Reason string    `json:"reason,omitempty" doc:"Reason why the delivery failed, as free text."`
}

// Values of SettleRequest.Action. [Settle] describes their effects.
const (
	Ack     = "ack"
	Retry   = "retry"
	Extend  = "extend"
	Reject  = "reject"
	Release = "release"
	Return  = "return"
)

// SettleRequest acknowledges, retries or otherwise acts on received messages, which it identifies by their receipts.
type SettleRequest struct {
	Queue    string             `json:"queue" maxBytes:"521" doc:"Queue from which the messages were received."`
	Action   string             `json:"action" enum:"ack,retry,return,extend,reject,release" doc:"Action to apply: ack, retry, return, extend, reject or release."`
	Receipts []string           `json:"receipts" maxCount:"1000" maxBytes:"1024" doc:"Receipts of the messages, from 1 to 1,000."`
	Delay    operation.Duration `json:"delay,omitempty" doc:"For retry: the delay before redelivery; immediate if omitted, and the queue's back_off or ack_wait if negative. For extend: the time needed; defaults to the queue's back_off or ack_wait."`
	Reason   string             `json:"reason,omitempty" maxBytes:"256" doc:"Reason to record in the message's delivery history."`
	Stack    string             `json:"stack,omitempty" maxBytes:"1024" doc:"For retry and reject: the innermost frames of the handler's exception or panic. Each line is one frame, as function (file:line), and the innermost is first."`

	Late      bool     `json:"late,omitempty" doc:"For ack: the handlers have completed their work, so a receipt also counts if the message was delivered again or has used up its deliveries. It does not count after a redrive or a seek, on an exactly_once topic, or while another delivery is running and the message has an ordering key or its queue has max_unacked."`
	Unstarted []string `json:"unstarted,omitempty" maxCount:"1000" maxBytes:"1024" doc:"With late: receipts of later deliveries of the same messages, which the consumer has and will not start before the response. They do not count as running."`
}

// Settled is the response to a [SettleRequest].
type Settled struct {
	Refused []Refused `json:"refused,omitempty" doc:"Receipts that were rejected."`
}

// Refused is a receipt that was rejected because it is no longer valid.
type Refused struct {
	Receipt string `json:"receipt" doc:"The rejected receipt."`
	Code    string `json:"code" doc:"Error code: stale_token if the message was redelivered to another consumer, or not_found if it was already acknowledged, expired or purged."`
}

// PeekRequest lists the messages of a consumer group without consuming them.
type PeekRequest struct {
	operation.Page
	Queue string `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group string `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	Query string `json:"q,omitempty" maxBytes:"1024" doc:"Return only messages that contain all of these words in their IDs, key, headers, body or last error. NAME=VALUE finds a header."`
	Held  *bool  `json:"held,omitempty" doc:"If true, return only running and retrying messages; if false, only the others."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`

	State string `json:"state,omitempty" enum:"ready,running,retrying,blocked,delayed,dead,all" doc:"Return only messages in this state, or those of all states. By default, delayed messages and dead letters are left out, unless id is set."`
	ID    string `json:"id,omitempty" maxBytes:"64" doc:"Return only the message with this ID, such as 1234-0. To find a deduplication ID, use q."`
}

// MessageList is a page of messages.
type MessageList struct {
	Messages []Message `json:"messages" doc:"Matching messages."`
	operation.Next
}

// RetryRequest delivers messages now.
type RetryRequest struct {
	Queue string   `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group string   `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	IDs   []string `json:"ids" maxCount:"1000" maxBytes:"64" doc:"IDs of the messages, from 1 to 1,000."`
}

// RejectRequest makes messages dead letters.
type RejectRequest struct {
	Queue  string   `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group  string   `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	IDs    []string `json:"ids" maxCount:"1000" maxBytes:"64" doc:"IDs of the messages, from 1 to 1,000."`
	Reason string   `json:"reason,omitempty" maxBytes:"256" doc:"Reason to record in the dead letters."`
}

// SettledByID is the response to a [RetryRequest] or [RejectRequest].
type SettledByID struct {
	Messages uint64           `json:"messages" doc:"Number of messages that are now ready, for a retry, or dead letters, for a rejection."`
	Skipped  []SkippedMessage `json:"skipped,omitempty" doc:"The other messages."`
}

// SkippedMessage is a message that could not be retried or rejected.
type SkippedMessage struct {
	ID     string `json:"id" doc:"ID of the message."`
	Code   string `json:"code" doc:"Error code: not_found, failed_precondition if the message is running or blocked, or quota_exceeded if the queue has no room for a dead letter."`
	Detail string `json:"detail" doc:"Explanation for people."`
}

// PurgeRequest deletes the ready, retrying and blocked messages of a consumer group.
type PurgeRequest struct {
	Queue string `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group string `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
}

// Moved reports how many messages were deleted, cancelled or requeued.
type Moved struct {
	Messages uint64 `json:"messages" doc:"Number of messages affected."`
}

// SeekRequest rewinds or advances a consumer group within the retained messages of a topic.
type SeekRequest struct {
	Queue string    `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group string    `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	Topic string    `json:"topic" maxBytes:"521" doc:"Topic whose messages to replay."`
	ID    string    `json:"id,omitempty" maxBytes:"64" doc:"Start at the message with this ID."`
	Time  time.Time `json:"time,omitzero" doc:"Start at the first message published at or after this time. If id and time are omitted, the replay starts at the oldest message."`

	// Skip is sent even if it is false. A node of 0.7.0 always skips, and only this unknown field makes it reject the request.
	Skip bool `json:"skip" required:"false" doc:"Also delete the topic's earlier messages that the group has not consumed. Requires id or time."`
}

// DeadRequest lists dead letters.
type DeadRequest struct {
	operation.Page
	Queue string `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group string `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	Query string `json:"q,omitempty" maxBytes:"1024" doc:"Return only dead letters that contain all of these words in their reason, key, headers or body. NAME=VALUE finds a header."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// RedriveRequest redelivers dead letters.
type RedriveRequest struct {
	Queue   string      `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group   string      `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	IDs     []string    `json:"ids,omitzero" maxCount:"1000" maxBytes:"64" doc:"IDs of the dead letters to redeliver, from 1 to 1,000. A request without this field selects all, and an empty list is rejected."`
	Rate    float64     `json:"rate,omitempty" doc:"Maximum messages per second. 0 means no limit."`
	Message *NewMessage `json:"message,omitempty" doc:"Replacement message. Requires exactly one ID."`

	All bool `json:"all,omitempty" doc:"Redeliver all dead letters that the group has when the request begins. Excludes ids."`
}

// DropDeadRequest deletes dead letters.
type DropDeadRequest struct {
	Queue string   `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group string   `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	IDs   []string `json:"ids,omitempty" maxCount:"1000" maxBytes:"64" doc:"IDs of the dead letters to delete, from 1 to 1,000. Required unless all is set."`

	All bool `json:"all,omitempty" doc:"Delete all dead letters that the group has when the request begins. Excludes ids."`
}

// CheckSelection rejects a selection of dead letters unless it has either IDs or all. A list that a program has
// computed may turn out to be empty, and must then not select everything.
func CheckSelection(ids []string, all bool) error {
	switch {
	case all && len(ids) > 0:
		return errs.New(errs.InvalidArgument, "ids, all: specify only one of them").With(errs.Detail{Field: "all"})
	case !all && len(ids) == 0:
		return errs.New(errs.InvalidArgument, "ids: no dead letter is selected; give their IDs, or set all to select every one").
			With(errs.Detail{Field: "ids"})
	}
	return nil
}

// DelayedRequest lists delayed messages.
type DelayedRequest struct {
	operation.Page
	Topic string `json:"topic,omitempty" maxBytes:"521" doc:"Filter by topic."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`

	VirtualHost string `json:"vhost,omitempty" maxBytes:"255" doc:"Virtual host to list. Default: /, or that of the filter."`

	Queue string `json:"queue,omitempty" maxBytes:"521" doc:"Return only the messages that were published straight to this queue."`
}

// CancelEnqueuedRequest cancels a delayed message that was published straight to a queue.
type CancelEnqueuedRequest struct {
	Queue string `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	ID    string `json:"id" maxBytes:"64" doc:"ID of the delayed message."`
}

// CancelRequest cancels a delayed message.
type CancelRequest struct {
	Topic string `json:"topic" maxBytes:"521" doc:"Name of the topic."`
	ID    string `json:"id" maxBytes:"64" doc:"ID of the delayed message."`
}

// FinishRequest commits or rolls back prepared messages.
type FinishRequest struct {
	Topic   string   `json:"topic" maxBytes:"521" doc:"Name of the topic."`
	Outcome string   `json:"outcome" enum:"commit,rollback" doc:"Outcome of the prepared messages: commit or rollback."`
	IDs     []string `json:"ids" maxCount:"1000" maxBytes:"64" doc:"IDs of the prepared messages."`
}

// PreparedRequest lists or watches prepared messages, which consumers cannot see until they are committed.
type PreparedRequest struct {
	Topic     string `json:"topic" maxBytes:"521" doc:"Name of the topic."`
	Producer  string `json:"producer,omitempty" maxBytes:"1024" doc:"Filter by producer group."`
	Asked     bool   `json:"asked,omitempty" doc:"Return only messages whose outcome the producer group has been asked for."`
	PageToken string `json:"page_token,omitempty" maxBytes:"128" doc:"The next_page_token of the previous page. A page has at most 1,000 messages or 4 MiB."`
}

// SubscribeRequest opens a stream that delivers the messages of a queue as they arrive.
type SubscribeRequest struct {
	Queue    string             `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group    string             `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	Prefetch int                `json:"prefetch,omitempty" minimum:"1" maximum:"1000" doc:"Maximum unacknowledged messages for this consumer. Default 32."`
	AckWait  operation.Duration `json:"ack_wait,omitempty" doc:"Time within which each message must be acknowledged. Defaults to the queue's ack_wait."`
	Member   string             `json:"member,omitempty" maxBytes:"1024" doc:"Name of the consumer."`
	AutoAck  bool               `json:"auto_ack,omitempty" doc:"Acknowledge messages automatically when they are sent. Otherwise the consumer must acknowledge them by receipt."`
}
