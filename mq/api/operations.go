package api

import (
	"slices"
	"strings"

	"nekoq/internal/queueowner"
	"nekoq/internal/vhost"
	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/mq"

// The operations on topics, queues, groups and bindings.
var (
	SetTopic = operation.Call[SetTopicRequest, Topic]{
		Name: "mq.topic_set", Method: 0x0500, Effect: operation.Write, Status: 201,
		Route: "PUT " + route + "/topics/{topic}", Summary: "Create or update a topic",
		Text: "Creating a topic again with the same definition is idempotent; a different definition returns already_exists. Pass if_revision to update the topic.",
		Needs: func(r *SetTopicRequest) []auth.Demand {
			needs := onTopic(auth.Admin, r.Topic)
			if r.Alternate != "" { // unrouted messages are published to the alternate topic
				needs = append(needs, onTopic(auth.Write, r.Alternate)...)
			}
			return needs
		},
	}
	GetTopic = operation.Call[GetTopicRequest, Topic]{
		Name: "mq.topic_get", Method: 0x0501, Route: "GET " + route + "/topics/{topic}", Summary: "Get a topic",
		Needs: func(r *GetTopicRequest) []auth.Demand { return onTopic(auth.Read, r.Topic) },
	}
	ListTopics = operation.Call[ListTopicsRequest, TopicList]{
		Name: "mq.topic_list", Method: 0x0502, Route: "GET " + route + "/topics", Summary: "List topics", Partial: true,
		Needs: func(r *ListTopicsRequest) []auth.Demand {
			return []auth.Demand{{Action: auth.Read, Resource: auth.Resource{Service: "mq", Kind: "topic"}.StartingWith(vhost.Prefix(r.VirtualHost) + r.Prefix)}}
		},
	}
	DeleteTopic = operation.Call[DeleteTopicRequest, Deleted]{
		Name: "mq.topic_delete", Method: 0x0503, Effect: operation.Write, Route: "DELETE " + route + "/topics/{topic}", Summary: "Delete a topic",
		Text:  "Also deletes the topic's bindings and the messages retained for replay. Messages that are already in queues remain there.",
		Needs: func(r *DeleteTopicRequest) []auth.Demand { return adminAndDelete(onTopic, r.Topic) },
	}
	SetQueue = operation.Call[SetQueueRequest, Queue]{
		Name: "mq.queue_set", Method: 0x0504, Effect: operation.Write, Status: 201,
		Route: "PUT " + route + "/queues/{queue}", Summary: "Create or update a queue",
		Text: "Creating a queue again with the same definition is idempotent; a different definition returns already_exists. Pass if_revision to update the queue. " +
			"A creation that names neither rate nor max_unacked also matches a queue that has them, and so does one without dedupe_window.",
		Needs: func(r *SetQueueRequest) []auth.Demand {
			isUpdate := r.IfRevision != nil && *r.IfRevision != 0
			limitsDead := r.DeadMaxMessages != 0 || r.DeadMaxBytes != 0 || r.DeadRetention > 0
			dropsMessages := r.TTL != 0 || r.WhenFull == "drop_oldest" || r.DeadLetters == "drop"
			// These settings can delete stored messages.
			if isUpdate && (limitsDead || dropsMessages) {
				return adminAndDelete(onQueue, r.Queue)
			}
			return onQueue(auth.Admin, r.Queue)
		},
	}
	GetQueue = operation.Call[GetQueueRequest, Queue]{
		Name: "mq.queue_get", Method: 0x0505, Route: "GET " + route + "/queues/{queue}", Summary: "Get a queue and its consumer groups",
		Needs: func(r *GetQueueRequest) []auth.Demand { return onQueue(auth.Read, r.Queue) },
	}
	ListQueues = operation.Call[ListQueuesRequest, QueueList]{
		Name: "mq.queue_list", Method: 0x0506, Route: "GET " + route + "/queues", Summary: "List queues",
		Text: "Includes the number of messages in each state, for each consumer group.", Partial: true,
		Needs: func(r *ListQueuesRequest) []auth.Demand {
			return []auth.Demand{{Action: auth.Read, Resource: queueResource("").StartingWith(vhost.Prefix(r.VirtualHost) + r.Prefix)}}
		},
	}
	DeleteQueue = operation.Call[DeleteQueueRequest, Deleted]{
		Name: "mq.queue_delete", Method: 0x0507, Effect: operation.Write, Route: "DELETE " + route + "/queues/{queue}", Summary: "Delete a queue",
		Text:  "Also deletes the queue's bindings, consumer groups and messages.",
		Needs: func(r *DeleteQueueRequest) []auth.Demand { return adminAndDelete(onQueue, r.Queue) },
	}
	PauseQueue = operation.Call[PauseQueueRequest, Queue]{
		Name: "mq.queue_pause", Method: 0x050d, Effect: operation.Write, Route: "POST " + route + "/queues/{queue}/pause", Summary: "Pause a queue",
		Text: "The queue accepts publishes and acknowledgements, and delivers nothing, also to webhooks. Consumers wait. " +
			"Its TTL and its size limits still apply, and messages of at_most_once topics do not reach it.",
		Needs: func(r *PauseQueueRequest) []auth.Demand { return onQueue(auth.Admin, r.Queue) },
	}
	ResumeQueue = operation.Call[PauseQueueRequest, Queue]{
		Name: "mq.queue_resume", Method: 0x050e, Effect: operation.Write, Route: "POST " + route + "/queues/{queue}/resume", Summary: "Resume a queue",
		Text:  "A consumer group that was paused on its own stays paused.",
		Needs: func(r *PauseQueueRequest) []auth.Demand { return onQueue(auth.Admin, r.Queue) },
	}
	SetGroup = operation.Call[SetGroupRequest, Group]{
		Name: "mq.group_set", Method: 0x0508, Effect: operation.Write, Status: 201, Route: "PUT " + route + "/queues/{queue}/groups/{group}",
		Summary: "Create, pause or resume a consumer group",
		Text: "Each consumer group receives every message of the queue, and its consumers share them. A new group starts with the next message. " +
			"A queue without groups has a default consumer group. Pausing or resuming a group that does not exist returns not_found.",
		Needs: func(r *SetGroupRequest) []auth.Demand { return onQueue(auth.Admin, r.Queue) },
	}
	DeleteGroup = operation.Call[DeleteGroupRequest, Deleted]{
		Name: "mq.group_delete", Method: 0x0509, Effect: operation.Write,
		Route: "DELETE " + route + "/queues/{queue}/groups/{group}", Summary: "Delete a consumer group",
		Text: "Also deletes the group's messages.", Needs: func(r *DeleteGroupRequest) []auth.Demand { return adminAndDelete(onQueue, r.Queue) },
	}
	Bind = operation.Call[Binding, Binding]{
		Name: "mq.bind", Method: 0x050a, Effect: operation.Write, Status: 201,
		Route: "POST " + route + "/bindings", Summary: "Bind a queue to a topic",
		Text: "The queue receives the messages whose routing key matches the pattern: dot-separated words, where * matches one word and a final > matches one or more. An empty pattern matches every message. " +
			"A queue receives one copy even if several bindings match. Bindings are evaluated at publish time.",
		Needs: func(r *Binding) []auth.Demand { return onBinding(r) },
	}
	Unbind = operation.Call[UnbindRequest, Deleted]{
		Name: "mq.unbind", Method: 0x050b, Effect: operation.Write, Route: "DELETE " + route + "/bindings", Summary: "Delete a binding",
		Text:  "Messages that are already in the queue remain there. A binding with headers, or one that an AMQP client created, is identified by its topic, its queue or destination, and its id.",
		Needs: func(r *UnbindRequest) []auth.Demand { return onBinding(&r.Binding) },
	}
	ListBindings = operation.Call[ListBindingsRequest, BindingList]{
		Name: "mq.binding_list", Method: 0x050c, Route: "GET " + route + "/bindings", Summary: "List bindings", Partial: true,
		Needs: func(r *ListBindingsRequest) []auth.Demand { return toList("topic", r.Host(), r.Topic) },
	}
)

// The operations on messages.
var (
	Publish = operation.Call[PublishRequest, Published]{
		Name: "mq.publish", Joins: true, Method: 0x0510, Effect: operation.Write, Status: 201,
		Route: "POST " + route + "/topics/{topic}/messages", Summary: "Publish messages",
		Text: "Publishes all messages or none. The response is sent once they are stored, and they are as durable as keys. " +
			"A topic without retention or an alternate returns no_binding until its first binding.",
		Needs: func(r *PublishRequest) []auth.Demand { return onTopic(auth.Write, r.Topic) },
	}
	Send = operation.Call[PublishRequest, Published]{
		Name: "mq.send", Method: 0x0521, Effect: operation.Write, Status: 201,
		Route: "POST " + route + "/topics/{topic}/publish", Summary: "Publish the request body as a message",
		Text: "The request body becomes the message body, and each Nekoq-Header-NAME header becomes a message header. " +
			"CloudEvents are accepted in binary mode, in JSON format (application/cloudevents+json) and as a JSON batch; the event type becomes the routing key.",
		Needs: func(r *PublishRequest) []auth.Demand { return onTopic(auth.Write, r.Topic) },
	}
	Enqueue = operation.Call[EnqueueRequest, Published]{
		Name: "mq.enqueue", Joins: true, Method: 0x0526, Effect: operation.Write, Status: 201,
		Route: "POST " + route + "/queues/{queue}/messages", Summary: "Publish messages straight to a queue",
		Text: "Needs no topic or binding, like the default exchange of AMQP. The routing key is the name of the queue. The queue ignores a repeated id within its dedupe_window.",
		Needs: func(r *EnqueueRequest) []auth.Demand {
			needs := onQueue(auth.Publish, r.Queue)
			if strings.HasPrefix(vhost.Local(r.Queue), queueowner.Owned) {
				needs[0].Resource.Kind = "queue_input" // others may reply to it
			}
			return needs
		},
	}
	Take = operation.Call[TakeRequest, Taken]{
		Name: "mq.take", Method: 0x0511, Effect: operation.Repeat, Route: "POST " + route + "/queues/{queue}/take", Summary: "Receive messages",
		Text:  "Waits up to wait for the first message. Acknowledge each message by its receipt within ack_wait, or it is redelivered.",
		Needs: func(r *TakeRequest) []auth.Demand { return toConsume(r.Queue) },
	}
	Next = operation.Call[TakeRequest, Taken]{
		Name: "mq.next", Method: 0x0522, Effect: operation.Repeat,
		Route: "POST " + route + "/queues/{queue}/next", Summary: "Receive one message as the response body",
		Text: "The response body is the message body. The headers carry Nekoq-Receipt for the acknowledgement, Nekoq-Header-NAME for each message header, and any CloudEvent attributes. " +
			"With Accept: application/cloudevents+json, the message is returned as a CloudEvent in JSON format. Status 204 means that no message is available.",
		Needs: func(r *TakeRequest) []auth.Demand { return Take.Needs(r) },
	}
	Settle = operation.Call[SettleRequest, Settled]{
		Name: "mq.settle", Joins: true, Method: 0x0512, Effect: operation.Write, InMaintenance: true,
		Route: "POST " + route + "/queues/{queue}/receipts/{action}", Summary: "Acknowledge, retry or reject messages",
		Text: "ack: the message was processed. retry: redeliver it after delay. return: processing has not started, so the delivery is not counted. extend: the consumer needs more time. reject: the message cannot be processed and becomes a dead letter. " +
			"release: forget an acknowledged message of an exactly_once topic. " +
			"A receipt is valid until the message is delivered again, unless an ack sets late. In a batch, the valid receipts are applied and the others are reported; a single invalid receipt fails with stale_token or not_found.",
		Needs: func(r *SettleRequest) []auth.Demand { return onQueue(auth.Consume, r.Queue) },
	}
	Peek = operation.Call[PeekRequest, MessageList]{
		Name: "mq.peek", Method: 0x0513, Route: "GET " + route + "/queues/{queue}/messages", Summary: "Browse the messages of a queue",
		Text:  "Does not consume the messages. Each has its state, the time at which that began, and its last error.",
		Needs: func(r *PeekRequest) []auth.Demand { return onQueue(auth.Read, r.Queue) },
	}
	RetryByID = operation.Call[RetryRequest, SettledByID]{
		Name: "mq.retry", Method: 0x052e, Effect: operation.Write,
		Route: "POST " + route + "/queues/{queue}/messages/retry", Summary: "Deliver messages now",
		Text: "Makes retrying messages, delayed messages and dead letters ready. Other consumer groups are not affected. " +
			"Running and blocked messages are skipped and reported; a request with a single ID fails instead.",
		Needs: func(r *RetryRequest) []auth.Demand { return toConsume(r.Queue) },
	}
	RejectByID = operation.Call[RejectRequest, SettledByID]{
		Name: "mq.reject", Method: 0x052d, Effect: operation.Write,
		Route: "POST " + route + "/queues/{queue}/messages/reject", Summary: "Make messages dead letters",
		Text: "A queue with dead_letters set to drop deletes them. Other consumer groups are not affected. " +
			"Running messages are skipped and reported; a request with a single ID fails instead.",
		Needs: func(r *RejectRequest) []auth.Demand { return toConsume(r.Queue) },
	}
	Purge = operation.Call[PurgeRequest, Moved]{
		Name: "mq.purge", Method: 0x0514, Long: true, Effect: operation.Repeat,
		Route: "POST " + route + "/queues/{queue}/purge", Summary: "Purge a consumer group",
		Text:  "Deletes the group's ready, retrying and blocked messages. Running messages, delayed messages and dead letters stay, and so do messages that are published meanwhile.",
		Needs: func(r *PurgeRequest) []auth.Demand { return onQueue(auth.Delete, r.Queue) },
	}
	Seek = operation.Call[SeekRequest, Moved]{
		Name: "mq.seek", Method: 0x0515, Long: true, Effect: operation.Repeat,
		Route: "POST " + route + "/queues/{queue}/seek", Summary: "Rewind or advance a consumer group",
		Text:  "Redelivers the topic's retained messages from the position onwards. Earlier messages stay in the group, unless skip is set. The topic must retain messages for replay.",
		Needs: func(r *SeekRequest) []auth.Demand { return adminAndDelete(onQueue, r.Queue) },
	}
	ListDead = operation.Call[DeadRequest, MessageList]{
		Name: "mq.dead_list", Method: 0x0516, Route: "GET " + route + "/queues/{queue}/dead", Summary: "List or search dead letters",
		Text:  "Each dead letter includes its reason and delivery history.",
		Needs: func(r *DeadRequest) []auth.Demand { return onQueue(auth.Read, r.Queue) },
	}
	Redrive = operation.Call[RedriveRequest, Moved]{
		Name: "mq.redrive", Method: 0x0517, Long: true, Effect: operation.Repeat,
		Route: "POST " + route + "/queues/{queue}/dead/redrive", Summary: "Redrive dead letters",
		Text: "Redelivers the listed dead letters, or all of them, optionally at a limited rate. Each is redelivered once, even if it fails again meanwhile. A single dead letter can be given new content.",
		Needs: func(r *RedriveRequest) []auth.Demand {
			needs := onQueue(auth.Consume, r.Queue)
			if r.Message != nil { // a consumer could otherwise reject any message, and put one of its own in its place
				needs = append(needs, onQueue(auth.Publish, r.Queue)...)
			}
			return needs
		},
	}
	DropDead = operation.Call[DropDeadRequest, Moved]{
		Name: "mq.dead_delete", Method: 0x0518, Long: true, Effect: operation.Repeat,
		Route: "POST " + route + "/queues/{queue}/dead/delete", Summary: "Delete dead letters",
		Text:  "Deletes the listed dead letters, or with all every one that the group has when the request begins.",
		Needs: func(r *DropDeadRequest) []auth.Demand { return onQueue(auth.Delete, r.Queue) },
	}
	ListDelayed = operation.Call[DelayedRequest, MessageList]{
		Name: "mq.delayed_list", Method: 0x0519, Route: "GET " + route + "/delayed", Summary: "List delayed messages", Partial: true,
		Text: "Includes the messages that were published straight to a queue that the caller may read. Their routing key is the name of the queue.",
		Needs: func(r *DelayedRequest) []auth.Demand {
			if r.Queue != "" {
				return onQueue(auth.Read, r.Queue)
			}
			return toList("topic", r.VirtualHost, r.Topic)
		},
	}
	Cancel = operation.Call[CancelRequest, Moved]{
		Name: "mq.cancel", Joins: true, Method: 0x051a, Effect: operation.Write,
		Route: "DELETE " + route + "/topics/{topic}/delayed/{id}", Summary: "Cancel a delayed message",
		Text:  "Returns not_found if the message was already delivered.",
		Needs: func(r *CancelRequest) []auth.Demand { return onTopic(auth.Delete, r.Topic) },
	}
	CancelEnqueued = operation.Call[CancelEnqueuedRequest, Moved]{
		Name: "mq.cancel_enqueued", Joins: true, Method: 0x052f, Effect: operation.Write,
		Route: "DELETE " + route + "/queues/{queue}/delayed/{id}", Summary: "Cancel a delayed message that was published straight to a queue",
		Text: "Returns not_found if the message was already delivered.",
		Needs: func(r *CancelEnqueuedRequest) []auth.Demand {
			needs := onQueue(auth.Publish, r.Queue)
			needs[0].Resource.Kind = "queue_delayed" // rules with delete decide too
			return needs
		},
	}
	Prepare = operation.Call[PublishRequest, Published]{
		Name: "mq.prepare", Joins: true, Method: 0x051b, Effect: operation.Write, Status: 201,
		Route: "POST " + route + "/topics/{topic}/prepared", Summary: "Prepare messages",
		Text:  "Prepared messages are invisible to consumers until they are committed. After 6 s the producer group is asked for the outcome, up to 15 times. They stay until they are committed or rolled back.",
		Needs: func(r *PublishRequest) []auth.Demand { return onTopic(auth.Write, r.Topic) },
	}
	Finish = operation.Call[FinishRequest, Published]{
		Name: "mq.finish", Joins: true, Method: 0x051c, Effect: operation.Write, InMaintenance: true,
		Route: "POST " + route + "/topics/{topic}/prepared/{outcome}", Summary: "Commit or roll back prepared messages",
		Text: "The outcome is commit or rollback.", Needs: func(r *FinishRequest) []auth.Demand { return onTopic(auth.Write, r.Topic) },
	}
	ListPrepared = operation.Call[PreparedRequest, MessageList]{
		Name: "mq.prepared_list", Method: 0x051d, Route: "GET " + route + "/topics/{topic}/prepared", Summary: "List prepared messages",
		Text:  "With asked, returns only the messages whose outcome the producer group has been asked for.",
		Needs: func(r *PreparedRequest) []auth.Demand { return onTopic(auth.Read, r.Topic) },
	}
	WatchPrepared = operation.Stream[PreparedRequest, MessageList]{
		Name: "mq.prepared_watch", Method: 0x051e, Route: "GET " + route + "/topics/{topic}/prepared",
		Summary: "Watch for prepared messages that need an outcome",
		Needs:   func(r *PreparedRequest) []auth.Demand { return onTopic(auth.Read, r.Topic) },
	}
	Subscribe = operation.Stream[SubscribeRequest, Taken]{
		Name: "mq.subscribe", Method: 0x0520, Route: "GET " + route + "/queues/{queue}/subscription", Summary: "Subscribe to a queue",
		Text:  "Streams messages as they arrive. At most prefetch messages are unacknowledged at a time.",
		Needs: func(r *SubscribeRequest) []auth.Demand { return toConsume(r.Queue) },
	}
)

func queueResource(name string) auth.Resource {
	return auth.Resource{Service: "mq", Kind: "queue", Name: name}
}

// onTopic returns the permission required for an action on a topic.
func onTopic(a auth.Action, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "mq", Kind: "topic", Name: name}}}
}

// onQueue returns the permission required for an action on a queue.
func onQueue(a auth.Action, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: queueResource(name)}}
}

// toConsume returns the permissions required to receive a queue's messages, or to act on them by their IDs. Consume
// alone is not enough: a producer with write has it, and an ID can be guessed.
func toConsume(queue string) []auth.Demand {
	return []auth.Demand{{Action: auth.Read, Resource: queueResource(queue)}, {Action: auth.Consume, Resource: queueResource(queue)}}
}

// adminAndDelete returns the permissions required by an administrative operation that deletes messages.
// Delete alone is not enough: the write permission includes it, and many producers and consumers have that.
func adminAndDelete(on func(auth.Action, string) []auth.Demand, name string) []auth.Demand {
	return append(on(auth.Admin, name), on(auth.Delete, name)...)
}

// onBinding returns the permissions required to create or delete a binding.
func onBinding(b *Binding) []auth.Demand {
	if b.Destination != "" {
		return slices.Concat(onTopic(auth.Read, b.Topic), onTopic(auth.Admin, b.Destination), onTopic(auth.Write, b.Destination))
	}
	return append(onTopic(auth.Read, b.Topic), onQueue(auth.Admin, b.Queue)...)
}
