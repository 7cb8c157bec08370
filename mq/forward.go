package mq

import (
	"context"
	"slices"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// Forward publishes the records of a pipeline. Those that were read as AMQP messages are stored as such again.
func (s *Service) Forward(ctx context.Context, req *api.ForwardRequest) (*api.Published, error) {
	publish := &api.PublishRequest{Topic: req.Topic, Messages: req.Messages}
	if req.Queue != "" {
		if err := api.CheckResourceName("queue", req.Queue); err != nil {
			return nil, err
		}
		exchange, key := vhost.Cut(req.Queue)
		publish = &api.PublishRequest{Topic: exchange, Messages: slices.Clone(req.Messages)}
		for i := range publish.Messages {
			publish.Messages[i].Key = key
		}
	} else if topology.IsDefaultExchange(req.Topic) { // the default exchange needs a permission on the queue
		return nil, topology.NotFound("topic", req.Topic)
	}

	if len(req.Originals) > len(req.Messages) {
		return nil, errs.Invalid("originals", len(req.Originals), "at most one for each message")
	}
	originals := make([]*stored.Original, len(req.Messages))
	for i := range req.Originals {
		originals[i] = originalOf(s.auth, &req.Originals[i], &req.Messages[i])
	}
	return s.submitPublish(ctx, queuetable.KindPublish, publish, originals)
}

// originalOf returns what m inherits, or nil. Consumers trust that user_id names the author, so a message loses it
// when another user edits it. Without authentication, anybody may send any user_id.
func originalOf(authorizer auth.Authorizer, o *api.Original, m *api.NewMessage) *stored.Original {
	if len(o.Properties) == 0 {
		return nil
	}

	before := o.Headers
	if len(before) == 0 {
		before = m.Headers
	}
	properties, _ := content.ParseProperties(o.Properties) // Inherit rejects malformed ones
	isEditedByOther := o.Edited && o.Editor != string(properties[content.UserID])
	return &stored.Original{
		Properties: o.Properties,
		Headers:    storedHeaders(before),
		OmitUserID: isEditedByOther && !auth.AllowsAll(authorizer),
	}
}

func storedHeaders(from api.Headers) []stored.Header {
	headers := make([]stored.Header, len(from))
	for i, h := range from {
		headers[i] = stored.Header(h)
	}
	return headers
}

// forwardingAllowance is how much a forwarded message may grow by what AMQP consumers do not see.
const forwardingAllowance = 8 << 10

// encodeForPublish validates a message, which may have an original. It returns its stored encoding, and the size
// that counts toward the limits. As in basic.publish, that of a forwarded message is what AMQP carries.
func encodeForPublish(topic string, m *api.NewMessage, rules messageRules, original *stored.Original) (encoded []byte, size int, err error) {
	if original == nil {
		encoded, err = encodeMessage(m, rules)
		return encoded, len(encoded), err
	}

	message, err := toStoredMessage(m, amqpRules)
	if err != nil {
		return nil, 0, err
	}
	if err := message.Inherit(topic, *original); err != nil {
		return nil, 0, err
	}
	if topology.IsDefaultExchange(topic) { // CC would name further queues, for which no permission was checked
		message.AMQP.CC = nil
		message.AMQP.BCC = nil
	}

	encoded = stored.EncodeMessage(&message)
	amqpSize := len(message.Key) + len(message.AMQP.Properties) + len(message.Data)
	return encoded, max(amqpSize, len(encoded)-forwardingAllowance), nil
}

// encodeReplacement validates the message that replaces the one dead letter of a request, and returns its stored
// encoding. The replacement of an AMQP message inherits what text headers cannot express.
func encodeReplacement(ctx context.Context, s *Service, req *api.RedriveRequest) ([]byte, error) {
	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	letter, err := findDeadMessage(view, req)
	if err != nil {
		return nil, err
	}
	if letter.AMQP == nil {
		// The dead letter may have come through an exchange, which accepts more keys and priorities than its queue.
		rules := s.rulesOfQueue(req.Queue)
		if req.Message.Key == letter.Key && req.Message.Priority == int(letter.Priority) {
			rules = amqpRules
		}
		return encodeMessage(req.Message, rules)
	}

	message, err := toStoredMessage(req.Message, amqpRules)
	if err != nil {
		return nil, err
	}
	edit := api.Original{Properties: letter.AMQP.Properties, Edited: true, Editor: auth.FromContext(ctx).Name}
	original := originalOf(s.auth, &edit, req.Message)
	original.Headers = letter.TextHeaders()
	if err := message.Inherit(letter.AMQP.Exchange, *original); err != nil {
		return nil, err
	}

	// A dead-letter exchange routes by these keys, so they stay those that the publisher was allowed to use.
	message.AMQP.CC = letter.AMQP.CC
	message.AMQP.BCC = letter.AMQP.BCC
	return stored.EncodeMessage(&message), nil
}

// findDeadMessage returns the first dead letter that a request names. It is the zero value if that is missing or
// damaged, which is left to the applier.
func findDeadMessage(view *state.View, req *api.RedriveRequest) (stored.Message, error) {
	ids, err := parseIDs(req.IDs, 1)
	if err != nil {
		return stored.Message{}, err
	}
	group, exists := topology.Read(view).GetGroup(req.Queue, req.Group)
	if !exists {
		return stored.Message{}, nil
	}
	letter, _, err := queuetable.GetDead(view, group.Number, ids[0])
	if err != nil {
		return stored.Message{}, err
	}

	if message, err := stored.DecodeMessage(letter.Message); err == nil {
		return message, nil
	}
	return stored.Message{}, nil
}
