package scheduling

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
)

// metrics holds this node's Prometheus counters. The gauges of overviewCollector describe the whole cluster,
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
			Help: "Scheduled times that this node processed as leader, by result: run or missed. Those skipped by a job's concurrency policy count as run. A run that misses its start counts as both.",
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
	reg.MustRegister(s.metrics.due, s.metrics.results, s.metrics.late, overviewCollector{s})

	// A series starts at 0, so that increase() sees its first event.
	s.metrics.countFired(nil)
	for _, outcome := range []string{api.Succeeded, api.Failed, api.TimedOut, api.Killed} {
		s.metrics.results.WithLabelValues(outcome)
	}
}

// overviewCollector exports the overview as gauges, and omits them if it cannot be read.
type overviewCollector struct{ service *Service }

func (overviewCollector) Describe(out chan<- *prometheus.Desc) {
	for _, gauge := range overviewGauges(&api.Overview{}) {
		out <- gauge.Desc()
	}
}

func (c overviewCollector) Collect(out chan<- prometheus.Metric) {
	ctx, stop := context.WithTimeout(c.service.stopped, time.Second)
	defer stop()
	totals, err := c.service.overview.get(ctx, &api.Choice{}, monitoringMaxAge)
	if err != nil {
		return
	}

	for _, gauge := range overviewGauges(totals) {
		out <- gauge
	}
}

func overviewGauges(o *api.Overview) []prometheus.Metric {
	gauge := func(name, help string, value int) prometheus.Metric {
		return prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, nil), prometheus.GaugeValue, float64(value))
	}
	return []prometheus.Metric{
		gauge("nekoq_jobs", "Jobs.", o.Jobs),
		gauge("nekoq_jobs_paused", "Paused jobs.", o.Paused),
		gauge("nekoq_jobs_failing", "Jobs whose last run failed or was missed.", o.Failing),
		gauge("nekoq_jobs_running", "Runs in progress.", o.Running),
		gauge("nekoq_jobs_waiting", "Waiting runs.", o.Waiting),
		gauge("nekoq_jobs_workers", "Registered workers.", o.Workers),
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
		outcome := items[i].Outcome
		if status == table.Accepted && outcome != table.Running && outcome != table.HandedOver {
			m.results.WithLabelValues(stateNames[outcome]).Inc()
		}
	}
}
