package query

import (
	"context"
	"errors"
	"time"

	"nekoq/internal/share"
	"nekoq/internal/share/pool"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// limiter bounds the number of concurrent calls, and shares them by user.
type limiter struct {
	what      string
	slots     *pool.Pool
	queueTime time.Duration
}

func newLimiter(what string, slots int64, queueTime time.Duration) limiter {
	return limiter{what, pool.New(share.Limit{Max: slots, Holders: share.User}), queueTime}
}

func (l limiter) acquire(ctx context.Context, user string) error {
	if l.slots.TryAcquire(user, 1) {
		return nil
	}

	err := l.slots.Acquire(ctx, user, 1, time.After(l.queueTime))
	if errors.Is(err, pool.ErrTimeout) {
		usage := l.slots.Usage()
		return errs.New(errs.TooManyRequests, "this node is at its limit of %d concurrent %s: %s; try again later", usage.Limit.Max, l.what, usage)
	}
	return err
}

func limited[Q, A any](l limiter, handle handler[Q, A]) handler[Q, A] {
	return func(ctx context.Context, q *Q) (*A, error) {
		user := auth.FromContext(ctx).Name
		if err := l.acquire(ctx, user); err != nil {
			return nil, err
		}
		defer l.slots.Release(user, 1)
		return handle(ctx, q)
	}
}

// FollowerUsage returns how many requests of each user follow logs through this node.
func (s *Service) FollowerUsage() share.Usage { return s.followers.slots.Usage() }
