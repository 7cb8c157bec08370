package scheduling

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
)

// metrics holds this node's Prometheus counters. The gauges in initMetrics describe the whole cluster,
// from this node's state.
type metrics struct {
	due     *prometheus.CounterVec
	results *prometheus.CounterVec
	late    prometheus.Histogram
}

func (s *Service) initMetrics(reg prometheus.Registerer) {
	s.metrics = metrics{
		due: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_jobs_due_total",
			Help: "Scheduled times that this node processed as leader, by result: run or missed. Those skipped by a job's concurrency policy count as run.",
		}, []string{"as"}),
		results: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_jobs_results_total", Help: "Attempt results that this node received and accepted, by outcome.",
		}, []string{"outcome"}),
		late: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "nekoq_jobs_late_seconds", Help: "Delay between a run's scheduled time and its first dispatch by this node.",
			Buckets: []float64{.01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 3600},
		}),
	}
	if reg == nil {
		return
	}
	reg.MustRegister(s.metrics.due, s.metrics.results, s.metrics.late)

	// The gauges need a scan of all jobs, so they use a cached overview that may be monitoringMaxAge old.
	for _, g := range []struct {
		name, help string
		value      func(o *api.Overview) int
	}{
		{"nekoq_jobs", "Jobs.", func(o *api.Overview) int { return o.Jobs }},
		{"nekoq_jobs_paused", "Paused jobs.", func(o *api.Overview) int { return o.Paused }},
		{"nekoq_jobs_failing", "Jobs whose last run failed.", func(o *api.Overview) int { return o.Failing }},
		{"nekoq_jobs_running", "Runs in progress.", func(o *api.Overview) int { return o.Running }},
		{"nekoq_jobs_waiting", "Waiting runs.", func(o *api.Overview) int { return o.Waiting }},
		{"nekoq_jobs_workers", "Registered workers.", func(o *api.Overview) int { return o.Workers }},
	} {
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: g.name, Help: g.help}, func() float64 {
			ctx, stop := context.WithTimeout(s.stopped, time.Second)
			defer stop()
			o, err := s.cachedOverview(ctx, &api.Choice{}, monitoringMaxAge)
			if err != nil {
				return 0
			}
			return float64(g.value(o))
		}))
	}
}

// countFired counts decided due times.
func (m *metrics) countFired(items []table.Firing) {
	run, missed := 0, uint64(0)
	for i := range items {
		run += len(items[i].Runs)
		for _, skipped := range items[i].Missed {
			missed += skipped.Count
		}
	}
	m.due.WithLabelValues("run").Add(float64(run))
	m.due.WithLabelValues("missed").Add(float64(missed))
}

// observeDispatchDelay records how late the first attempt of a scheduled run starts.
func (s *Service) observeDispatchDelay(run *table.Run) {
	if run.Attempt == 1 && run.Cause == table.BySchedule {
		s.metrics.late.Observe(max(s.clock.Now().Sub(timeOf(run.Due)).Seconds(), 0))
	}
}

// countResults counts accepted results by outcome.
func (m *metrics) countResults(items []table.AttemptResult, statuses []byte) {
	for i, status := range statuses {
		if status == table.Accepted && items[i].Outcome != table.Running {
			m.results.WithLabelValues(stateNames[items[i].Outcome]).Inc()
		}
	}
}
