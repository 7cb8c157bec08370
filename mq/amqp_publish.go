package mq

import (
	"bytes"
	"context"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/stored"
)

// The AMQP listener submits its own commands. These methods give it the rest of what Publish does.

// MaxPublishBytes returns the limit on the messages that are published atomically.
func (s *Service) MaxPublishBytes() int { return int(s.cfg.Load().MaxPublishBytes) }

// Pace charges one message to the publish rate limits. Where Publish would reject it, Pace keeps calling
// wait, and fails only if that does.
func (s *Service) Pace(size int, wait func(time.Duration) error) error {
	for _, limit := range s.publishLimits(1, size) {
		for charged := limit.perSecond == 0; !charged; {
			var delay time.Duration
			if delay, charged = limit.rate.Take(limit.n, limit.perSecond); delay <= 0 {
				continue
			}
			if err := wait(delay); err != nil {
				return err
			}
		}
	}
	return nil
}

// ForwardCloudEvent passes a published AMQP message on to MQTT clients, if it is a CloudEvent.
func (s *Service) ForwardCloudEvent(ctx context.Context, m *stored.Message) {
	if m.AMQP.Exchange == "" || !hasSpecVersion(m) {
		return
	}

	event := api.NewMessage{Key: m.Key, Content: api.Content{Data: m.Data}}
	for _, h := range m.TextHeaders() {
		event.Headers = append(event.Headers, api.Header(h))
	}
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
