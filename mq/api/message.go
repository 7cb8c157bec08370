package api

import (
	"encoding/json"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"nekoq/services/operation"
)

// Header is one line of a message's headers. A name may come several times.
type Header struct{ Name, Value string }

// Headers are lists of values by name in JSON.
type Headers []Header

// ValuesByName implements operation.ValuesByName.
func (h Headers) ValuesByName() {}

// Get gives the first value of a name, "" for none.
func (h Headers) Get(name string) string {
	for _, line := range h {
		if line.Name == name {
			return line.Value
		}
	}
	return ""
}

// MarshalJSON gives an object whose members are lists, or text where there is one value.
func (h Headers) MarshalJSON() ([]byte, error) {
	all := map[string]any{}
	for _, line := range h {
		switch had := all[line.Name].(type) {
		case nil:
			all[line.Name] = line.Value
		case string:
			all[line.Name] = []string{had, line.Value}
		case []string:
			all[line.Name] = append(had, line.Value)
		}
	}
	return json.Marshal(all)
}

// UnmarshalJSON takes text and lists.
func (h *Headers) UnmarshalJSON(b []byte) error {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(b, &all); err != nil {
		return err
	}

	*h = nil
	for _, name := range slices.Sorted(maps.Keys(all)) {
		var one string
		if json.Unmarshal(all[name], &one) == nil {
			*h = append(*h, Header{name, one})
			continue
		}

		var many []string
		if err := json.Unmarshal(all[name], &many); err != nil {
			return err
		}
		for _, value := range many {
			*h = append(*h, Header{name, value})
		}
	}
	return nil
}

// Content is what a message carries: text in JSON if it is UTF-8, else base64.
type Content struct {
	Text *string `json:"text,omitempty" doc:"Content, if it is UTF-8."`
	Data []byte  `json:"data,omitempty" doc:"Content as base64, if it is not."`
}

// Bytes gives the content.
func (c *Content) Bytes() []byte {
	if c.Text != nil {
		return []byte(*c.Text)
	}
	return c.Data
}

// ContentOf chooses the form of bytes.
func ContentOf(b []byte) Content {
	if utf8.Valid(b) {
		text := string(b)
		return Content{Text: &text}
	}
	return Content{Data: b}
}

// NewMessage is a message to publish.
type NewMessage struct {
	Key      string             `json:"key,omitempty" doc:"What bindings are matched with: words parted by dots, such as order.created."`
	ID       string             `json:"id,omitempty" doc:"Of the producer's choice. Within the topic's dedupe_window the same id is a repetition, which changes nothing."`
	Headers  Headers            `json:"headers,omitempty" doc:"Names with their values: text, or a list of it."`
	Priority int                `json:"priority,omitempty" minimum:"0" maximum:"9" doc:"0 to 9; higher ones are taken first."`
	TTL      operation.Duration `json:"ttl,omitempty" doc:"Time after which it expires, if that is less than the queue's."`
	ReplyTo  string             `json:"reply_to,omitempty" doc:"Where an answer is wanted."`
	Content
}

// PublishRequest publishes or prepares messages, all or none.
type PublishRequest struct {
	Topic    string             `json:"topic" doc:"Topic."`
	Messages []NewMessage       `json:"messages" doc:"1 to 1,000 messages."`
	Producer string             `json:"producer,omitempty" doc:"Publish group of the caller."`
	Delay    operation.Duration `json:"delay,omitempty" doc:"Deliver them after this time."`
	At       time.Time          `json:"at,omitzero" doc:"Deliver them at this time."`
}

// Published is the answer.
type Published struct {
	IDs        []string `json:"ids" doc:"An id for each message. Of a repetition it is that of the first one."`
	Unrouted   uint64   `json:"unrouted,omitempty" doc:"Messages that no queue got."`
	Duplicates int      `json:"duplicates,omitempty" doc:"Messages that were published before."`
	Revision   uint64   `json:"revision" doc:"Store revision of the publish."`

	UnroutedAt   []int `json:"unrouted_at,omitempty" doc:"Which messages no queue got, counted from 0."`
	DuplicatesAt []int `json:"duplicates_at,omitempty" doc:"Which messages were published before, counted from 0."`
}

// Part gives the answer for count messages from the place first on, as if they had come alone.
func (p *Published) Part(first, count int) Published {
	end := first + count
	within := func(places []int) (own []int) {
		for _, place := range places {
			if place >= first && place < end {
				own = append(own, place-first)
			}
		}
		return own
	}

	part := Published{Revision: p.Revision, UnroutedAt: within(p.UnroutedAt), DuplicatesAt: within(p.DuplicatesAt)}
	part.Unrouted, part.Duplicates = uint64(len(part.UnroutedAt)), len(part.DuplicatesAt)
	if end <= len(p.IDs) { // messages that are not stored have none
		part.IDs = p.IDs[first:end:end]
	}
	return part
}

