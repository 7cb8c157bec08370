package client

import (
	"context"
	"time"

	"nekoq/mq/api"
	"nekoq/services/errs"
)

// MQ provides messaging. Producers publish to topics, bindings route the messages to queues, and
// consumers receive them from queues.
type MQ struct{ c *Client }

// MQ returns the API of messaging.
func (c *Client) MQ() MQ { return MQ{c} }

// NewMessageOf returns a message with a routing key, which bindings match, and content.
func NewMessageOf(key string, content []byte) NewMessage {
	return NewMessage{Key: key, Content: api.Content{Data: content}}
}

// Publish atomically stores messages for the queues that are bound to the topic, and returns their IDs in
// the same order. Concurrent publishes to a topic are batched automatically.
//
// A topic without retention or an alternate fails with the code no_binding until its first binding. Publish does not
// wait for that. A message that the bindings do not select is no error: see Published.Unrouted and Config.OnUnrouted.
func (m MQ) Publish(ctx context.Context, topic string, messages ...NewMessage) (Published, error) {
	return m.Send(ctx, Publication{Topic: topic, Messages: messages})
}

// Send is like Publish, but accepts options such as a delay, a delivery time or a producer group. With
// p.Queue in place of p.Topic, it is like Enqueue. A negative delay or a past time means now.
func (m MQ) Send(ctx context.Context, p Publication) (Published, error) {
	if p.Queue != "" {
		return m.sendToQueue(ctx, &p)
	}

	published, err := m.c.publisher.publish(ctx, p.WithTrace(Traceparent(ctx)))
	m.c.reportUnrouted(p.Topic, p.Messages, &published)
	return published, err
}

// Enqueue atomically stores messages in a queue without a topic, like the default exchange of AMQP. The
// messages must have no Key. The queue ignores a second message with the same ID. For a delay or a time, use Send.
// Concurrent calls for one queue are batched automatically.
func (m MQ) Enqueue(ctx context.Context, queue string, messages ...NewMessage) (Published, error) {
	if queue == "" {
		return Published{}, errs.Invalid("queue", queue, "the name of a queue")
	}
	return m.sendToQueue(ctx, &Publication{Queue: queue, Messages: messages})
}

func (m MQ) sendToQueue(ctx context.Context, p *Publication) (Published, error) {
	if p.Topic != "" || p.Producer != "" {
		return Published{}, errs.New(errs.InvalidArgument, "a publish straight to queue %q can have no topic or producer group; remove them", p.Queue)
	}
	return m.c.publisher.publish(ctx, p.WithTrace(Traceparent(ctx)))
}

// Cancel cancels a delayed message. It fails with the code not_found if the message was already delivered.
func (m MQ) Cancel(ctx context.Context, topic, id string) error {
	_, err := Call(ctx, m.c, &api.Cancel, &api.CancelRequest{Topic: topic, ID: id})
	return err
}

// CancelEnqueued is Cancel for a message that was published straight to a queue.
func (m MQ) CancelEnqueued(ctx context.Context, queue, id string) error {
	_, err := Call(ctx, m.c, &api.CancelEnqueued, &api.CancelEnqueuedRequest{Queue: queue, ID: id})
	return err
}

// Prepare stores messages that stay invisible until Commit; Rollback discards them. It requires an
// exactly_once topic.
func (m MQ) Prepare(ctx context.Context, p Publication) (Published, error) {
	if p.Queue != "" {
		return Published{}, errs.New(errs.InvalidArgument, "a message cannot be prepared straight in queue %q; use an exactly_once topic", p.Queue)
	}
	return value(Call(ctx, m.c, &api.Prepare, p.WithTrace(Traceparent(ctx))))
}

// Commit publishes prepared messages.
func (m MQ) Commit(ctx context.Context, topic string, ids ...string) (Published, error) {
	published, err := value(Call(ctx, m.c, &api.Finish, &api.FinishRequest{Topic: topic, Outcome: "commit", IDs: ids}))
	m.c.reportUnrouted(topic, nil, &published)
	return published, err
}

// Rollback drops prepared messages.
func (m MQ) Rollback(ctx context.Context, topic string, ids ...string) error {
	_, err := Call(ctx, m.c, &api.Finish, &api.FinishRequest{Topic: topic, Outcome: "rollback", IDs: ids})
	return err
}

