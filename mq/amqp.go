package mq

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
)

// GetAMQP returns the address of this node's AMQP listener.
func (s *Service) GetAMQP(context.Context, *api.AMQPRequest) (*api.AMQPListener, error) {
	listener := &api.AMQPListener{Node: s.replica.NodeID()}
	if s.amqpAddr == nil {
		return listener, nil
	}
	if addr := s.amqpAddr(); addr != nil {
		listener.Address = addr.String()
	}
	return listener, nil
}

func toAPIExchange(e *topology.Exchange, policy string) *api.Exchange {
	if e == nil {
		return nil
	}

	out := &api.Exchange{Type: e.DeclaredType(), Durable: e.Durable, AutoDelete: e.AutoDelete, Internal: e.Internal, PolicyName: policy}
	if arguments := tableJSON(e.DeclaredArguments()); arguments != nil {
		out.Arguments = &arguments
	}
	return out
}

func toAPIAMQPQueue(queue *topology.Queue) *api.AMQPQueue {
	q := queue.AMQP
	if q == nil {
		return nil
	}

	out := &api.AMQPQueue{
		Durable: q.Durable, Exclusive: q.Owner != topology.Client{}, AutoDelete: q.AutoDelete, Arguments: tableJSON(q.Arguments),
		MaxLength: q.MaxLength, MaxLengthBytes: q.MaxLengthBytes, DeadLetterExchange: q.DeadLetterExchange, Policy: tableJSON(queue.Policy),
		Settings: tableJSON(declaration.SettingsOf(q)), PolicyName: queue.Applied.Name, OperatorPolicyName: queue.Applied.Operator,
	}
	if queue.Applied.Definition != "" {
		out.PolicyDefinition = json.RawMessage(queue.Applied.Definition)
	}
	if q.MaxLength != nil || q.MaxLengthBytes != nil {
		out.Overflow = topology.OverflowNames[q.Overflow]
	}
	if q.MessageTTL != nil {
		out.MessageTTL = new(operation.Duration(record.Duration(*q.MessageTTL)))
	}
	return out
}

// applyAMQPDefaults keeps an update from giving a declared queue the default limits of other queues.
func (s *Service) applyAMQPDefaults(ctx context.Context, req *api.SetQueueRequest, spec *topology.QueueSpec) error {
	topo, err := s.linearizableTopology(ctx)
	if err != nil {
		return err
	}
	current, _ := topo.GetQueue(req.Queue)
	if current.AMQP == nil {
		return nil
	}

	if req.MaxBytes == 0 {
		spec.MaxBytes = current.MaxBytes
	}
	if req.MaxDeliveries == 0 {
		spec.MaxDeliveries = current.MaxDeliveries
	}
	if _, limited := current.EffectiveArguments().Get("x-delivery-limit"); limited && current.IsConfigured() && spec.MaxDeliveries != current.MaxDeliveries {
		return errs.New(errs.FailedPrecond, "max_deliveries: queue %q has a delivery-limit; change that in its settings or its policy", req.Queue)
	}
	if req.DeadLetters == "" {
		spec.DropDead = current.DropDead
	}
	return nil
}

// tableJSON returns t as a JSON object, or nil if it is empty.
func tableJSON(t content.Table) json.RawMessage {
	if len(t) == 0 {
		return nil
	}
	return json.RawMessage(content.Nested(t).Text())
}

// propertiesJSON returns the AMQP properties of a stored message, or nil if it has none.
func propertiesJSON(encoded []byte) json.RawMessage {
	m, err := stored.DecodeMessage(encoded)
	if err != nil || m.AMQP == nil {
		return nil
	}
	return tableJSON(declaration.PropertyTable(m.AMQP.Properties))
}

// The AMQP listener submits its own commands. These methods give it the rest of what Publish does.

// MaxPublishBytes returns the limit on the messages that are published atomically.
func (s *Service) MaxPublishBytes() int { return s.limiter.maxPublishBytes() }

// PaceUser is Pace for the message of a user, who is not held back by larger ones.
func (s *Service) PaceUser(user string, size int, wait func(time.Duration) error) error {
	return s.limiter.pace(user, size, wait)
}

// ForwardCloudEvent passes a published AMQP message on to MQTT clients, if it is a CloudEvent.
func (s *Service) ForwardCloudEvent(ctx context.Context, m *stored.Message) {
	if m.AMQP.Exchange == "" || !hasSpecVersion(m) {
		return
	}

	event := api.NewMessage{Key: m.Key, Headers: streams.Headers(m.TextHeaders()), Content: api.Content{Data: m.Data}}
	s.forwardCloudEvents(ctx, &api.PublishRequest{Topic: m.AMQP.Exchange, Messages: []api.NewMessage{event}}, &api.Published{})
}

// hasSpecVersion saves deriving the text headers of messages that cannot be CloudEvents.
func hasSpecVersion(m *stored.Message) bool {
	for name := range m.TypedHeaders().All() {
		if bytes.EqualFold(name, []byte("ce-specversion")) {
			return true
		}
	}
	return false
}
