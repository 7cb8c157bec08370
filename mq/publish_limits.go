package mq

import (
	"context"
	"sync/atomic"
	"time"

	"nekoq/internal/share"
	"nekoq/mq/internal/fairrate"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/limits"
)

// publishLimiter holds this node's limits on the size and the rate of published messages. Publishes,
// imports and restores share its rates.
type publishLimiter struct {
	node
	cfg *atomic.Pointer[Config]

	messageRate fairrate.Rate // enforces Config.PublishRate
	byteRate    fairrate.Rate // enforces Config.PublishBytes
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
	rate         *fairrate.Rate
	n, perSecond int64
	setting      string
	inBytes      bool
}

func (l rateLimit) usage() share.Usage {
	return l.rate.Usage(share.Limit{Max: l.perSecond, Holders: share.User, InBytes: l.inBytes})
}

func (l *publishLimiter) rateLimits(messages, size int) [2]rateLimit {
	cfg := l.cfg.Load()
	return [...]rateLimit{
		{&l.messageRate, int64(messages), cfg.PublishRate, "mq.publish_rate", false},
		{&l.byteRate, int64(size), cfg.PublishBytes, "mq.publish_bytes_rate", true},
	}
}

// throttle applies the publish rate limits, so that messages cannot starve other writes. It rejects a
// publish that would wait too long.
func (l *publishLimiter) throttle(ctx context.Context, messages, bytes int) error {
	for _, limit := range l.rateLimits(messages, bytes) {
		if limit.perSecond == 0 {
			continue
		}

		wait, ok := limit.rate.Take(auth.FromContext(ctx).Name, limit.n, limit.perSecond)
		if !ok {
			return errs.New(errs.TooManyRequests, "the publish rate exceeds %s = %d: %s; try again in %s",
				limit.setting, limit.perSecond, limit.usage(), wait.Round(time.Millisecond)).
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

// notices names the users who take most of a rate that is nearly used up.
func (l *publishLimiter) notices(ctx context.Context) (notices []console.Notice) {
	for _, limit := range l.rateLimits(0, 0) {
		shared := console.SharedLimit{
			Name:   limit.setting,
			Items:  "publishes per second",
			Node:   l.replica.NodeID(),
			Remedy: "Slow down or refuse the largest publisher, or raise the setting",
			Usage:  func(context.Context) share.Usage { return limit.usage() },
		}
		notices = append(notices, shared.Rule().Judge(ctx)...)
	}
	return notices
}

// pace charges one message to the rate limits. It calls wait for each delay, and fails only if that does.
func (l *publishLimiter) pace(user string, size int, wait func(time.Duration) error) error {
	for _, limit := range l.rateLimits(1, size) {
		if limit.perSecond == 0 {
			continue
		}

		for {
			delay, charged := limit.rate.Take(user, limit.n, limit.perSecond)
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
