package naming

import "github.com/prometheus/client_golang/prometheus"

// registerMetrics shows the figures of discovery.
func (s *Service) registerMetrics(reg prometheus.Registerer) {
	if reg == nil {
		return
	}

	gauge := func(name, help string, f func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "nekoq_naming_" + name, Help: help}, f)
	}

	reg.MustRegister(
		gauge("instances", "Ephemeral instances that this node knows.", func() float64 { return float64(s.registry.Counts().Instances) }),
		gauge("clients", "Processes whose heartbeats keep instances alive.", func() float64 { return float64(s.registry.Counts().Clients) }),
		gauge("watchers", "Streams and long polls open at this node.", func() float64 { return float64(s.watchers.Load()) }),
		gauge("answer_bytes", "Memory of answers that are kept.", func() float64 { return float64(s.kept.Load()) }),
		gauge("ready", "1 while this node answers queries.", func() float64 {
			if s.Ready(s.ctx) != nil {
				return 0
			}
			return 1
		}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "nekoq_naming_changes_total", Help: "Changes of instances that this node took in."},
			func() float64 { return float64(s.registry.Counts().Changes) }),
		s.protected,
	)
}
