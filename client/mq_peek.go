package client

import (
	"cmp"
	"context"

	"nekoq/mq/api"
)

// PeekMessages selects the messages of [MQ.Peek]. The fields that matter:
//
//	Queue string // required
//	Group string // the consumer group; "" for the queue's default group
//	State string // ready, running, retrying, blocked, delayed or dead; "" for all
//	Query string // words that the message or its last error must contain
//	ID    string // a single message
//	Limit int    // the maximum number of messages; 0 for 100
type PeekMessages = api.PeekRequest

// defaultPeekLimit is the number of messages that Peek returns if the request has no limit.
const defaultPeekLimit = 100

// Peek returns messages of a queue without receiving them. Each has its State, the time Since which it has been in
// that state, and its LastError. Queued messages come first, in delivery order, and then delayed ones and dead letters.
func (m MQ) Peek(ctx context.Context, r PeekMessages) ([]Message, error) {
	limit := cmp.Or(r.Limit, defaultPeekLimit)
	r.State = cmp.Or(r.State, api.AllStates)
	r.Limit = min(r.Limit, 0) // the server chooses the size of a page, and rejects a negative limit

	var messages []Message
	for {
		page, err := Call(ctx, m.c, &api.Peek, &r)
		if err != nil {
			return nil, err
		}

		messages = append(messages, page.Messages...)
		if len(messages) >= limit || page.NextPageToken == "" {
			return messages[:min(len(messages), limit)], nil
		}
		r.PageToken = page.NextPageToken
	}
}

// Retry is [GroupMessages.Retry] for the queue's default group.
func (m MQ) Retry(ctx context.Context, queue string, ids ...string) (uint64, error) {
	return m.InGroup("").Retry(ctx, queue, ids...)
}

// Reject is [GroupMessages.Reject] for the queue's default group.
func (m MQ) Reject(ctx context.Context, queue string, ids ...string) (uint64, error) {
	return m.InGroup("").Reject(ctx, queue, ids...)
}

// GroupMessages acts on the messages of one consumer group by their IDs.
type GroupMessages struct {
	c     *Client
	group string
}

// InGroup selects a named consumer group for Retry and Reject.
func (m MQ) InGroup(group string) GroupMessages { return GroupMessages{m.c, group} }

// Retry delivers messages now that are retrying, delayed or dead, and returns how many of ids are then ready. It
// skips those that are running, blocked or gone, and dead letters for which the queue has no room. With a single ID,
// that is an error.
func (g GroupMessages) Retry(ctx context.Context, queue string, ids ...string) (uint64, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	settled, err := value(Call(ctx, g.c, &api.RetryByID, &api.RetryRequest{Queue: queue, Group: g.group, IDs: ids}))
	return settled.Messages, err
}

// Reject makes messages dead letters, and returns their number. It skips those that are running or gone. With a
// single ID, that is an error. A queue that drops its dead letters deletes the messages.
func (g GroupMessages) Reject(ctx context.Context, queue string, ids ...string) (uint64, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	settled, err := value(Call(ctx, g.c, &api.RejectByID, &api.RejectRequest{Queue: queue, Group: g.group, IDs: ids}))
	return settled.Messages, err
}
