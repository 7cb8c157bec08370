package mq

import (
	"context"
	"sync/atomic"
	"time"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/limits"
)

// publishLimiter holds this node's limits on the size and the rate of published messages. Publishes,
// imports and restores share its rates.
type publishLimiter struct {
	node
	cfg *atomic.Pointer[Config]

	messageRate limits.Rate // enforces Config.PublishRate
	byteRate    limits.Rate // enforces Config.PublishBytes
}

// maxMessageBytes returns the lower of the node's and the topic's limit on the size of a message.
func (l *publishLimiter) maxMessageBytes(topic string) int {
	maxBytes := l.cfg.Load().MaxMessageBytes
	if t, known := l.topology().GetTopic(topic); known && t.MaxMessageBytes > 0 {
		return int(min(uint64(maxBytes), t.MaxMessageBytes))
	}
	return int(maxBytes)
}

// maxPublishBytes returns the limit on the messages that are published atomically.
func (l *publishLimiter) maxPublishBytes() int { return int(l.cfg.Load().MaxPublishBytes) }

// allowance returns by how many bytes the caller may exceed the size limits. NATS clients are promised a
// max_payload that is 64 KiB higher and leaves out the subject. Only a topic's own, lower limit overrides it.
func (l *publishLimiter) allowance(ctx context.Context, topic string) int {
	if auth.FromContext(ctx).Door != "nats" || int64(l.maxMessageBytes(topic)) < l.cfg.Load().MaxMessageBytes {
		return 0
	}
	return 80 << 10
}

// rateLimit is a rate limit with the amount that a publish takes from it.
type rateLimit struct {
	rate         *limits.Rate
	n, perSecond int64
	setting      string
}

func (l *publishLimiter) rateLimits(messages, size int) [2]rateLimit {
	cfg := l.cfg.Load()
	return [...]rateLimit{
		{&l.messageRate, int64(messages), cfg.PublishRate, "mq.publish_rate"},
		{&l.byteRate, int64(size), cfg.PublishBytes, "mq.publish_bytes_rate"},
	}
}

// throttle applies the publish rate limits, so that messages cannot starve other writes. It rejects a
// publish that would wait too long.
func (l *publishLimiter) throttle(ctx context.Context, messages, bytes int) error {
	for _, limit := range l.rateLimits(messages, bytes) {
		if limit.perSecond == 0 {
			continue
		}

		wait, ok := limit.rate.Take(limit.n, limit.perSecond)
		if !ok {
			return errs.New(errs.TooManyRequests, "the publish rate exceeds %s = %d; try again in %s",
				limit.setting, limit.perSecond, wait.Round(time.Millisecond)).
				With(errs.Detail{Field: limit.setting, Limit: itoa(limit.perSecond), Help: "try again in " + wait.Round(time.Millisecond).String()})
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

// pace charges one message to the rate limits. It calls wait for each delay, and fails only if that does.
func (l *publishLimiter) pace(size int, wait func(time.Duration) error) error {
	for _, limit := range l.rateLimits(1, size) {
		if limit.perSecond == 0 {
			continue
		}

		for {
			delay, charged := limit.rate.Take(limit.n, limit.perSecond)
			if delay > 0 {
				if err := wait(delay); err != nil {
					return err
				}
			}
			if charged {
				break
			}
		}
	}
	return nil
}
