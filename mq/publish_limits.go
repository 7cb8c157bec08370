package mq

import (
	"context"
	"time"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/limits"
)

// MaxMessageBytes returns the lower of the node's and the topic's limit on the size of a message.
func (s *Service) MaxMessageBytes(topic string) int {
	maxBytes := s.cfg.Load().MaxMessageBytes
	if t, known := s.topology().GetTopic(topic); known && t.MaxMessageBytes > 0 {
		return int(min(uint64(maxBytes), t.MaxMessageBytes))
	}
	return int(maxBytes)
}

// allowance returns by how many bytes the caller may exceed the size limits. NATS clients are promised a
// max_payload that is 64 KiB higher and leaves out the subject. Only a topic's own, lower limit overrides it.
func (s *Service) allowance(ctx context.Context, topic string) int {
	if auth.FromContext(ctx).Door != "nats" || int64(s.MaxMessageBytes(topic)) < s.cfg.Load().MaxMessageBytes {
		return 0
	}
	return 80 << 10
}

// publishLimit is a rate limit with the amount that a publish takes from it.
type publishLimit struct {
	rate         *limits.Rate
	n, perSecond int64
	setting      string
}

func (s *Service) publishLimits(messages, size int) [2]publishLimit {
	cfg := s.cfg.Load()
	return [...]publishLimit{
		{&s.messageRate, int64(messages), cfg.PublishRate, "mq.publish_rate"},
		{&s.byteRate, int64(size), cfg.PublishBytes, "mq.publish_bytes_rate"},
	}
}

// throttle applies the publish rate limits, so that messages cannot starve other writes. It rejects a
// publish that would wait too long.
func (s *Service) throttle(ctx context.Context, messages, bytes int) error {
	for _, limiter := range s.publishLimits(messages, bytes) {
		if limiter.perSecond == 0 {
			continue
		}

		wait, ok := limiter.rate.Take(limiter.n, limiter.perSecond)
		if !ok {
			return errs.New(errs.TooManyRequests, "the publish rate exceeds %s = %d; try again in %s",
				limiter.setting, limiter.perSecond, wait.Round(time.Millisecond)).
				With(errs.Detail{Field: limiter.setting, Limit: itoa(limiter.perSecond), Help: "try again in " + wait.Round(time.Millisecond).String()})
		}

		if wait > 0 {
			limits.Pause(ctx, wait)
		}
		if err := ctx.Err(); err != nil {
			return errs.From(err)
		}
	}
	return nil
}
