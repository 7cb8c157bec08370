package api

import (
	"cmp"
	"time"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The request-reply operations.
var (
	CallTopic = operation.Call[CallRequest, CallAnswer]{
		Name: "mq.call", Method: 0x0531, Effect: operation.Repeat,
		Route: "POST " + route + "/topics/{topic}/call", Summary: "Send a request and wait for the reply",
		Text: "The topic must have the level at_most_once. The request reaches one consumer of each group bound to the key, and every NATS client subscribed to it. " +
			"If there are no responders, it fails immediately with failed_precondition.",
		Needs: func(r *CallRequest) []auth.Demand { return onTopic(auth.Write, r.Topic) },
	}
	Ask = operation.Call[AskRequest, CallAnswer]{
		Name: "mq.ask", Method: 0x0534, Effect: operation.Repeat, Route: "POST " + route + "/queues/{queue}/ask",
		Summary: "Send a request to all consumers of a group and gather the replies",
		Text: "Every waiting consumer of the group, on any node, receives the request and replies as it would to a call. The response is sent when all have replied, or at the timeout with the replies received so far. " +
			"Consumers are identified by name (member), so those with the same name on one node count as one. If no consumer is waiting, the request fails immediately with failed_precondition.",
		Needs: func(r *AskRequest) []auth.Demand { return onQueue(auth.Publish, r.Queue) },
	}
	Reply = operation.Call[ReplyRequest, Replied]{
		Name: "mq.reply", Method: 0x0532, Effect: operation.Repeat, Route: "POST " + route + "/replies", Summary: "Reply to a request",
		InMaintenance: true,
		Text:          "A message that expects a reply has a reply_to field.", Needs: func(*ReplyRequest) []auth.Demand {
			return []auth.Demand{{Action: auth.Write, Resource: auth.Resource{Service: "mq", Kind: "reply"}}}
		},
	}
)

// CallRequest sends a request message to a topic and waits for replies.
type CallRequest struct {
	Topic   string             `json:"topic" maxBytes:"521" doc:"Name of the topic."`
	Key     string             `json:"key,omitempty" maxBytes:"1024" doc:"Routing key of the request: dot-separated words, such as price.get."`
	Headers Headers            `json:"headers,omitempty" maxCount:"4096" doc:"Message headers. Each value is a string or a list of strings."`
	Timeout operation.Duration `json:"timeout,omitempty" doc:"Maximum time to wait for replies. Default 5s."`
	Answers int                `json:"answers,omitempty" minimum:"1" maximum:"1000" doc:"Number of replies to wait for. If greater than 1, the replies received before the timeout are returned. Default 1."`
	Content
}

// Waits returns how long the request may block for replies. Request deadlines must allow for this time.
func (r *CallRequest) Waits() time.Duration { return cmp.Or(time.Duration(r.Timeout), CallTimeout) }

// AwaitsReply makes a stopping node finish the request. Unlike a long poll, it cannot be retried without an effect.
func (*CallRequest) AwaitsReply() {}

// AskRequest sends a request message to all waiting consumers of a group and gathers their replies.
type AskRequest struct {
	Queue   string             `json:"queue" maxBytes:"521" doc:"Name of the queue."`
	Group   string             `json:"group,omitempty" maxBytes:"128" doc:"Consumer group. Omit it for the queue's default group."`
	Key     string             `json:"key,omitempty" maxBytes:"1024" doc:"Routing key of the request message."`
	Headers Headers            `json:"headers,omitempty" maxCount:"4096" doc:"Message headers. Each value is a string or a list of strings."`
	Timeout operation.Duration `json:"timeout,omitempty" doc:"Maximum time to wait for replies. Default 5s."`
	Content
}

// Waits returns how long the request may block for replies. Request deadlines must allow for this time.
func (r *AskRequest) Waits() time.Duration { return cmp.Or(time.Duration(r.Timeout), CallTimeout) }

// AwaitsReply is like [CallRequest.AwaitsReply].
func (*AskRequest) AwaitsReply() {}

// CallTimeout is the default Timeout of a [CallRequest] or [AskRequest].
const CallTimeout = 5 * time.Second

// CallAnswer holds the replies to a [CallRequest] or [AskRequest].
type CallAnswer struct {
	Answers []Answer `json:"answers" doc:"Replies in order of arrival."`
}

// Answer is one reply to a request message.
type Answer struct {
	Headers Headers `json:"headers,omitempty" doc:"Headers of the reply."`
	Content
}

// ReplyRequest sends the reply to a request message.
type ReplyRequest struct {
	ReplyTo string  `json:"reply_to" maxBytes:"8192" doc:"The reply_to of the request message."`
	Headers Headers `json:"headers,omitempty" maxCount:"4096" doc:"Message headers. Each value is a string or a list of strings."`
	Content
}

// Replied is the empty response to a [ReplyRequest].
type Replied struct{}
