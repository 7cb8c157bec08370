package upload

import (
	"context"
	"io"

	"nekoq/internal/backup/objectstore"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// SetMode changes the cluster's mode, even if its disks are full.
func SetMode(ctx context.Context, p replica.Proposer, from, to state.SiteMode) error {
	cmd := state.SetSite(from, to)
	_, err := replica.Submit(ctx, p, cmd.Kind, cmd.Payload)
	return err
}

// Handover stops all writes and uploads the rest, or undoes that. Each step is idempotent.
func (u *Uploader) Handover(ctx context.Context, undo bool) error {
	t, err := u.leading(ctx)
	if err != nil {
		return err
	}
	t.full.busy.Lock()
	defer t.full.busy.Unlock()

	mode := u.mode(ctx)
	if undo {
		return t.undoHandover(ctx, mode)
	}
	if err := t.checkNotReplaced(ctx); err != nil {
		return err
	}

	if mode != state.SiteHandedOver {
		// A backup that cannot work shows while the cluster still serves, and nothing depends on older objects.
		if _, err := t.full.take(ctx, t.Policy().AllowIncomplete, true /* urgent */); err != nil {
			return err
		}
		if err := SetMode(ctx, t.Replica, mode, state.SiteHandingOver); err != nil {
			return err
		}
		err = t.uploadRest(ctx)
	}
	if err == nil {
		err = t.publishMode(ctx)
	}
	return replica.Partial(err, "the cluster has stopped serving until you repeat or undo the handover")
}

// uploadRest uploads what is not in the log, and then declares the handover complete.
func (t *term) uploadRest(ctx context.Context) error {
	if err := t.Site.AwaitStopped(ctx); err != nil {
		return err
	}

	if t.log != nil {
		err := t.full.takeInto(ctx, t.Policy().AllowIncomplete, true /* urgent */, func(m *api.Manifest, index uint64, write func(io.Writer) error) error {
			if t.logSuffices(ctx, m) {
				return t.packages.step(ctx)
			}
			_, err := t.full.store(ctx, m, index, write)
			return err
		})
		if err != nil {
			return err
		}
	}
	return SetMode(ctx, t.Replica, state.SiteHandingOver, state.SiteHandedOver)
}

// logSuffices reports whether the newest full backup and the log restore the same as a new backup m would.
func (t *term) logSuffices(ctx context.Context, m *api.Manifest) bool {
	c := t.catalog.get()
	newest, err := t.repo.Manifest(ctx, c.Newest())
	if err != nil || c.HasGap() {
		return false
	}
	return hasOnlyState(newest) && hasOnlyState(m)
}

func hasOnlyState(m *api.Manifest) bool { return len(m.Streams) == 0 && len(m.Omissions()) == 0 }

// undoHandover withdraws the handover from the store, and then looks for a promotion. A promotion does the
// opposite, so at least one of the two sees the other.
func (t *term) undoHandover(ctx context.Context, mode state.SiteMode) error {
	if mode == state.SiteActive {
		return nil
	}
	if err := t.checkNotReplaced(ctx); err != nil {
		return err
	}
	if err := t.checkStoreOfAllNodes(ctx); err != nil {
		return err
	}

	if err := SetMode(ctx, t.Replica, mode, state.SiteHandingOver); err != nil {
		return err
	}
	if err := t.publishMode(ctx); err != nil {
		return err
	}
	if err := t.checkNotReplaced(ctx); err != nil {
		return err
	}
	return SetMode(ctx, t.Replica, state.SiteHandingOver, state.SiteActive)
}

// checkStoreOfAllNodes is checkStore for a marker that any node has seen.
func (t *term) checkStoreOfAllNodes(ctx context.Context) error {
	if t.Memory == nil {
		return t.checkStore(ctx)
	}
	seenAt, err := t.Memory.FirstPromotionSeen(ctx)
	if err != nil {
		return err
	}
	return t.repo.CheckPresentAt(ctx, seenAt)
}

// publishMode returns once the store has the current state.
func (t *term) publishMode(ctx context.Context) error {
	if t.log != nil {
		return objectstore.RepeatWhileBusy(ctx, t.log.flush)
	}
	_, err := t.full.take(ctx, t.Policy().AllowIncomplete, true /* urgent */)
	return err
}

func (t *term) checkNotReplaced(ctx context.Context) error {
	if standby, err := t.repo.PromotedStandby(ctx); standby == "" {
		return err
	}
	return ErrReplaced
}

// ErrReplaced rejects a handover, or undoing one, after a promotion.
var ErrReplaced = errs.New(errs.FailedPrecond, "the standby was already promoted; to move back, follow its backups with a new standby at this site")
