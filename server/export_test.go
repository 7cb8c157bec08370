package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/services/access"
)

// Access returns the authorizer, for a gate of a test's own.
func (a *App) Access() *access.Service { return a.node.access }

// DescribeMetrics describes all registered metrics, also those that have no sample yet, and closes ch.
func (a *App) DescribeMetrics(ch chan<- *prometheus.Desc) {
	defer close(ch)
	a.node.metrics.Describe(ch)
	a.node.scrapeMetrics.Describe(ch)
}

// ServiceNames returns the names of the built-in services.
func ServiceNames() (names []string) {
	for _, s := range services {
		names = append(names, s.name)
	}
	return names
}

// Gatherer returns the source of /metrics.
func (a *App) Gatherer() prometheus.Gatherer { return a.node.gatherer }
