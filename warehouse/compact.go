package warehouse

import (
	"context"

	"nekoq/internal/leader"
	"nekoq/internal/sleep"
	"nekoq/warehouse/internal/table"
)

// Compact discards the history before revision rev. Reads and watches below it are rejected immediately,
// and the space is freed gradually in the background.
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

// sweepLoop runs on the leader and deletes the rows of compacted history.
func (s *Service) sweepLoop(ctx context.Context, _ uint64) {
	loop := leader.Loop{Clock: s.clock, Interval: s.cfg.Load().SweepPollInterval}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		if s.needsSweep(ctx) {
			s.sweep(ctx)
		}
		return leader.Wait()
	})
}

func (s *Service) needsSweep(ctx context.Context) bool {
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return false
	}
	defer v.Release()
	return !v.meta.SweepDone()
}

// sweep proposes sweep commands until no compacted history remains. After an error, sweepLoop retries at
// its next interval.
func (s *Service) sweep(ctx context.Context) {
	start := s.clock.Now()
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
			s.log.Info("kv: compaction finished", "revision", c.Revision, "rows", rows, "millis", s.clock.Now().Sub(start).Milliseconds())
			return
		}
		if !sleep.On(ctx, s.clock, s.cfg.Load().SweepPause) {
			return
		}
	}
}