// TakeRequest takes messages.
type TakeRequest struct {
	Queue   string             `json:"queue" doc:"Queue."`
	Group   string             `json:"group,omitempty" doc:"Subscribe group. None is the queue's own."`
	Max     int                `json:"max,omitempty" minimum:"1" maximum:"1000" doc:"Most messages. Default 1."`
	Wait    operation.Duration `json:"wait,omitempty" doc:"How long to wait for the first one. Default 0s: not at all."`
	AckWait operation.Duration `json:"ack_wait,omitempty" doc:"How long the caller may hold them. Default is the queue's."`
	Member  string             `json:"member,omitempty" doc:"Name of the worker, for people who look who has a message."`
}

// Waits is how long the request may take for that reason alone.
func (r *TakeRequest) Waits() time.Duration { return time.Duration(r.Wait) }

// Taken is the answer.
type Taken struct {
	Messages []Message `json:"messages" doc:"Messages in their order; none when nothing came in time."`
	Paused   bool      `json:"paused,omitempty" doc:"The group gives no messages out now."`
}

// Message is a message that somebody took or looks at.
type Message struct {
	ID        string             `json:"id" doc:"Id, the same for all groups."`
	Receipt   string             `json:"receipt,omitempty" doc:"Proof of this delivery, for ack, retry, extend, reject and release."`
	Topic     string             `json:"topic" doc:"Topic."`
	Key       string             `json:"key,omitempty" doc:"Key."`
	UniqueID  string             `json:"unique_id,omitempty" doc:"The id that its producer gave it."`
	Headers   Headers            `json:"headers,omitempty" doc:"Headers."`
	Priority  int                `json:"priority,omitempty" doc:"Priority."`
	ReplyTo   string             `json:"reply_to,omitempty" doc:"Where an answer is wanted."`
	Attempt   uint64             `json:"attempt,omitempty" doc:"Which delivery it is, from 1."`
	AckWait   operation.Duration `json:"ack_wait,omitempty" doc:"How long the one who took it may hold it."`
	Order     string             `json:"order,omitempty" doc:"In a topic with order_by: the caller is to handle those with the same value one after the other."`
	Published time.Time          `json:"published,omitzero" doc:"When it was published."`
	Expires   *time.Time         `json:"expires,omitempty" doc:"When it expires."`
	Due       *time.Time         `json:"due,omitempty" doc:"When a delayed one is delivered."`
	Holder    *Holder            `json:"holder,omitempty" doc:"Who has it."`
	Death     *Death             `json:"death,omitempty" doc:"Why it is a dead letter."`
	Past      []Attempt          `json:"past,omitempty" doc:"Deliveries that came to nothing."`
	Asked     uint64             `json:"asked,omitempty" doc:"How often the producers of a prepared message were asked."`
	Producer  string             `json:"producer,omitempty" doc:"Publish group of a prepared message."`
	Content
}

// Holder is who has a message.
type Holder struct {
	Member  string             `json:"member,omitempty" doc:"Name of the worker."`
	Since   time.Time          `json:"since" doc:"When it took the message."`
	Left    operation.Duration `json:"left" doc:"For how long it may have it still."`
	Resting bool               `json:"resting,omitempty" doc:"It gave the message back, and others get it after that time."`
}

// Death is the end of a message that could not be delivered.
type Death struct {
	Reason string    `json:"reason" doc:"Why."`
	Time   time.Time `json:"time" doc:"When."`
}

// Attempt is a delivery that came to nothing.
type Attempt struct {
	Time   time.Time `json:"time" doc:"When it began."`
	Member string    `json:"member,omitempty" doc:"Who had the message."`
	Reason string    `json:"reason,omitempty" doc:"How it ended."`
}

// The actions on receipts.
const (
	Ack     = "ack"
	Retry   = "retry"
	Extend  = "extend"
	Reject  = "reject"
	Release = "release"
	Return  = "return"
)

// SettleRequest says what became of messages.
type SettleRequest struct {
	Queue    string             `json:"queue" doc:"Queue of which the messages were taken."`
	Action   string             `json:"action" enum:"ack,retry,return,extend,reject,release" doc:"ack, retry, return, extend, reject or release."`
	Receipts []string           `json:"receipts" doc:"1 to 1,000 receipts."`
	Delay    operation.Duration `json:"delay,omitempty" doc:"Of a retry: when others get it, at once without it; a negative one leaves that to the back_off and ack_wait of the queue. Of an extension: how much time is needed; without it as much as before."`
	Reason   string             `json:"reason,omitempty" doc:"Why, for the message's history."`
}

