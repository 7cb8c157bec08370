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

// MissingKey says which secret can't be read for want of its key, as after a restore without the old
// cluster key. It is nil if all can, and on a node that does not lead.
func (l *Loop) MissingKey() *errs.Error { return l.missing.Load() }

// watchForMissingKey looks at all secrets when this node leads for the first time, and again until all
// can be read.
func (l *Loop) watchForMissingKey(ctx context.Context, _ uint64) {
	if l.readable {
		return
	}
	defer l.missing.Store(nil)

	loop := leader.Loop{Clock: clock.System(), Changed: l.deps.Keys.Changed}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		err := l.openAll(ctx)
		if !errors.Is(err, seal.ErrNoKey) {
			l.readable = err == nil // Other errors are reported to the request that reads the row.
			return leader.Stop()
		}

		if l.missing.Swap(errs.From(err)) == nil {
			l.deps.Logger.Warn("secrets cannot be decrypted because a cluster key is missing; after a restore, add the old cluster's key",
				"error", errs.From(err))
		}
		return leader.WaitAtMost(again)
	})
}

// openAll has the sources open what the newest key has not sealed, and changes nothing.
func (l *Loop) openAll(ctx context.Context) error {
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
