package pipelines

import (
	"context"
	"time"

	"nekoq/internal/leader"
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	sampleInterval = 10 * time.Second
	maxSamples     = int(time.Hour / sampleInterval)
)

// history is the recent progress of one pipeline. Its samples are appended, and never changed.
type history struct {
	samples     []api.PipelineSample
	epoch, read uint64 // at the last sample
}

// with returns the history with one more sample. The rate comes from committed counts, so it misses no burst.
func (h history) with(d *described, now time.Time) history {
	sample := api.PipelineSample{Time: now.UTC()}
	if n := len(h.samples); n > 0 {
		elapsed := now.Sub(h.samples[n-1].Time)
		if elapsed <= 0 { // the clock was set back
			h.samples = nil
		} else if h.epoch == d.epoch {
			sample.Rate = new(float64(d.Counts.Read-h.read) / elapsed.Seconds())
		}
	}
	if d.KnowsLag() {
		sample.Lag = new(d.Lag)
	}

	kept := h.samples[max(len(h.samples)+1-maxSamples, 0):]
	return history{samples: append(kept, sample), epoch: d.epoch, read: d.Counts.Read}
}

// recordHistory samples all pipelines until ctx ends.
func (l *coordinator) recordHistory(ctx context.Context) {
	loop := leader.Loop{Clock: l.deps.Clock, Events: l.deps.Events, Subscriptions: []leader.Subscription{{Topic: table.Topic}}}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		all, now := l.overview(ctx), l.deps.Clock.Now()

		l.mu.Lock()
		defer l.mu.Unlock()
		histories := make(map[string]history, len(all))
		for _, d := range all {
			histories[d.ID] = l.histories[d.ID].with(d, now)
		}
		l.histories = histories

		if len(all) == 0 {
			return leader.Wait()
		}
		return leader.Sleep(sampleInterval)
	})
}

type historyRequest struct {
	ID string `json:"id"` // of the pipeline
}

func (l *coordinator) readHistory(_ context.Context, q *historyRequest) (*api.PipelineHistory, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return &api.PipelineHistory{Samples: append([]api.PipelineSample{}, l.histories[q.ID].samples...)}, nil
}

// History returns the recent rate and lag of a pipeline.
func (s *Service) History(ctx context.Context, r *api.Ref) (*api.PipelineHistory, error) {
	var q historyRequest
	err := s.readPipeline(ctx, replica.Linearizable, r.Name, func(_ *state.View, e *table.Entry) error {
		q.ID = e.ID
		return nil
	})
	if err != nil {
		return nil, err
	}
	return callHistory.on(ctx, s, &q)
}