// Settled is the answer.
type Settled struct {
	Refused []Refused `json:"refused,omitempty" doc:"Receipts that did not count."`
}

// Refused is a receipt that did not count.
type Refused struct {
	Receipt string `json:"receipt" doc:"Receipt."`
	Code    string `json:"code" doc:"stale_token: another worker has the message. not_found: it was acknowledged before, expired or purged."`
}

// PeekRequest looks at messages.
type PeekRequest struct {
	operation.Page
	Queue string `json:"queue" doc:"Queue."`
	Group string `json:"group,omitempty" doc:"Subscribe group. None is the queue's own."`
	Query string `json:"q,omitempty" doc:"Only messages with these words in key, headers or content."`
	Held  *bool  `json:"held,omitempty" doc:"Only those that somebody has, or only the others."`
	Stale bool   `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// MessageList is one page.
type MessageList struct {
	Messages []Message `json:"messages" doc:"Messages."`
	operation.Next
}

// PurgeRequest deletes messages.
type PurgeRequest struct {
	Queue string `json:"queue" doc:"Queue."`
	Group string `json:"group,omitempty" doc:"Subscribe group. None is the queue's own."`
}

// Moved tells how many messages were deleted, cancelled or put back.
type Moved struct {
	Messages uint64 `json:"messages" doc:"How many."`
}

// SeekRequest moves a group.
type SeekRequest struct {
	Queue string    `json:"queue" doc:"Queue."`
	Group string    `json:"group,omitempty" doc:"Subscribe group. None is the queue's own."`
	Topic string    `json:"topic" doc:"Topic whose messages are read again."`
	ID    string    `json:"id,omitempty" doc:"Begin with this message."`
	Time  time.Time `json:"time,omitzero" doc:"Begin with what was published from this time on. Without id and time: with the oldest one."`
}

// DeadRequest lists dead letters.
type DeadRequest struct {
	operation.Page
	Queue string `json:"queue" doc:"Queue."`
	Group string `json:"group,omitempty" doc:"Subscribe group. None is the queue's own."`
	Query string `json:"q,omitempty" doc:"Only those with these words in reason, key, headers or content."`
	Stale bool   `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// RedriveRequest delivers dead letters again.
type RedriveRequest struct {
	Queue   string      `json:"queue" doc:"Queue."`
	Group   string      `json:"group,omitempty" doc:"Subscribe group. None is the queue's own."`
	IDs     []string    `json:"ids,omitempty" doc:"Which of them; none is all."`
	Rate    float64     `json:"rate,omitempty" doc:"Most messages a second. 0 is no limit."`
	Message *NewMessage `json:"message,omitempty" doc:"In place of what it was, for a single one."`
}

// DropDeadRequest deletes dead letters.
type DropDeadRequest struct {
	Queue string   `json:"queue" doc:"Queue."`
	Group string   `json:"group,omitempty" doc:"Subscribe group. None is the queue's own."`
	IDs   []string `json:"ids,omitempty" doc:"Which of them; none is all."`
}

// DelayedRequest lists delayed messages.
type DelayedRequest struct {
	operation.Page
	Topic string `json:"topic,omitempty" doc:"Only those of a topic."`
	Stale bool   `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// CancelRequest cancels a delayed message.
type CancelRequest struct {
	Topic string `json:"topic" doc:"Topic."`
	ID    string `json:"id" doc:"Id of the message."`
}

// FinishRequest commits or rolls back.
type FinishRequest struct {
	Topic   string   `json:"topic" doc:"Topic."`
	Outcome string   `json:"outcome" enum:"commit,rollback" doc:"commit or rollback."`
	IDs     []string `json:"ids" doc:"Ids of the prepared messages."`
}

// PreparedRequest lists prepared messages.
type PreparedRequest struct {
	Topic    string `json:"topic" doc:"Topic."`
	Producer string `json:"producer,omitempty" doc:"Publish group."`
	Asked    bool   `json:"asked,omitempty" doc:"Only those that the producers are asked about."`
}

// SubscribeRequest takes messages as they come.
type SubscribeRequest struct {
	Queue    string             `json:"queue" doc:"Queue."`
	Group    string             `json:"group,omitempty" doc:"Subscribe group. None is the queue's own."`
	Prefetch int                `json:"prefetch,omitempty" minimum:"1" maximum:"1000" doc:"Most messages that the caller has at a time. Default 32."`
	AckWait  operation.Duration `json:"ack_wait,omitempty" doc:"How long the caller may hold each. Default is the queue's."`
	Member   string             `json:"member,omitempty" doc:"Name of the worker."`
	AutoAck  bool               `json:"auto_ack,omitempty" doc:"Messages are acknowledged when they were sent. Else the caller does that, by their receipts."`
}
