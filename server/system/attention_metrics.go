package system

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/peer/api"
)

var attentionDesc = prometheus.NewDesc("nekoq_attention",
	"Problems that need attention, as this node saw them at its last check. Each node reports its own and those of the cluster.",
	[]string{"code", "severity"}, nil)

// attentionMetrics exports the notices that sampleLoop found last, so a scrape evaluates no rule.
type attentionMetrics struct{ notices atomic.Pointer[[]api.Notice] }

// Collector returns the metrics of the notices.
func (s *Service) Collector() prometheus.Collector { return &s.metrics }

func (m *attentionMetrics) Describe(ch chan<- *prometheus.Desc) { ch <- attentionDesc }

func (m *attentionMetrics) Collect(ch chan<- prometheus.Metric) {
	type labels struct {
		code     string
		severity api.Severity
	}
	counts := map[labels]float64{}
	for code := range runbooks { // so that a series exists before its first notice
		counts[labels{code, api.Warn}] = 0
		counts[labels{code, api.Bad}] = 0
	}
	if notices := m.notices.Load(); notices != nil {
		for _, n := range *notices {
			counts[labels{n.Code, n.Severity}]++
		}
	}

	for l, count := range counts {
		ch <- prometheus.MustNewConstMetric(attentionDesc, prometheus.GaugeValue, count, l.code, string(l.severity))
	}
}
