package config

import (
	"context"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// again is the pause after a proposal that failed.
const again = 200 * time.Millisecond

// scheduleLoop runs on the leader and publishes what is due. A proposal that comes
// twice, as over a change of leaders, publishes once: it names the schedule that it
// means, which is gone afterwards.
func (s *Service) scheduleLoop(ctx context.Context, _ uint64) {
	loop := leader.Loop{Clock: s.clock, Changed: s.bell.next}
	loop.Run(ctx, func(leader.Wakeup) leader.Next { return leader.WaitAtMost(s.fireDue(ctx)) })
}

// longest bounds the wait, so that a clock that is set is noticed.
const longest = time.Minute

// fireDue publishes the first content if it is due, and tells how long to wait for
// the next; 0 is not at all.
func (s *Service) fireDue(ctx context.Context) time.Duration {
	v, _, err := s.replica.View(ctx, replica.Stale)
	if err != nil {
		return again
	}
	due, ok := table.FirstDue(v)
	var row table.Row
	if ok {
		row, _, err = table.RowAt(v, due.Key)
	}
	v.Release()

	if err != nil {
		s.log.Error("config: cannot read a scheduled item", "error", err)
		return longest
	}
	if !ok {
		return longest
	}

	if wait := due.At.Sub(s.clock.Now()); wait > 0 {
		return min(wait, longest)
	}
	if row.Scheduled == nil {
		return again
	}

	op := table.Op{Do: table.DoFire, Address: row.Address, Number: row.Scheduled.Revision}
	if _, _, err := s.write(ctx, op); err != nil {
		if ctx.Err() == nil && !errs.Has(err, errs.Conflict) {
			s.log.Warn("config: failed to publish a scheduled release; will retry", "item", row.Path(), "error", err)
		}
		return again
	}
	s.metrics.fired.Inc()
	return 0
}

// retentionLoop runs on the leader and deletes old releases.
func (s *Service) retentionLoop(ctx context.Context, _ uint64) {
	leader.Every(ctx, s.clock, s.cfg.Load().RetentionInterval, func() {
		if err := s.prune(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("config: failed to remove expired releases; will retry", "error", err)
		}
	})
}

// staleReportsLoop runs on the leader and deletes the listener reports of nodes that are gone.
func (s *Service) staleReportsLoop(ctx context.Context, _ uint64) {
	leader.Every(ctx, s.clock, staleAfter*s.cfg.Load().ReportInterval, func() {
		if err := s.forget(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("config: failed to remove stale listener reports; will retry", "error", err)
		}
	})
}

// Bounds of one step of the retention.
const (
	pruneItems    = 100
	pruneReleases = 1000 // in one command
)

// prune goes through all items, a step at a time.
func (s *Service) prune(ctx context.Context) error {
	before := s.clock.Now().Add(-s.cfg.Load().HistoryAge)
	for from, more := "", true; more; {
		v, _, err := s.replica.View(ctx, replica.Stale)
		if err != nil {
			return err
		}

		// A part of what is old goes with each command, so that none is large.
		var p table.Prune
		releases := 0
		more = false
		x := indexOf(v)
		x.Ascend(from, func(k string, row *table.Row) bool {
			if len(p.Items) >= pruneItems || releases >= pruneReleases {
				from, more = k, true
				return false
			}
			it, n, e := s.pruneOf(v, row, before)
			if err = e; err != nil {
				return false
			}
			if n > 0 || it.Forget {
				p.Items = append(p.Items, it)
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

// pruneOf finds what may go of one item: what is older than before, and what is
// beyond the count. Numbers and times grow together, so that is all up to one.
func (s *Service) pruneOf(v state.Reader, row *table.Row, before time.Time) (it table.PruneItem, n int, err error) {
	it = table.PruneItem{Address: row.Address, Revision: row.Revision}
	kept := 0
	err = table.Releases(v, row.ID, 0, func(rel api.Release) bool {
		current := row.Release != nil && row.Release.Number == rel.Number
		if kept < s.cfg.Load().HistoryCount && (current || !rel.Time.Before(before)) {
			kept++
			return true
		}
		it.Through = rel.Number
		return false
	})

	oldest := table.Oldest(v, row.ID)
	if err != nil || it.Through == 0 || oldest == 0 {
		return it, 0, err
	}
	if it.Through >= oldest+pruneReleases { // the rest goes another time
		it.Through = oldest + pruneReleases - 1
	}

	n = int(it.Through - oldest + 1)
	if row.Release != nil && row.Release.Number >= oldest && row.Release.Number <= it.Through {
		n-- // it stays
	}
	it.Forget = row.Deleted && it.Through == row.Last
	return it, n, nil
}

func (s *Service) forget(ctx context.Context) error {
	before := s.clock.Now().Add(-staleAfter * s.cfg.Load().ReportInterval)
	v, _, err := s.replica.View(ctx, replica.Stale)
	if err != nil {
		return err
	}
	old := false
	err = table.Reports(v, func(r table.Report) { old = old || r.Time.Before(before) })
	v.Release()
	if err != nil || !old {
		return err
	}
	_, err = replica.Submit(replica.AsNode(ctx, "conf"), s.replica, table.KindForget, record.Encode(&table.Forget{Before: before}))
	return err
}
