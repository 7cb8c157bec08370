package reseal

import (
	"context"
	"errors"

	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// MissingKey returns an error naming a secret whose cluster key is missing, as after a restore without
// the old key. It returns nil if all secrets are readable, and on a follower.
func (l *Loop) MissingKey() *errs.Error { return l.missing.Load() }

// watchForMissingKey checks all secrets when this node first becomes the leader, and repeats the check
// until no key is missing.
func (l *Loop) watchForMissingKey(ctx context.Context, _ uint64) {
	if l.readable {
		return
	}
	defer l.missing.Store(nil)

	loop := leader.Loop{Clock: clock.System(), Changed: l.deps.Keys.Changed}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		err := l.checkDecryptable(ctx)
		if !errors.Is(err, seal.ErrNoKey) {
			l.readable = err == nil // Other errors are reported to the request that reads the row.
			return leader.Stop()
		}

		if l.missing.Swap(errs.From(err)) == nil {
			l.deps.Logger.Warn("secrets cannot be decrypted because a cluster key is missing; after a restore, add the old cluster's key",
				"error", errs.From(err))
		}
		return leader.WaitAtMost(retryDelay)
	})
}

// checkDecryptable runs the sources, which decrypt every secret that uses an older key, and discards their output.
func (l *Loop) checkDecryptable(ctx context.Context) error {
	view, _, err := l.deps.Replica.View(ctx, replica.Stale)
	if err != nil {
		return err
	}
	defer view.Release()

	for _, source := range l.deps.Sources() {
		if err := source(view, func(state.TableID, []byte, []byte) bool { return ctx.Err() == nil }); err != nil {
			return err
		}
	}
	return ctx.Err()
}
