package recovery

import (
	"context"
	"fmt"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/errs"
)

// describeFork explains a fork that has an index from first to last, or returns "".
func (r *replayer) describeFork(forks backuprepo.Forks, first, last uint64) string {
	for _, f := range forks {
		if f.Overlaps(first, last) {
			return fmt.Sprintf("two servers have uploaded different log entries %d to %d under the ID %s, because one was a copy of the other",
				f.After+1, f.Last, r.repo.Cluster)
		}
	}
	return ""
}

// checkEndIsUndisputed returns an error if the newest state may be that of either history of a fork.
func (r *replayer) checkEndIsUndisputed(c backuprepo.Catalog, forks backuprepo.Forks) error {
	newest := c.Newest().Index
	text := r.describeFork(forks, newest, max(newest, c.Runs.End()))
	if text == "" {
		return nil
	}
	undisputed := c.Without(forks)
	return errs.New(errs.Corrupt, "%s; choose a moment with --at: %s", text, describePeriods(undisputed.Periods()))
}

// undisputedBases returns the full backups that lie in no fork, and the forks. It fails without such a backup.
func (r *replayer) undisputedBases(ctx context.Context) ([]backuprepo.Base, backuprepo.Forks, error) {
	bases, _, err := r.repo.Bases(ctx)
	if err != nil {
		return nil, nil, err
	}
	forks, err := r.repo.Forks(ctx)
	if err != nil {
		return nil, nil, err
	}

	bases = backuprepo.Catalog{Bases: bases}.Without(forks).Bases
	if len(bases) == 0 {
		return nil, nil, r.repo.ErrNoBase()
	}
	return bases, forks, nil
}
