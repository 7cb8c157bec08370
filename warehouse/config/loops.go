package config

import (
	"context"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// retentionLoop runs on the leader and deletes old releases.
func (s *Service) retentionLoop(ctx context.Context, _ uint64) {
	leader.Every(ctx, s.clock, s.cfg.Load().RetentionInterval, func() {
		if err := s.prune(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("config: failed to remove expired releases; will retry", "error", err)
		}
	})
}

// staleReportsLoop runs on the leader and deletes the listener reports of nodes that have stopped reporting.
func (s *Service) staleReportsLoop(ctx context.Context, _ uint64) {
	leader.Every(ctx, s.clock, staleIntervals*s.cfg.Load().ReportInterval, func() {
		if err := s.deleteStaleReports(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("config: failed to remove stale listener reports; will retry", "error", err)
		}
	})
}

// A prune command is full when it reaches either limit.
const (
	maxPruneItems    = 100
	maxPruneReleases = 1000
)

// prune deletes the expired releases of all items.
func (s *Service) prune(ctx context.Context) error {
	cutoff := replica.RetentionTime(ctx, s.replica, s.clock.Now()).Add(-s.cfg.Load().HistoryAge)
	for from, more := "", true; more; {
		v, _, err := s.replica.View(ctx, replica.Stale)
		if err != nil {
			return err
		}

		// Work in batches, so that no command is large.
		var p table.Prune
		releases := 0
		more = false
		index := indexOf(v)
		index.Ascend(from, func(k string, row *table.Row) bool {
			if len(p.Items) >= maxPruneItems || releases >= maxPruneReleases {
				from, more = k, true
				return false
			}
			item, n, e := s.findExpired(v, row, cutoff)
			if err = e; err != nil {
				return false
			}
			if n > 0 || item.RemoveRow {
				p.Items = append(p.Items, item)
				releases += n
			}
			return true
		})

		v.Release()
		if err != nil {
			return err
		}
		if len(p.Items) == 0 {
			continue
		}

		if _, err := replica.Submit(replica.AsNode(ctx, "conf"), s.replica, table.KindPrune, record.Encode(&p)); err != nil {
			return err
		}
		s.metrics.pruned.Add(float64(len(p.Items)))
	}
	return nil
}

// findExpired returns an item's expired releases and their count. A release expires if it was superseded
// before cutoff or is beyond config.history_count. Release numbers and times increase together, so the
// expired releases are all those up to some number.
func (s *Service) findExpired(v state.Reader, row *table.Row, cutoff time.Time) (item table.PruneItem, n int, err error) {
	item = table.PruneItem{Address: row.Address, Revision: row.Revision}
	kept := 0
	var newest uint64        // below row.LastRelease after a restore
	var superseded time.Time // time of the next newer release
	err = table.Releases(v, row.ID, 0, func(rel api.Release) bool {
		if kept == 0 {
			newest = rel.Number
			superseded = rel.Time // the newest entry, such as a deletion, has no successor
		}
		current := row.Release != nil && row.Release.Number == rel.Number
		if kept < s.cfg.Load().HistoryCount && (current || !superseded.Before(cutoff)) {
			kept++
			superseded = rel.Time
			return true
		}
		item.Through = rel.Number
		return false
	})

	oldest := table.Oldest(v, row.ID)
	if err != nil || item.Through == 0 || oldest == 0 {
		return item, 0, err
	}
	item.Through = min(item.Through, oldest+maxPruneReleases-1) // leave the rest for the next run

	n = int(item.Through - oldest + 1)
	if row.Release != nil && row.Release.Number >= oldest && row.Release.Number <= item.Through {
		n-- // the current release is never deleted
	}
	item.RemoveRow = row.Deleted && item.Through == newest
	return item, n, nil
}

func (s *Service) deleteStaleReports(ctx context.Context) error {
	cutoff := s.clock.Now().Add(-staleIntervals * s.cfg.Load().ReportInterval)
	hasStale := false
	err := replica.WithView(ctx, s.replica, replica.Stale, func(v *state.View) error {
		return table.Reports(v, func(r *table.Report) { hasStale = hasStale || r.Time.Before(cutoff) })
	})
	if err != nil || !hasStale {
		return err
	}
	_, err = replica.Submit(replica.AsNode(ctx, "conf"), s.replica,
		table.KindForget, record.Encode(&table.DeleteReports{Before: cutoff}))
	return err
}
