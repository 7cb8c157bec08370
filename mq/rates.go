package mq

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/services/replica"
)

const (
	rateInterval     = 5 * time.Second
	maxRateIntervals = 120
)

// rateHistory holds the recent growth of each group's counters. The counters are replicated, so
// every node sees the rates of the whole cluster. Idle groups take no space in the intervals.
type rateHistory struct {
	mu        sync.Mutex
	sampled   time.Time
	totals    map[uint64]queuetable.Totals // at the last sample, by group number
	intervals []rateSpan
}

type rateSpan struct {
	end     time.Time
	seconds float64
	growth  map[uint64]queuetable.Totals
}

// add records a sample. totals is nil if no counter has changed. The first sample is only a baseline.
func (h *rateHistory) add(now time.Time, totals map[uint64]queuetable.Totals) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.totals != nil && now.After(h.sampled) {
		span := rateSpan{end: now, seconds: now.Sub(h.sampled).Seconds(), growth: map[uint64]queuetable.Totals{}}
		for group, total := range totals {
			if old := h.totals[group]; total != old {
				span.growth[group] = queuetable.Totals{
					Published: growth(old.Published, total.Published),
					Delivered: growth(old.Delivered, total.Delivered), Acked: growth(old.Acked, total.Acked),
				}
			}
		}
		h.intervals = append(slices.Delete(h.intervals, 0, max(0, len(h.intervals)+1-maxRateIntervals)), span)
	}

	h.sampled = now
	if totals != nil {
		h.totals = totals
	}
}

// growth returns the increase of a counter, or 0 if it has decreased, as after a restore.
func growth(from, to uint64) uint64 { return to - min(from, to) }

func (h *rateHistory) samples(group uint64) []api.RateSample {
	h.mu.Lock()
	defer h.mu.Unlock()

	samples := make([]api.RateSample, len(h.intervals))
	for i, span := range h.intervals {
		samples[i] = span.sample(group)
	}
	return samples
}

// current returns the latest sample, or nil if there is no recent one.
func (h *rateHistory) current(group uint64, now time.Time) *api.RateSample {
	h.mu.Lock()
	defer h.mu.Unlock()

	if len(h.intervals) == 0 || now.Sub(h.sampled) > 2*rateInterval {
		return nil
	}
	return new(h.intervals[len(h.intervals)-1].sample(group))
}

func (span *rateSpan) sample(group uint64) api.RateSample {
	g := span.growth[group]
	return api.RateSample{
		Time: span.end.UTC(), Published: float64(g.Published) / span.seconds,
		Delivered: float64(g.Delivered) / span.seconds, Acked: float64(g.Acked) / span.seconds,
	}
}

// SampleRates starts recording the rates that GetRates returns, and sweeping the consumers' sessions.
// Drain stops it.
func (s *Service) SampleRates() {
	if view, lag, err := s.replica.View(s.stopCtx, replica.Stale); err == nil {
		if lag.Known { // only a LocalSwitch is current this early
			s.rates.add(s.clock.Now(), queuetable.ReadTotals(view))
		}
		view.Release()
	}

	ticker := s.clock.NewTicker(rateInterval)
	s.running.Go(func() {
		defer ticker.Stop()
		for readAt := uint64(math.MaxUint64); wake.Wait(s.stopCtx, ticker.C()); {
			readAt = s.sampleRates(readAt)
			s.sweepSessions()
		}
	})
}

// sampleRates takes a sample once this node is current. Otherwise a node that is cut off would record
// zeros, and one that catches up a burst. readAt and the result identify the counters that were last read.
func (s *Service) sampleRates(readAt uint64) uint64 {
	ctx, cancel := context.WithTimeout(s.stopCtx, rateInterval)
	defer cancel()

	before, _ := s.replica.Written(queuetable.Counts)
	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return readAt
	}
	defer view.Release()

	if after, _ := s.replica.Written(queuetable.Counts); after == readAt {
		s.rates.add(s.clock.Now(), nil)
	} else {
		s.rates.add(s.clock.Now(), queuetable.ReadTotals(view))
	}
	return before
}

// GetRates returns the recent message rates of a consumer group.
func (s *Service) GetRates(ctx context.Context, req *api.GetRatesRequest) (*api.Rates, error) {
	view, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	group, err := findGroup(view, req.Queue, req.Group)
	if err != nil {
		return nil, err
	}
	return &api.Rates{Samples: s.rates.samples(group.Number)}, nil
}

// CurrentRates returns the latest rates of the group with this number, or nil if there is no recent sample.
func (s *Service) CurrentRates(group uint64) *api.RateSample {
	return s.rates.current(group, s.clock.Now())
}
