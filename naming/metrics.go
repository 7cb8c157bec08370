package naming

import "github.com/prometheus/client_golang/prometheus"

func (s *Service) registerMetrics(reg prometheus.Registerer) {
	if reg == nil {
		return
	}

	gauge := func(name, help string, f func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "nekoq_naming_" + name, Help: help}, f)
	}

	reg.MustRegister(
		gauge("instances", "Ephemeral instances known to this node.", func() float64 { return float64(s.registry.Counts().Instances) }),
		gauge("clients", "Clients whose heartbeats keep instances alive.", func() float64 { return float64(s.registry.Counts().Clients) }),
		gauge("watchers", "Open discovery streams and long polls on this node.", func() float64 { return float64(s.watchers.Used()) }),
		gauge("answer_bytes", "Bytes of cached discovery responses.", func() float64 { return float64(s.cache.bytes.Load()) }),
		gauge("ready", "1 while this node serves discovery queries.", func() float64 {
			if s.Ready(s.ctx) != nil {
				return 0
			}
			return 1
		}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "nekoq_naming_changes_total", Help: "Instance changes applied by this node."},
			func() float64 { return float64(s.registry.Counts().Changes) }),
		s.cache.protected,
	)
}

func newProtectedCounter() prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{
		Name: "nekoq_naming_protected_total",
		Help: "Responses served from a service's last good list.",
	})
}
