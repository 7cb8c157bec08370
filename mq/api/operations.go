package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

const route = "/v1/mq"

// The operations on topics, queues, groups and bindings.
var (
	SetTopic = operation.Call[SetTopicRequest, Topic]{
		Name: "mq.topic_set", Method: 0x0500, Effect: operation.Write, Status: 201, Route: "PUT " + route + "/topics/{topic}", Summary: "Create or change a topic",
		Text: "Creating it again with the same definition changes nothing; with another one it is already_exists. With if_revision the topic gets the new definition.",
		Needs: func(r *SetTopicRequest) []auth.Demand {
			needs := onTopic(auth.Admin, r.Topic)
			if r.Alternate != "" { // what is published to the one may come to the other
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
			return []auth.Demand{{Action: auth.Read, Resource: auth.Resource{Service: "mq", Kind: "topic"}.StartingWith(r.Prefix)}}
		},
	}
	DeleteTopic = operation.Call[DeleteTopicRequest, Deleted]{
		Name: "mq.topic_delete", Method: 0x0503, Effect: operation.Write, Route: "DELETE " + route + "/topics/{topic}", Summary: "Delete a topic",
		Text:  "Its bindings go with it, and what it keeps for replays. Messages that queues have already stay there.",
		Needs: func(r *DeleteTopicRequest) []auth.Demand { return toRemove(onTopic, r.Topic) },
	}
	SetQueue = operation.Call[SetQueueRequest, Queue]{
		Name: "mq.queue_set", Method: 0x0504, Effect: operation.Write, Status: 201, Route: "PUT " + route + "/queues/{queue}", Summary: "Create or change a queue",
		Text:  "Creating it again with the same definition changes nothing; with another one it is already_exists. With if_revision the queue gets the new definition.",
		Needs: func(r *SetQueueRequest) []auth.Demand { return onQueue(auth.Admin, r.Queue) },
	}
	GetQueue = operation.Call[GetQueueRequest, Queue]{
		Name: "mq.queue_get", Method: 0x0505, Route: "GET " + route + "/queues/{queue}", Summary: "Get a queue with its groups",
		Needs: func(r *GetQueueRequest) []auth.Demand { return onQueue(auth.Read, r.Queue) },
	}
	ListQueues = operation.Call[ListQueuesRequest, QueueList]{
		Name: "mq.queue_list", Method: 0x0506, Route: "GET " + route + "/queues", Summary: "List queues",
		Text: "With the figures of their groups: what waits, is held, delayed or dead.", Partial: true,
		Needs: func(r *ListQueuesRequest) []auth.Demand {
			return []auth.Demand{{Action: auth.Read, Resource: queue("").StartingWith(r.Prefix)}}
		},
	}
	DeleteQueue = operation.Call[DeleteQueueRequest, Deleted]{
		Name: "mq.queue_delete", Method: 0x0507, Effect: operation.Write, Route: "DELETE " + route + "/queues/{queue}", Summary: "Delete a queue",
		Text: "With its bindings, groups and messages.", Needs: func(r *DeleteQueueRequest) []auth.Demand { return toRemove(onQueue, r.Queue) },
	}
	SetGroup = operation.Call[SetGroupRequest, Group]{
		Name: "mq.group_set", Method: 0x0508, Effect: operation.Write, Status: 201, Route: "PUT " + route + "/queues/{queue}/groups/{group}",
		Summary: "Create, pause or resume a subscribe group",
		Text: "Each group of a queue gets all messages; its members share them. A new one begins with the next message. " +
			"A queue without groups has one of its own, which is used by who names none.",
		Needs: func(r *SetGroupRequest) []auth.Demand { return onQueue(auth.Admin, r.Queue) },
	}
	DeleteGroup = operation.Call[DeleteGroupRequest, Deleted]{
		Name: "mq.group_delete", Method: 0x0509, Effect: operation.Write, Route: "DELETE " + route + "/queues/{queue}/groups/{group}", Summary: "Delete a subscribe group",
		Text: "With its messages.", Needs: func(r *DeleteGroupRequest) []auth.Demand { return toRemove(onQueue, r.Queue) },
	}
	Bind = operation.Call[Binding, Binding]{
		Name: "mq.bind", Method: 0x050a, Effect: operation.Write, Status: 201, Route: "POST " + route + "/bindings", Summary: "Bind a queue to a topic",
		Text: "The queue then gets the messages whose key matches: words parted by dots, * for any one word, > at the end for one or more; none is every message. " +
			"However many bindings match, it gets one copy. Bindings are judged when a message is published.",
		Needs: func(r *Binding) []auth.Demand { return onBoth(r) },
	}
	Unbind = operation.Call[UnbindRequest, Deleted]{
		Name: "mq.unbind", Method: 0x050b, Effect: operation.Write, Route: "DELETE " + route + "/bindings", Summary: "Take a binding away",
		Text: "The queue keeps what it has.", Needs: func(r *UnbindRequest) []auth.Demand { return onBoth(&r.Binding) },
	}
	ListBindings = operation.Call[ListBindingsRequest, BindingList]{
		Name: "mq.binding_list", Method: 0x050c, Route: "GET " + route + "/bindings", Summary: "List bindings", Partial: true,
		Needs: func(r *ListBindingsRequest) []auth.Demand { return onTopic(auth.Read, r.Topic) },
	}
)

// The operations on messages.
var (
	Publish = operation.Call[PublishRequest, Published]{
		Name: "mq.publish", Joins: true, Method: 0x0510, Effect: operation.Write, Status: 201, Route: "POST " + route + "/topics/{topic}/messages", Summary: "Publish messages",
		Text:  "All of them or none. The answer comes when they are stored as surely as a key is.",
		Needs: func(r *PublishRequest) []auth.Demand { return onTopic(auth.Write, r.Topic) },
	}
	Send = operation.Call[PublishRequest, Published]{
		Name: "mq.send", Method: 0x0521, Effect: operation.Write, Status: 201, Route: "POST " + route + "/topics/{topic}/publish", Summary: "Publish what the body is",
		Text: "The body is the content of one message, whatever it is, and Nekoq-Header-NAME one of its headers. " +
			"A CloudEvent is taken in its binary mode, in its JSON format (application/cloudevents+json), and as a batch of these; its type is the key.",
		Needs: func(r *PublishRequest) []auth.Demand { return onTopic(auth.Write, r.Topic) },
	}
	Take = operation.Call[TakeRequest, Taken]{
		Name: "mq.take", Method: 0x0511, Effect: operation.Repeat, Route: "POST " + route + "/queues/{queue}/take", Summary: "Take messages",
		Text: "Waits for the first one up to wait. The caller has them for ack_wait: acknowledge each by its receipt before, or others get it again.",
		Needs: func(r *TakeRequest) []auth.Demand {
			return []auth.Demand{{Action: auth.Read, Resource: queue(r.Queue)}, {Action: auth.Write, Resource: queue(r.Queue)}}
		},
	}
	Next = operation.Call[TakeRequest, Taken]{
		Name: "mq.next", Method: 0x0522, Effect: operation.Repeat, Route: "POST " + route + "/queues/{queue}/next", Summary: "Take one message as it is",
		Text: "The body is its content. Headers tell the rest: Nekoq-Receipt, with which it is acknowledged, Nekoq-Header-NAME, and the attributes of a CloudEvent. " +
			"With Accept: application/cloudevents+json it comes as a CloudEvent in the JSON format. 204 is none.",
		Needs: func(r *TakeRequest) []auth.Demand { return Take.Needs(r) },
	}
	Settle = operation.Call[SettleRequest, Settled]{
		Name: "mq.settle", Joins: true, Method: 0x0512, Effect: operation.Write, Route: "POST " + route + "/queues/{queue}/receipts/{action}", Summary: "Say what became of messages",
		Text: "ack: done. retry: somebody is to have it again, after delay. return: the caller has not begun it, so the delivery does not count. extend: the caller needs more time. reject: it can't be handled, and becomes a dead letter. " +
			"release: forget an acknowledged message of an exactly_once topic. " +
			"A receipt counts until another worker has the message. Of several receipts the others are carried out; a single one that does not count is stale_token or not_found.",
		Needs: func(r *SettleRequest) []auth.Demand { return onQueue(auth.Write, r.Queue) },
	}
	Peek = operation.Call[PeekRequest, MessageList]{
		Name: "mq.peek", Method: 0x0513, Route: "GET " + route + "/queues/{queue}/messages", Summary: "Look at the messages of a queue",
		Text: "Nothing is taken. Held ones say who has them and for how long.", Needs: func(r *PeekRequest) []auth.Demand { return onQueue(auth.Read, r.Queue) },
	}
	Purge = operation.Call[PurgeRequest, Moved]{
		Name: "mq.purge", Method: 0x0514, Long: true, Effect: operation.Repeat, Route: "POST " + route + "/queues/{queue}/purge", Summary: "Delete the messages of a group",
		Text: "But for those that somebody holds.", Needs: func(r *PurgeRequest) []auth.Demand { return onQueue(auth.Delete, r.Queue) },
	}
	Seek = operation.Call[SeekRequest, Moved]{
		Name: "mq.seek", Method: 0x0515, Long: true, Effect: operation.Repeat, Route: "POST " + route + "/queues/{queue}/seek", Summary: "Have a group read again, or on from somewhere else",
		Text:  "Older messages of the topic are dropped, newer ones that the topic still keeps come again. The topic must keep messages.",
		Needs: func(r *SeekRequest) []auth.Demand { return onQueue(auth.Admin, r.Queue) },
	}
	ListDead = operation.Call[DeadRequest, MessageList]{
		Name: "mq.dead_list", Method: 0x0516, Route: "GET " + route + "/queues/{queue}/dead", Summary: "List or search dead letters",
		Text: "With the reason, and who had each when.", Needs: func(r *DeadRequest) []auth.Demand { return onQueue(auth.Read, r.Queue) },
	}
	Redrive = operation.Call[RedriveRequest, Moved]{
		Name: "mq.redrive", Method: 0x0517, Long: true, Effect: operation.Repeat, Route: "POST " + route + "/queues/{queue}/dead/redrive", Summary: "Deliver dead letters again",
		Text: "Those that are named, or all, at a rate if one is given. A single one may get other contents.", Needs: func(r *RedriveRequest) []auth.Demand { return onQueue(auth.Write, r.Queue) },
	}
	DropDead = operation.Call[DropDeadRequest, Moved]{
		Name: "mq.dead_delete", Method: 0x0518, Long: true, Effect: operation.Repeat, Route: "POST " + route + "/queues/{queue}/dead/delete", Summary: "Delete dead letters",
		Needs: func(r *DropDeadRequest) []auth.Demand { return onQueue(auth.Delete, r.Queue) },
	}
	ListDelayed = operation.Call[DelayedRequest, MessageList]{
		Name: "mq.delayed_list", Method: 0x0519, Route: "GET " + route + "/delayed", Summary: "List delayed messages", Partial: true,
		Needs: func(r *DelayedRequest) []auth.Demand { return onTopic(auth.Read, r.Topic) },
	}
	Cancel = operation.Call[CancelRequest, Moved]{
		Name: "mq.cancel", Joins: true, Method: 0x051a, Effect: operation.Write, Route: "DELETE " + route + "/topics/{topic}/delayed/{id}", Summary: "Cancel a delayed message",
		Text: "Of a message that is delivered already it is not_found.", Needs: func(r *CancelRequest) []auth.Demand { return onTopic(auth.Write, r.Topic) },
	}
	Prepare = operation.Call[PublishRequest, Published]{
		Name: "mq.prepare", Joins: true, Method: 0x051b, Effect: operation.Write, Status: 201, Route: "POST " + route + "/topics/{topic}/prepared", Summary: "Prepare messages",
		Text:  "Nobody sees them until they are committed. After 6 s the producer group is asked what became of them, up to 15 times; they are kept for 7 days.",
		Needs: func(r *PublishRequest) []auth.Demand { return onTopic(auth.Write, r.Topic) },
	}
	Finish = operation.Call[FinishRequest, Published]{
		Name: "mq.finish", Joins: true, Method: 0x051c, Effect: operation.Write, Route: "POST " + route + "/topics/{topic}/prepared/{outcome}", Summary: "Commit or roll back prepared messages",
		Text: "The outcome is commit or rollback.", Needs: func(r *FinishRequest) []auth.Demand { return onTopic(auth.Write, r.Topic) },
	}
	ListPrepared = operation.Call[PreparedRequest, MessageList]{
		Name: "mq.prepared_list", Method: 0x051d, Route: "GET " + route + "/topics/{topic}/prepared", Summary: "List prepared messages",
		Text: "With asked, those that the producer group is asked about.", Needs: func(r *PreparedRequest) []auth.Demand { return onTopic(auth.Read, r.Topic) },
	}
	WatchPrepared = operation.Stream[PreparedRequest, MessageList]{
		Name: "mq.prepared_watch", Method: 0x051e, Route: "GET " + route + "/topics/{topic}/prepared", Summary: "Wait to be asked about prepared messages",
		Needs: func(r *PreparedRequest) []auth.Demand { return onTopic(auth.Read, r.Topic) },
	}
	Subscribe = operation.Stream[SubscribeRequest, Taken]{
		Name: "mq.subscribe", Method: 0x0520, Route: "GET " + route + "/queues/{queue}/subscription", Summary: "Take messages as they come",
		Text: "At most prefetch are with the caller at a time: acknowledged ones make room.",
		Needs: func(r *SubscribeRequest) []auth.Demand {
			return []auth.Demand{{Action: auth.Read, Resource: queue(r.Queue)}, {Action: auth.Write, Resource: queue(r.Queue)}}
		},
	}
)

func queue(name string) auth.Resource { return auth.Resource{Service: "mq", Kind: "queue", Name: name} }

func onTopic(a auth.Action, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "mq", Kind: "topic", Name: name}}}
}

func onQueue(a auth.Action, name string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: queue(name)}}
}

// toRemove is for deleting a topic, queue or group. The right to write includes delete, and every
// producer and worker has it, so this needs admin too.
func toRemove(on func(auth.Action, string) []auth.Demand, name string) []auth.Demand {
	return append(on(auth.Admin, name), on(auth.Delete, name)...)
}

func onBoth(b *Binding) []auth.Demand {
	return append(onTopic(auth.Read, b.Topic), onQueue(auth.Admin, b.Queue)...)
}