// Take receives messages from a queue, waiting up to r.Wait for the first. The caller must Ack or Settle
// them in time, or they are redelivered. Subscribe does that automatically.
func (m MQ) Take(ctx context.Context, r TakeMessages) ([]Message, error) {
	taken, err := m.take(ctx, r)
	return taken.Messages, err
}

func (m MQ) take(ctx context.Context, r TakeMessages) (api.Taken, error) {
	if _, hasDeadline := ctx.Deadline(); !hasDeadline && r.Wait > 0 {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, time.Duration(r.Wait)+m.c.cfg.Timeout)
		defer stop()
	}

	return value(Call(ctx, m.c, &api.Take, &r))
}

// Ack acknowledges messages of a queue. It fails if one of them was redelivered to another consumer.
func (m MQ) Ack(ctx context.Context, queue string, messages ...Message) error {
	r := SettleMessages{Queue: queue, Action: api.Ack, Receipts: make([]string, len(messages))}
	for i := range messages {
		r.Receipts[i] = messages[i].Receipt
	}
	rejected, err := m.Settle(ctx, r)
	if err == nil && len(rejected) > 0 {
		err = errs.New(errs.Code(rejected[0].Code),
			"%d of %d messages were not acknowledged: they were redelivered to other consumers or are already settled",
			len(rejected), len(messages))
	}
	return err
}

// Settle reports the outcome of received messages, and returns the receipts that are no longer valid. If
// the request has only one receipt, an invalid one is returned as an error.
func (m MQ) Settle(ctx context.Context, r SettleMessages) ([]RefusedReceipt, error) {
	settled, err := value(Call(ctx, m.c, &api.Settle, &r))
	return settled.Refused, err
}

// CreateTopic creates a topic. It also succeeds if the topic exists with the same definition.
func (m MQ) CreateTopic(ctx context.Context, name string, spec TopicSpec) (Topic, error) {
	return value(Call(ctx, m.c, &api.SetTopic, &api.SetTopicRequest{Topic: name, TopicSpec: spec}))
}

// UpdateTopic replaces the definition of a topic, which must be at the given revision.
func (m MQ) UpdateTopic(ctx context.Context, name string, revision uint64, spec TopicSpec) (Topic, error) {
	return value(Call(ctx, m.c, &api.SetTopic, &api.SetTopicRequest{Topic: name, TopicSpec: spec, IfRevision: &revision}))
}

// GetTopic returns a topic.
func (m MQ) GetTopic(ctx context.Context, name string) (Topic, error) {
	return value(Call(ctx, m.c, &api.GetTopic, &api.GetTopicRequest{Topic: name}))
}

// Topics returns the topics whose names begin with prefix.
func (m MQ) Topics(ctx context.Context, prefix string) ([]Topic, error) {
	r := api.ListTopicsRequest{Prefix: prefix}
	return appendPages(ctx, m.c, nil, &api.ListTopics, &r, &r.Page, func(l *api.TopicList) ([]Topic, string) {
		return l.Topics, l.NextPageToken
	})
}

// DeleteTopic deletes a topic and its bindings. Queues keep their messages.
func (m MQ) DeleteTopic(ctx context.Context, name string) error {
	_, err := Call(ctx, m.c, &api.DeleteTopic, &api.DeleteTopicRequest{Topic: name})
	return err
}

// CreateQueue creates a queue. It also succeeds if the queue exists with the same definition.
func (m MQ) CreateQueue(ctx context.Context, name string, spec QueueSpec) (Queue, error) {
	return value(Call(ctx, m.c, &api.SetQueue, &api.SetQueueRequest{Queue: name, QueueSpec: spec}))
}

// UpdateQueue replaces the definition of a queue, which must be at the given revision.
func (m MQ) UpdateQueue(ctx context.Context, name string, revision uint64, spec QueueSpec) (Queue, error) {
	return value(Call(ctx, m.c, &api.SetQueue, &api.SetQueueRequest{Queue: name, QueueSpec: spec, IfRevision: &revision}))
}

// GetQueue returns a queue with its consumer groups and their statistics.
func (m MQ) GetQueue(ctx context.Context, name string) (Queue, error) {
	return value(Call(ctx, m.c, &api.GetQueue, &api.GetQueueRequest{Queue: name}))
}

// Queues returns the queues whose names begin with prefix.
func (m MQ) Queues(ctx context.Context, prefix string) ([]Queue, error) {
	r := api.ListQueuesRequest{Prefix: prefix}
	return appendPages(ctx, m.c, nil, &api.ListQueues, &r, &r.Page, func(l *api.QueueList) ([]Queue, string) {
		return l.Queues, l.NextPageToken
	})
}

