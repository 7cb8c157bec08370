package client

import (
	"context"
	"time"

	"nekoq/mq/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// The words of messages.
type (
	Topic     = api.Topic
	TopicSpec = api.TopicSpec
	Queue     = api.Queue
	QueueSpec = api.QueueSpec
	// QueueGroup is a subscribe group: its members share the messages of a queue.
	QueueGroup = api.Group
	Binding    = api.Binding

	NewMessage    = api.NewMessage
	Message       = api.Message
	MessageHeader = api.Header
	Published     = api.Published
	// Publication is a publish with all that one can say of it, such as a delay.
	Publication = api.PublishRequest

	TakeMessages    = api.TakeRequest
	SettleMessages  = api.SettleRequest
	RefusedReceipt  = api.Refused
	SeekMessages    = api.SeekRequest
	RedriveMessages = api.RedriveRequest
)

// MQ is messages: topics, and queues that get what is published to them.
type MQ struct{ c *Client }

// MQ is messages: topics, and queues that get what is published to them.
func (c *Client) MQ() MQ { return MQ{c} }

// NewMessageOf makes a message of a key, which bindings are matched with, and its content.
func NewMessageOf(key string, content []byte) NewMessage {
	return NewMessage{Key: key, Content: api.Content{Data: content}}
}

// Publish stores messages for the queues that are bound to the topic: all or none. Their ids
// come back in the same order. Goroutines that publish to a topic at the same time share requests.
func (m MQ) Publish(ctx context.Context, topic string, messages ...NewMessage) (Published, error) {
	return m.Send(ctx, Publication{Topic: topic, Messages: messages})
}

// Send is Publish with a delay, a time or a publish group.
func (m MQ) Send(ctx context.Context, p Publication) (Published, error) {
	return m.c.publisher.publish(ctx, p.WithTrace(Traceparent(ctx)))
}

// Cancel cancels a delayed message. That it was delivered already is not_found.
func (m MQ) Cancel(ctx context.Context, topic, id string) error {
	_, err := Call(ctx, m.c, &api.Cancel, &api.CancelRequest{Topic: topic, ID: id})
	return err
}

// Prepare stores messages that nobody sees until Commit; Rollback drops them. The topic must
// be an exactly_once one.
func (m MQ) Prepare(ctx context.Context, p Publication) (Published, error) {
	return value(Call(ctx, m.c, &api.Prepare, p.WithTrace(Traceparent(ctx))))
}

// Commit publishes prepared messages.
func (m MQ) Commit(ctx context.Context, topic string, ids ...string) (Published, error) {
	return value(Call(ctx, m.c, &api.Finish, &api.FinishRequest{Topic: topic, Outcome: "commit", IDs: ids}))
}

// Rollback drops prepared messages.
func (m MQ) Rollback(ctx context.Context, topic string, ids ...string) error {
	_, err := Call(ctx, m.c, &api.Finish, &api.FinishRequest{Topic: topic, Outcome: "rollback", IDs: ids})
	return err
}

// Take gives messages of a queue, and waits for the first one as long as r says. Settle them
// in time, or others get them again. Subscribe does that by itself.
func (m MQ) Take(ctx context.Context, r TakeMessages) ([]Message, error) {
	if _, bounded := ctx.Deadline(); !bounded && r.Wait > 0 {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, time.Duration(r.Wait)+m.c.cfg.Timeout)
		defer stop()
	}
	taken, err := value(Call(ctx, m.c, &api.Take, &r))
	return taken.Messages, err
}

// Ack says that messages of a queue are done. It fails if one of them is another worker's by
// now.
func (m MQ) Ack(ctx context.Context, queue string, messages ...Message) error {
	r := SettleMessages{Queue: queue, Action: api.Ack, Receipts: make([]string, len(messages))}
	for i := range messages {
		r.Receipts[i] = messages[i].Receipt
	}
	refused, err := m.Settle(ctx, r)
	if err == nil && len(refused) > 0 {
		err = errs.New(errs.Code(refused[0].Code), "%d of %d messages were not acknowledged: they were redelivered to other consumers or are already settled", len(refused), len(messages))
	}
	return err
}

// Settle says what became of messages. Receipts that do not count come back; of a single one
// it is an error.
func (m MQ) Settle(ctx context.Context, r SettleMessages) ([]RefusedReceipt, error) {
	settled, err := value(Call(ctx, m.c, &api.Settle, &r))
	return settled.Refused, err
}

// CreateTopic makes a topic. That it exists with the same definition is no error.
func (m MQ) CreateTopic(ctx context.Context, name string, spec TopicSpec) (Topic, error) {
	return value(Call(ctx, m.c, &api.SetTopic, &api.SetTopicRequest{Topic: name, TopicSpec: spec}))
}

// UpdateTopic gives the topic that is at this revision another definition.
func (m MQ) UpdateTopic(ctx context.Context, name string, revision uint64, spec TopicSpec) (Topic, error) {
	return value(Call(ctx, m.c, &api.SetTopic, &api.SetTopicRequest{Topic: name, TopicSpec: spec, IfRevision: &revision}))
}

// GetTopic gives a topic.
func (m MQ) GetTopic(ctx context.Context, name string) (Topic, error) {
	return value(Call(ctx, m.c, &api.GetTopic, &api.GetTopicRequest{Topic: name}))
}

