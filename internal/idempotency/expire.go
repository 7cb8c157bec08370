package idempotency

import (
	"context"
	"time"

	"nekoq/services/replica"
	"nekoq/services/state"
)

// Expire removes the keys that are past their retention. The leader calls it periodically.
func (s *Store) Expire(ctx context.Context) error {
	for {
		cutoff, keepBytes, due, err := s.expiry(ctx)
		if err != nil || !due {
			return err
		}
		if res, err := s.Replica.Propose(ctx, state.ExpireResponses(cutoff, keepBytes)); err != nil || !res.Changed {
			return err
		}
	}
}

// expiry returns the arguments of the next ExpireResponses, and whether it would remove a key.
func (s *Store) expiry(ctx context.Context) (cutoff time.Time, keepBytes uint64, due bool, err error) {
	view, _, err := s.Replica.View(ctx, replica.Stale)
	if err != nil {
		return cutoff, 0, false, err
	}
	defer view.Release()

	oldest, found := state.OldestIdempotent(view)
	cutoff = time.Unix(0, state.RetentionTime(view, s.Clock.Now().UnixNano())).Add(-Retention)
	if !found || oldest.Before(cutoff) {
		return cutoff, 0, found, nil
	}

	_, used := state.IdempotencyUsage(view, [8]byte{})
	cutoff = s.Clock.Now().Add(-MinRetention)
	return cutoff, softLimitBytes, used > softLimitBytes && oldest.Before(cutoff), nil
}