// DeleteQueue deletes a queue with its groups, bindings and messages.
func (m MQ) DeleteQueue(ctx context.Context, name string) error {
	_, err := Call(ctx, m.c, &api.DeleteQueue, &api.DeleteQueueRequest{Queue: name})
	return err
}

// PauseQueue stops all deliveries of a queue. It still accepts publishes and acknowledgements, and its consumers wait.
func (m MQ) PauseQueue(ctx context.Context, name string) (Queue, error) {
	return value(Call(ctx, m.c, &api.PauseQueue, &api.PauseQueueRequest{Queue: name}))
}

// ResumeQueue ends the pause of a queue.
func (m MQ) ResumeQueue(ctx context.Context, name string) (Queue, error) {
	return value(Call(ctx, m.c, &api.ResumeQueue, &api.PauseQueueRequest{Queue: name}))
}

// CreateGroup creates a consumer group, which receives the messages published from now on.
func (m MQ) CreateGroup(ctx context.Context, queue, group string) (QueueGroup, error) {
	return value(Call(ctx, m.c, &api.SetGroup, &api.SetGroupRequest{Queue: queue, Group: group}))
}

// PauseGroup pauses or resumes delivery to a consumer group. It fails with the code not_found if there is no such group.
func (m MQ) PauseGroup(ctx context.Context, queue, group string, paused bool) (QueueGroup, error) {
	return value(Call(ctx, m.c, &api.SetGroup, &api.SetGroupRequest{Queue: queue, Group: group, Paused: &paused}))
}

// DeleteGroup deletes a consumer group and its messages.
func (m MQ) DeleteGroup(ctx context.Context, queue, group string) error {
	_, err := Call(ctx, m.c, &api.DeleteGroup, &api.DeleteGroupRequest{Queue: queue, Group: group})
	return err
}

// Bind routes messages of a topic to a queue.
func (m MQ) Bind(ctx context.Context, b Binding) (Binding, error) {
	return value(Call(ctx, m.c, &api.Bind, &b))
}

// Unbind removes a binding. b must be the same as in the call of Bind, or come from Bindings.
func (m MQ) Unbind(ctx context.Context, b Binding) error {
	if b.AMQP.Type == "" {
		b.ID = "" // the other fields identify it in every cluster version
	} else {
		b = Binding{Topic: b.Topic, Queue: b.Queue, Destination: b.Destination, ID: b.ID}
	}
	_, err := Call(ctx, m.c, &api.Unbind, &api.UnbindRequest{Binding: b})
	return err
}

// Bindings returns the bindings between a topic and a queue. An empty name matches all.
func (m MQ) Bindings(ctx context.Context, topic, queue string) ([]Binding, error) {
	all, err := value(Call(ctx, m.c, &api.ListBindings, &api.ListBindingsRequest{Topic: topic, Queue: queue}))
	return all.Bindings, err
}

// Seek replays the messages that a topic retains into a consumer group. The group keeps its earlier messages,
// unless r.Skip is set. Seek returns the number of messages that were requeued or skipped.
func (m MQ) Seek(ctx context.Context, r SeekMessages) (uint64, error) {
	moved, err := value(Call(ctx, m.c, &api.Seek, &r))
	return moved.Messages, err
}

// Redrive delivers dead letters again, and returns their number. r needs either IDs or All, so an empty list of IDs
// is an error. Each dead letter is redriven once, even if it fails again while the call runs.
func (m MQ) Redrive(ctx context.Context, r RedriveMessages) (uint64, error) {
	if err := api.CheckSelection(r.IDs, r.All); err != nil {
		return 0, err
	}

	moved, err := value(Call(ctx, m.c, &api.Redrive, &r))
	return moved.Messages, err
}

// Purge deletes the ready, retrying and blocked messages of a consumer group, and returns their number.
func (m MQ) Purge(ctx context.Context, queue, group string) (uint64, error) {
	moved, err := value(Call(ctx, m.c, &api.Purge, &api.PurgeRequest{Queue: queue, Group: group}))
	return moved.Messages, err
}

// PurgeLog deletes all messages of an event log, and returns their number.
func (m MQ) PurgeLog(ctx context.Context, topic string) (uint64, error) {
	moved, err := value(Call(ctx, m.c, &api.PurgeLog, &api.PurgeLogRequest{Topic: topic}))
	return moved.Messages, err
}
