package certs

import (
	"crypto/x509"
	"math"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var expiryDesc = prometheus.NewDesc("nekoq_certificate_expiry_timestamp_seconds",
	"When a certificate expires, or +Inf without one: server (client listeners), node (between nodes) or ca (the first trusted CA to expire).",
	[]string{"certificate"}, nil)

// Describe implements prometheus.Collector.
func (m *Manager) Describe(ch chan<- *prometheus.Desc) { ch <- expiryDesc }

// Collect implements prometheus.Collector.
func (m *Manager) Collect(ch chan<- prometheus.Metric) {
	var node, ca time.Time
	if k := m.trust.Load(); k != nil && k.Founded() {
		node = k.Ends()
		ca = slices.MinFunc(k.Bundle(), func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
	}

	for name, expiry := range map[string]time.Time{"server": m.TLS.Ends(), "node": node, "ca": ca} {
		seconds := math.Inf(1)
		if !expiry.IsZero() {
			seconds = float64(expiry.Unix())
		}
		ch <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, seconds, name)
	}
}
