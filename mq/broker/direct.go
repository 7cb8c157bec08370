package broker

import (
	"context"
	"errors"
	"strconv"

	"github.com/nats-io/nats.go"

	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/grant"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
)

// Send implements mq.Network.
func (d *Door) Send(root string, m *api.NewMessage) error {
	current := d.running.CurrentInstance()
	if current == nil {
		return embedded.ErrNotStarted
	}
	d.access.CatchUp()
	return sendError(current.Conn.PublishMsg(d.encoder.Encode(root, m)))
}

func sendError(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, nats.ErrMaxPayload) {
		return errs.New(errs.TooLarge, "the message exceeds mq.max_message_bytes; send a smaller one").Wrap(err)
	}
	return errs.New(errs.Unavailable, "the NATS listener of this node did not accept the message: %v; try another node", err).Wrap(err)
}

// Listen implements mq.Network.
func (d *Door) Listen(subject, group string, handle func(*api.Message)) (unsubscribe func(), err error) {
	current := d.running.CurrentInstance()
	if current == nil {
		return nil, embedded.ErrNotStarted
	}
	if protocol.IsInbox(subject) {
		return nil, errs.Invalid("subject", subject, "a subject that is not an inbox")
	}
	sub, err := current.Conn.QueueSubscribe(subject, group, func(m *nats.Msg) {
		topic, key := protocol.CutTopic(m.Subject)
		headers, content := protocol.DecodeFromTopic(m.Header, m.Data)
		handle(&api.Message{Topic: topic, Key: key, UniqueID: m.Header.Get(protocol.HeaderID), Headers: headers, ReplyTo: m.Reply, Content: content})
	})
	if err != nil {
		return nil, err
	}
	return func() { _ = sub.Unsubscribe() }, current.Conn.Flush() // Unsubscribe fails only if the connection is closed
}

// Request implements mq.Network.
func (d *Door) Request(ctx context.Context, root string, m *api.NewMessage, maxReplies int) ([]api.Answer, error) {
	current := d.running.CurrentInstance()
	if current == nil {
		return nil, embedded.ErrNotStarted
	}
	d.access.CatchUp()
	request := protocol.NATSMessage(root, m)
	var replies []api.Answer
	if maxReplies == 1 {
		reply, err := current.Conn.RequestMsgWithContext(ctx, request)
		if err != nil {
			return nil, requestError(request.Subject, err)
		}
		return append(replies, decodeReply(reply)), nil
	}

	request.Reply = current.Conn.NewInbox()
	sub, err := current.Conn.SubscribeSync(request.Reply)
	if err != nil {
		return nil, sendError(err)
	}
	defer func() { _ = sub.Unsubscribe() }() // fails only if the connection is closed
	if err := current.Conn.PublishMsg(request); err != nil {
		return nil, sendError(err)
	}
	tracker := replyTracker{pendingNodes: current.Server.NumRemotes() + 1}
	size := 0
	for (maxReplies == mq.Everybody && !tracker.isComplete(len(replies))) || len(replies) < maxReplies {
		reply, err := sub.NextMsgWithContext(ctx)
		if err != nil && len(replies) > 0 && errors.Is(err, context.DeadlineExceeded) {
			break
		}
		if err != nil {
			return nil, requestError(request.Subject, err)
		}
		if size += reply.Size(); size > operation.MaxResponseBytes {
			return nil, operation.ResponseTooLarge(operation.MaxResponseBytes, "the request was delivered; ask for fewer replies")
		}
		if err := memory.Reserve(ctx, reply.Size()); err != nil {
			return nil, errs.New(errs.OutcomeUnknown, "the request was delivered, but there is not enough memory for its replies").Wrap(err)
		}
		if !tracker.recordCount(reply) {
			replies = append(replies, decodeReply(reply))
		}
	}
	if len(replies) == 0 {
		return nil, requestError(request.Subject, nats.ErrNoResponders)
	}
	return replies, nil
}

// replyTracker determines how many replies to expect for a request to all members (mq.Everybody). Each
// node reports how many of its own members received the request.
type replyTracker struct{ pendingNodes, members int }

// recordCount records m if it is a node's member count, and reports whether it was.
func (t *replyTracker) recordCount(m *nats.Msg) bool {
	n, err := strconv.Atoi(m.Header.Get(mq.AskedHeader))
	if err != nil {
		return false
	}
	t.pendingNodes--
	t.members += n
	return true
}

// isComplete reports whether every node has sent its count and every member has replied.
func (t *replyTracker) isComplete(replies int) bool {
	return t.pendingNodes <= 0 && replies >= t.members
}

func decodeReply(m *nats.Msg) api.Answer {
	return api.Answer{Headers: protocol.HeadersOf(m.Header), Content: api.ContentOf(m.Data)}
}

func requestError(subject string, err error) error {
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return errs.New(errs.FailedPrecond, "no responders for %s", subject).Wrap(err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, nats.ErrTimeout):
		return errs.New(errs.DeadlineExceeded, "no reply to %s before the timeout; the request may still be in progress", subject).Wrap(err)
	case errors.Is(err, context.Canceled):
		return err
	}
	return sendError(err)
}

// ShowEvent implements mq.Network.
func (d *Door) ShowEvent(topic string, m *api.NewMessage) {
	b := d.running.CurrentBridge()
	if out := d.eventCopy(b, topic, m); out != nil {
		d.access.CatchUp()
		_ = b.Conn.PublishMsg(out) // subscribers get it at most once
	}
}

// HasEventSubscribers implements mq.Network.
func (d *Door) HasEventSubscribers(topic string, m *api.NewMessage) bool {
	b := d.running.CurrentBridge()
	out := d.eventCopy(b, topic, m)
	return out != nil && b.HasSubscribers(out.Subject)
}

// eventCopy returns the copy of a CloudEvent for the topic's subscribers, or nil if this node sends none.
func (d *Door) eventCopy(b *bridge.Bridge, topic string, m *api.NewMessage) *nats.Msg {
	if b == nil || d.deps.MQTT.Listen == "" {
		return nil
	}

	out := d.encoder.Encode(topology.RootOf(topic), m)
	out.Reply = ""
	if !protocol.IsStoredEventCopy(out) || b.TopicOf(out.Subject) != topic {
		return nil
	}
	return out
}

// CheckReplies rejects messages from other listeners whose reply subject the caller may not publish
// to: a subscriber would respond there with its own permissions.
func (d *Door) CheckReplies(ctx context.Context, messages []api.NewMessage) error {
	var g *grant.Grant
	for i := range messages {
		reply := messages[i].ReplyTo
		if reply == "" || protocol.IsInbox(reply) || !d.access.IsEnforced() {
			continue
		}

		if g == nil {
			g = d.grants.Issue(ctx, auth.FromContext(ctx))
		}
		if !g.MayPublish(reply) {
			return errs.New(errs.Forbidden,
				"reply_to: %s may not publish to %q; use a subject under _INBOX, or a subject of a topic that you may write", g.User, reply).
				With(errs.Detail{Field: "reply_to", Value: reply})
		}
	}
	return nil
}

// AwaitTopic implements mq.Network.
func (d *Door) AwaitTopic(ctx context.Context, name string) {
	if b := d.running.CurrentBridge(); b != nil && mqtttopic.IsLevel(name) {
		b.AwaitTopic(ctx, name)
	}
}
