package client

import (
	"context"
	"time"

	"nekoq/mq/api"
)

type (
	// CallTopic is a request to the responders of a subject.
	CallTopic = api.CallRequest
	// AskMembers is a request to all members of a consumer group.
	AskMembers = api.AskRequest
	// MessageAnswer is one reply to Call or Ask.
	MessageAnswer = api.Answer
)

// Call sends a request on a subject of an at_most_once topic, and waits for replies. If the subject has
// no responder, it fails immediately with the code failed_precondition.
func (m MQ) Call(ctx context.Context, r CallTopic) ([]MessageAnswer, error) {
	ctx, stop := m.c.withWaitTimeout(ctx, r.Waits())
	defer stop()
	r.Headers = r.Headers.WithTrace(Traceparent(ctx))
	resp, err := value(Call(ctx, m.c, &api.CallTopic, &r))
	return resp.Answers, err
}

// Ask sends a request to every member of a consumer group that is waiting for messages, on any node. It
// returns when all have replied, or at the timeout with the replies received so far.
func (m MQ) Ask(ctx context.Context, r AskMembers) ([]MessageAnswer, error) {
	ctx, stop := m.c.withWaitTimeout(ctx, r.Waits())
	defer stop()
	r.Headers = r.Headers.WithTrace(Traceparent(ctx))
	resp, err := value(Call(ctx, m.c, &api.Ask, &r))
	return resp.Answers, err
}

// Reply responds to a message sent by Call or Ask. Such a message has ReplyTo set.
func (m MQ) Reply(ctx context.Context, to *Message, content []byte) error {
	_, err := Call(ctx, m.c, &api.Reply, &api.ReplyRequest{ReplyTo: to.ReplyTo, Content: api.Content{Data: content}})
	return err
}

// withWaitTimeout gives a context without a deadline a timeout of wait plus Config.Timeout.
func (c *Client) withWaitTimeout(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, wait+c.cfg.Timeout)
}
