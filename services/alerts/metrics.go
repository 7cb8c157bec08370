package alerts

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	notifications     *prometheus.CounterVec
	failedEvaluations prometheus.Counter
}

func (s *Service) registerMetrics() {
	s.metrics.notifications = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_alert_notifications_total",
		Help: "Attempts of this node to send a notification, by outcome: delivered or failed. given_up counts the last failed attempts again.",
	}, []string{"outcome"})
	s.metrics.failedEvaluations = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "nekoq_alert_evaluation_failures_total",
		Help: "Evaluations of alert rules that failed while this node was the leader.",
	})
	s.deps.Metrics.MustRegister(s.metrics.notifications, s.metrics.failedEvaluations, collector{s})
}

var (
	firingMetric  = prometheus.NewDesc("nekoq_alerts_firing", "Firing alerts by rule.", []string{"rule"}, nil)
	pendingMetric = prometheus.NewDesc("nekoq_alert_notifications_pending", "Notifications that have yet to be delivered.", nil, nil)
)

// collector reads the gauges from the state at each scrape.
type collector struct{ *Service }

func (collector) Describe(out chan<- *prometheus.Desc) {
	out <- firingMetric
	out <- pendingMetric
}

func (c collector) Collect(out chan<- prometheus.Metric) {
	sum := c.summarize(context.Background())
	for rule, firing := range sum.firing {
		out <- prometheus.MustNewConstMetric(firingMetric, prometheus.GaugeValue, float64(firing), rule)
	}
	out <- prometheus.MustNewConstMetric(pendingMetric, prometheus.GaugeValue, float64(sum.pending))
}
