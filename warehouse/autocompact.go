package warehouse

import (
	"context"
	"sort"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/internal/table"
)

// compactLoop runs on the leader and compacts automatically according to CompactMode.
func (s *Service) compactLoop(ctx context.Context, _ uint64) {
	ctx = replica.AsNode(ctx, "compaction")
	interval := time.Minute
	if s.cfg.Load().CompactMode == CompactPeriodic {
		interval = min(interval, max(s.cfg.Load().CompactRetention/10, 100*time.Millisecond))
	}
	if s.cfg.Load().CompactMode == CompactRevision {
		interval = revisionCompactInterval
	}

	leader.Every(ctx, s.clock, interval, func() {
		rev, err := s.compactTarget(ctx)
		if err == nil && rev > 0 {
			_, err = s.Compact(ctx, rev)
		}
		if err != nil && ctx.Err() == nil && !errs.Has(err, errs.Compacted) {
			s.log.Warn("kv: automatic compaction failed; will retry", "error", err)
		}
	})
}

// revisionCompactInterval is the check interval for compact_mode = revision.
const revisionCompactInterval = time.Second

// compactTarget returns the revision to compact to, or 0 if no compaction is due.
func (s *Service) compactTarget(ctx context.Context) (uint64, error) {
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return 0, err
	}
	defer v.Release()

	m := v.meta

	low := max(m.Compact, 1)
	if m.Revision <= low {
		return 0, nil
	}
	if s.cfg.Load().CompactMode == CompactRevision {
		keep := uint64(s.cfg.Load().CompactRevisions)
		// Allow 10% of slack, so that not every write causes a compaction.
		if m.Revision <= low+keep+keep/10 {
			return 0, nil
		}
		return m.Revision - keep, nil
	}
	// Revisions are ordered by time, so a binary search finds the newest revision that is old enough.
	cutoff := state.RetentionTime(v.View, s.clock.Now().UnixNano()) - int64(s.cfg.Load().CompactRetention)
	var searchErr error
	n := sort.Search(int(m.Revision-low), func(i int) bool {
		at, err := table.TimeOf(v.View, low+uint64(i)+1)
		if err != nil {
			searchErr = err
		}
		return err != nil || state.AgesFrom(v.View, at) > cutoff
	})
	if searchErr != nil {
		return 0, searchErr
	}
	if n == 0 {
		return 0, nil
	}
	return low + uint64(n), nil
}