// Topics gives the topics whose names begin with prefix.
func (m MQ) Topics(ctx context.Context, prefix string) (all []Topic, err error) {
	pages := paginate(ctx, m.c, &api.ListTopics, &api.ListTopicsRequest{Prefix: prefix}, func(r *api.ListTopicsRequest, a *api.TopicList) bool {
		r.Page = operation.Page{PageToken: a.NextPageToken}
		return a.NextPageToken != ""
	})
	for page, err := range pages {
		if err != nil {
			return nil, err
		}
		all = append(all, page.Topics...)
	}
	return all, nil
}

// DeleteTopic deletes a topic with its bindings. Queues keep what they have.
func (m MQ) DeleteTopic(ctx context.Context, name string) error {
	_, err := Call(ctx, m.c, &api.DeleteTopic, &api.DeleteTopicRequest{Topic: name})
	return err
}

// CreateQueue makes a queue. That it exists with the same definition is no error.
func (m MQ) CreateQueue(ctx context.Context, name string, spec QueueSpec) (Queue, error) {
	return value(Call(ctx, m.c, &api.SetQueue, &api.SetQueueRequest{Queue: name, QueueSpec: spec}))
}

// UpdateQueue gives the queue that is at this revision another definition.
func (m MQ) UpdateQueue(ctx context.Context, name string, revision uint64, spec QueueSpec) (Queue, error) {
	return value(Call(ctx, m.c, &api.SetQueue, &api.SetQueueRequest{Queue: name, QueueSpec: spec, IfRevision: &revision}))
}

// GetQueue gives a queue with its groups and their figures.
func (m MQ) GetQueue(ctx context.Context, name string) (Queue, error) {
	return value(Call(ctx, m.c, &api.GetQueue, &api.GetQueueRequest{Queue: name}))
}

// Queues gives the queues whose names begin with prefix.
func (m MQ) Queues(ctx context.Context, prefix string) (all []Queue, err error) {
	pages := paginate(ctx, m.c, &api.ListQueues, &api.ListQueuesRequest{Prefix: prefix}, func(r *api.ListQueuesRequest, a *api.QueueList) bool {
		r.Page = operation.Page{PageToken: a.NextPageToken}
		return a.NextPageToken != ""
	})
	for page, err := range pages {
		if err != nil {
			return nil, err
		}
		all = append(all, page.Queues...)
	}
	return all, nil
}

// DeleteQueue deletes a queue with its groups, bindings and messages.
func (m MQ) DeleteQueue(ctx context.Context, name string) error {
	_, err := Call(ctx, m.c, &api.DeleteQueue, &api.DeleteQueueRequest{Queue: name})
	return err
}

// CreateGroup makes a subscribe group, which gets the messages from now on.
func (m MQ) CreateGroup(ctx context.Context, queue, group string) (QueueGroup, error) {
	return value(Call(ctx, m.c, &api.SetGroup, &api.SetGroupRequest{Queue: queue, Group: group}))
}

// PauseGroup has a group give no messages out, or do so again.
func (m MQ) PauseGroup(ctx context.Context, queue, group string, paused bool) (QueueGroup, error) {
	return value(Call(ctx, m.c, &api.SetGroup, &api.SetGroupRequest{Queue: queue, Group: group, Paused: &paused}))
}

// DeleteGroup deletes a subscribe group with its messages.
func (m MQ) DeleteGroup(ctx context.Context, queue, group string) error {
	_, err := Call(ctx, m.c, &api.DeleteGroup, &api.DeleteGroupRequest{Queue: queue, Group: group})
	return err
}

// Bind has a queue get messages of a topic.
func (m MQ) Bind(ctx context.Context, b Binding) (Binding, error) {
	return value(Call(ctx, m.c, &api.Bind, &b))
}

// Unbind takes a binding away, named as it was made.
func (m MQ) Unbind(ctx context.Context, b Binding) error {
	_, err := Call(ctx, m.c, &api.Unbind, &api.UnbindRequest{Binding: b})
	return err
}

// Bindings gives those of a topic, a queue, both, or all with "".
func (m MQ) Bindings(ctx context.Context, topic, queue string) ([]Binding, error) {
	all, err := value(Call(ctx, m.c, &api.ListBindings, &api.ListBindingsRequest{Topic: topic, Queue: queue}))
	return all.Bindings, err
}

// Seek has a group read again what a topic keeps, or go on from somewhere else. It gives the
// number of messages that were put back or dropped.
func (m MQ) Seek(ctx context.Context, r SeekMessages) (uint64, error) {
	moved, err := value(Call(ctx, m.c, &api.Seek, &r))
	return moved.Messages, err
}

// Redrive delivers dead letters again.
func (m MQ) Redrive(ctx context.Context, r RedriveMessages) (uint64, error) {
	moved, err := value(Call(ctx, m.c, &api.Redrive, &r))
	return moved.Messages, err
}

// Purge deletes the messages of a group, but for those that somebody holds.
func (m MQ) Purge(ctx context.Context, queue, group string) (uint64, error) {
	moved, err := value(Call(ctx, m.c, &api.Purge, &api.PurgeRequest{Queue: queue, Group: group}))
	return moved.Messages, err
}
