package warehouse

import (
	"context"

	"nekoq/internal/leader"
	"nekoq/internal/sleep"
	"nekoq/services/replica"
	"nekoq/warehouse/internal/table"
)

// Compact gives up the history before revision rev: reads and watches below it are
// refused from now on. The space is freed in the background, a little at a time.
func (s *Service) Compact(ctx context.Context, rev uint64) (uint64, error) {
	res, err := s.propose(ctx, table.KindCompact, table.EncodeNumber(rev))
	if err != nil {
		return 0, err
	}
	c, err := table.DecodeCompacted(res.Data)
	if err != nil {
		return 0, err
	}
	return c.Revision, nil
}

// sweepLoop runs on the leader and removes what compaction gave up.
func (s *Service) sweepLoop(ctx context.Context, _ uint64) {
	loop := leader.Loop{Clock: s.clock, Interval: s.cfg.Load().SweepPollInterval}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if s.unswept(ctx) {
			s.sweep(ctx)
		}
		return leader.Wait()
	})
}

func (s *Service) unswept(ctx context.Context) bool {
	v, _, err := s.replica.View(ctx, replica.Stale)
	if err != nil {
		return false
	}
	defer v.Release()
	m, err := table.ReadMeta(v)
	return err == nil && !m.SweepDone()
}

// sweep proposes until nothing is left or something fails; the poll tries again.
func (s *Service) sweep(ctx context.Context) {
	began := s.clock.Now()
	rows := uint64(0)
	payload := table.EncodeNumber(uint64(s.cfg.Load().SweepRows))

	for ctx.Err() == nil {
		res, err := s.propose(ctx, table.KindSweep, payload)
		if err != nil {
			if ctx.Err() == nil {
				s.log.Warn("kv: failed to remove compacted history; will retry", "error", err)
			}
			return
		}

		c, err := table.DecodeCompacted(res.Data)
		if err != nil {
			s.log.Error("kv: cannot decode the result of a compaction step", "error", err)
			return
		}

		rows += c.Rows
		s.metrics.swept.Add(float64(c.Rows))
		if !c.More {
			s.log.Info("kv: compaction finished", "revision", c.Revision, "rows", rows, "millis", sinceMillis(s.clock, began))
			return
		}
		if !sleep.On(ctx, s.clock, s.cfg.Load().SweepPause) {
			return
		}
	}
}
